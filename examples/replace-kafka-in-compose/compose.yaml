# A compose file for Apache Kafka's image, after the move to Ottla. The comments mark all changes.
name: shop

services:
  kafka:
    image: ottla # was apache/kafka
    pull_policy: never # new: the image is built locally
    # Deleted: a health check that ran kafka-broker-api-versions.sh. The image has its own.
    environment:
      CLUSTER_ID: c2hvcC1jbHVzdGVyLWlkMQ
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: INTERNAL://:19092,HOST://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka:19092,HOST://127.0.0.1:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_LOG_DIRS: /var/lib/kafka/data
      KAFKA_HEAP_OPTS: -Xmx1g
    ports:
      - 127.0.0.1:9092:9092
    volumes:
      - data:/var/lib/kafka/data

  topics:
    image: ottla # was apache/kafka
    pull_policy: never # new
    command: topic create orders --partitions 3 --if-not-exists --bootstrap kafka:19092 # was kafka-topics.sh
    healthcheck: {disable: true} # new: this container runs no node
    depends_on:
      kafka: {condition: service_healthy}

volumes:
  data:

# Three nodes and the web console. Build the image first: see docs/deployment.md.
#
#   docker compose -f deploy/compose.cluster.yaml up
#
# Clients on the host use 127.0.0.1:9092 to 9094, and other containers use node-1:9092 to
# node-3:9092. The listeners have no authentication, so the ports are published on loopback only.
# To get the console's link, `exec console cat` the file that its log names.
name: ottla-cluster

x-container: &container
  image: ottla
  pull_policy: never
  restart: unless-stopped
  # A node can take 30 seconds to hand over its partitions.
  stop_grace_period: 60s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-settings: &settings
  OTTLA_CONTROLLER_QUORUM_VOTERS: 1@node-1:9093,2@node-2:9093,3@node-3:9093
  OTTLA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  OTTLA_LISTENERS: INTERNAL://:9092,HOST://:19092,CONTROLLER://:9093
  OTTLA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  OTTLA_INTER_BROKER_LISTENER_NAME: INTERNAL

# Do not add depends_on between the nodes: none is healthy before the others have started.
services:
  node-1:
    <<: *container
    environment:
      <<: *settings
      OTTLA_NODE_ID: 1
      OTTLA_ADVERTISED_LISTENERS: INTERNAL://node-1:9092,HOST://127.0.0.1:9092
    ports: ["127.0.0.1:9092:19092", "127.0.0.1:9100:9100"]
    volumes: ["node-1:/var/lib/ottla"]

  node-2:
    <<: *container
    environment:
      <<: *settings
      OTTLA_NODE_ID: 2
      OTTLA_ADVERTISED_LISTENERS: INTERNAL://node-2:9092,HOST://127.0.0.1:9093
    ports: ["127.0.0.1:9093:19092", "127.0.0.1:9101:9100"]
    volumes: ["node-2:/var/lib/ottla"]

  node-3:
    <<: *container
    environment:
      <<: *settings
      OTTLA_NODE_ID: 3
      OTTLA_ADVERTISED_LISTENERS: INTERNAL://node-3:9092,HOST://127.0.0.1:9094
    ports: ["127.0.0.1:9094:19092", "127.0.0.1:9102:9100"]
    volumes: ["node-3:/var/lib/ottla"]

  # The console has its own container, so it keeps running when you stop any node.
  console:
    <<: *container
    command:
      - console
      - --bootstrap=node-1:9092,node-2:9092,node-3:9092
      - --listen=0.0.0.0:8080
      - --url=http://localhost:8080
    healthcheck: {disable: true}
    ports: ["127.0.0.1:8080:8080"]

volumes:
  node-1:
  node-2:
  node-3:

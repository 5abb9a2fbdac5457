// librdkafka produce|consume SERVERS TOPIC COUNT: prints the CPU seconds that it takes.
#include <librdkafka/rdkafka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { SIZE = 100 };

static char problem[512];

static void check(int is_ok) {
    if (is_ok) return;
    fprintf(stderr, "librdkafka failed: %s\n", problem[0] ? problem : rd_kafka_err2str(rd_kafka_last_error()));
    exit(1);
}

// `settings` alternates names and values, and ends with NULL.
static rd_kafka_t *client(rd_kafka_type_t type, const char **settings) {
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    for (; *settings; settings += 2) check(!rd_kafka_conf_set(conf, settings[0], settings[1], problem, sizeof problem));
    rd_kafka_t *made = rd_kafka_new(type, conf, problem, sizeof problem);
    check(made != NULL);
    return made;
}

static void produce(const char *servers, const char *name, long count) {
    char value[SIZE];
    memset(value, 'x', SIZE);
    const char *settings[] = {"bootstrap.servers", servers, "enable.idempotence", "true", NULL};
    rd_kafka_t *producer = client(RD_KAFKA_PRODUCER, settings);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(producer, name, NULL);
    int flags = RD_KAFKA_MSG_F_COPY | RD_KAFKA_MSG_F_BLOCK;
    while (count--) check(!rd_kafka_produce(topic, RD_KAFKA_PARTITION_UA, flags, value, SIZE, NULL, 0, NULL));
    check(!rd_kafka_flush(producer, 60000));
    rd_kafka_topic_destroy(topic);
    rd_kafka_destroy(producer);
}

static void consume(const char *servers, const char *topic, long count) {
    char group[32];
    snprintf(group, sizeof group, "librdkafka-%d", getpid());
    const char *settings[] = {"bootstrap.servers", servers, "group.id", group, "auto.offset.reset", "earliest", "check.crcs", "true", NULL};
    rd_kafka_t *consumer = client(RD_KAFKA_CONSUMER, settings);
    rd_kafka_topic_partition_list_t *topics = rd_kafka_topic_partition_list_new(1);
    rd_kafka_topic_partition_list_add(topics, topic, RD_KAFKA_PARTITION_UA);
    check(!rd_kafka_subscribe(consumer, topics));
    rd_kafka_topic_partition_list_destroy(topics);
    for (long left = count * SIZE; left > 0;) {
        rd_kafka_message_t *message = rd_kafka_consumer_poll(consumer, 1000);
        if (!message) continue;
        check(!message->err);
        left -= message->len;
        rd_kafka_message_destroy(message);
    }
    rd_kafka_consumer_close(consumer);
    rd_kafka_destroy(consumer);
}

int main(int argc, char **argv) {
    if (argc != 5) return 2;
    clock_t start = clock();
    (strcmp(argv[1], "produce") ? consume : produce)(argv[2], argv[3], atol(argv[4]));
    printf("%f\n", (double)(clock() - start) / CLOCKS_PER_SEC);
}

// ottla produce|consume SERVERS TOPIC COUNT: prints the CPU seconds that it takes.
#include <ottla.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { SIZE = 100 };

static void check(OttlaError *error) {
    if (!error) return;
    fprintf(stderr, "%s\n", ottla_error_message(error));
    exit(1);
}

static void produce(const char *servers, const char *topic, long count) {
    char value[SIZE];
    memset(value, 'x', SIZE);
    OttlaProducer *producer;
    check(ottla_producer_new(servers, NULL, &producer));
    OttlaMessage message = {.size = sizeof message, .value = value, .value_len = SIZE};
    while (count--) check(ottla_producer_send(producer, topic, &message, NULL));
    check(ottla_producer_close(producer, 60000));
    ottla_producer_free(producer);
}

static void consume(const char *servers, const char *topic, long count) {
    char group[32];
    snprintf(group, sizeof group, "ottla-%d", getpid());
    OttlaSetting settings[] = {{"group.id", group}};
    OttlaClientOptions options = {.size = sizeof options, .settings = settings, .settings_len = 1};
    OttlaConsumer *consumer;
    check(ottla_consumer_new(servers, &options, &consumer));
    check(ottla_consumer_subscribe(consumer, &topic, 1));
    for (long left = count * SIZE; left > 0;) {
        OttlaBatch *batch;
        check(ottla_consumer_poll(consumer, 0, 1000, &batch));
        for (size_t i = 0, len = ottla_batch_len(batch); i < len; i++) left -= ottla_batch_at(batch, i)->value_len;
        ottla_batch_free(batch);
    }
    check(ottla_consumer_close(consumer, 60000));
    ottla_consumer_free(consumer);
}

int main(int argc, char **argv) {
    if (argc != 5) return 2;
    clock_t start = clock();
    (strcmp(argv[1], "produce") ? consume : produce)(argv[2], argv[3], atol(argv[4]));
    printf("%f\n", (double)(clock() - start) / CLOCKS_PER_SEC);
}

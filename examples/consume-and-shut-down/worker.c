// Prints records until SIGINT or SIGTERM, and then commits them and leaves the group.
#define _POSIX_C_SOURCE 200809L
#include "shutdown.h"

int main(int argc, char **argv) {
    block_signals();
    OttlaSetting settings[] = {{"group.id", "billing"}};
    OttlaClientOptions options = {.size = sizeof options, .settings = settings, .settings_len = 1};
    OttlaConsumer *consumer;
    check(ottla_consumer_new(servers(argc, argv), &options, &consumer));
    check(ottla_consumer_subscribe(consumer, (const char *[]){"orders"}, 1));
    pthread_t stopper = on_signal(stop_consumer, consumer);

    for (;;) {
        OttlaBatch *batch;
        check(ottla_consumer_poll(consumer, 0, OTTLA_FOREVER, &batch));
        if (!batch) break; // stopped
        const OttlaConsumerRecord *records = ottla_batch_at(batch, 0);
        for (size_t i = 0, count = ottla_batch_len(batch); i < count; i++) {
            const char *value = records[i].value ? records[i].value : ""; // NULL is a tombstone
            printf("%lld: %.*s\n", (long long)records[i].offset, (int)records[i].value_len, value);
        }
        fflush(stdout);
        ottla_batch_free(batch);
    }
    pthread_join(stopper, NULL);
    check(ottla_consumer_close(consumer, 30000));
    ottla_consumer_free(consumer);
}

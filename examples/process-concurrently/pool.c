// Processes records on four threads, and marks each one as done.
#define _POSIX_C_SOURCE 200809L
#include "shutdown.h"

static OttlaConsumer *consumer;
static pthread_mutex_t polling = PTHREAD_MUTEX_INITIALIZER;

static void *work(void *unused) {
    for (;;) {
        OttlaBatch *batch;
        pthread_mutex_lock(&polling); // one thread polls at a time
        check(ottla_consumer_poll(consumer, 1, OTTLA_FOREVER, &batch));
        pthread_mutex_unlock(&polling);
        if (!batch) return unused;
        const OttlaConsumerRecord *record = ottla_batch_at(batch, 0);
        printf("%.*s\n", (int)record->value_len, record->value ? (const char *)record->value : "");
        fflush(stdout);
        check(ottla_consumer_mark_done(consumer, record->topic, record->partition, record->offset));
        ottla_batch_free(batch);
    }
}

int main(int argc, char **argv) {
    block_signals();
    // Without the second setting, a poll would finish the records that other threads still process.
    OttlaSetting settings[] = {{"group.id", "billing"}, {"enable.auto.offset.store", "false"}};
    OttlaClientOptions options = {.size = sizeof options, .settings = settings, .settings_len = 2};
    check(ottla_consumer_new(servers(argc, argv), &options, &consumer));
    check(ottla_consumer_subscribe(consumer, (const char *[]){"orders"}, 1));

    pthread_t stopper = on_signal(stop_consumer, consumer), workers[4];
    for (int i = 0; i < 4; i++)
        if (pthread_create(&workers[i], NULL, work, NULL)) abort();
    for (int i = 0; i < 4; i++) pthread_join(workers[i], NULL);
    pthread_join(stopper, NULL);
    check(ottla_consumer_close(consumer, 30000));
    ottla_consumer_free(consumer);
}

// Copies each order exactly once, until SIGINT or SIGTERM.
#define _POSIX_C_SOURCE 200809L
#include "shutdown.h"

int main(int argc, char **argv) {
    block_signals();
    OttlaSetting group = {"group.id", "billing"}, id = {"transactional.id", "billing-1"};
    OttlaClientOptions options = {.size = sizeof options, .settings = &group, .settings_len = 1};
    OttlaConsumer *consumer;
    OttlaProducer *producer;
    check(ottla_consumer_new(servers(argc, argv), &options, &consumer));
    check(ottla_consumer_subscribe(consumer, (const char *[]){"orders"}, 1));
    options.settings = &id;
    check(ottla_producer_new(servers(argc, argv), &options, &producer));
    pthread_t stopper = on_signal(stop_consumer, consumer);

    for (;;) {
        OttlaBatch *batch;
        check(ottla_consumer_poll(consumer, 0, OTTLA_FOREVER, &batch));
        if (!batch) break;
        OttlaTransaction *transaction;
        check(ottla_producer_begin(producer, consumer, batch, &transaction));
        const OttlaConsumerRecord *record;
        for (size_t i = 0; (record = ottla_batch_at(batch, i)); i++) {
            OttlaMessage invoice = {.size = sizeof invoice, .key = record->key, .key_len = record->key_len,
                                    .value = record->value, .value_len = record->value_len};
            check(ottla_producer_send(producer, "invoices", &invoice, NULL));
        }
        check(ottla_transaction_commit(transaction, NULL));
        ottla_transaction_free(transaction);
        ottla_batch_free(batch);
    }
    pthread_join(stopper, NULL);
    check(ottla_producer_close(producer, 30000));
    check(ottla_consumer_close(consumer, 30000));
    ottla_producer_free(producer);
    ottla_consumer_free(consumer);
}

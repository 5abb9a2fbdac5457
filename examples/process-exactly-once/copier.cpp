// Copies each order exactly once, until SIGINT or SIGTERM.
#include "shutdown.h"
#include <ottla.hpp>

int main(int argc, char **argv) {
    block_signals();
    ottla::Consumer consumer(servers(argc, argv), {{"group.id", "billing"}});
    ottla::Producer producer(servers(argc, argv), {{"transactional.id", "billing-1"}});
    consumer.subscribe({"orders"});
    pthread_t stopper = on_signal(stop_consumer, consumer.get());

    while (auto batch = consumer.poll()) { // false after stop
        auto transaction = producer.begin(consumer, batch);
        for (auto record : batch) producer.enqueue("invoices", ottla::Message(record.value()).key(record.key()));
        transaction.commit();
    }
    pthread_join(stopper, nullptr);
    producer.close();
    consumer.close();
}

// Sends a record, and receives its result in a callback.
#include "check.h"

// Runs inside ottla_producer_poll, on the caller's thread.
static void on_delivery(void *order, const OttlaError *error, const OttlaPosition *position) {
    if (error) fprintf(stderr, "%s failed: %s\n", (const char *)order, ottla_error_message(error));
    else printf("stored at offset %lld\n", (long long)position->offset);
}

int main(int argc, char **argv) {
    OttlaProducer *producer;
    check(ottla_producer_new(servers(argc, argv), NULL, &producer));

    OttlaHeader source = {.name = "source", .value = "shop", .value_len = 4};
    OttlaMessage message = {.size = sizeof message, .key = "7", .key_len = 1, .value = "paid", .value_len = 4,
                            .headers = &source, .headers_len = 1};
    OttlaDelivery *delivery;
    check(ottla_producer_send(producer, "orders", &message, &delivery));
    check(ottla_producer_on_delivery(producer, delivery, on_delivery, "order 7"));
    ottla_delivery_free(delivery);
    check(ottla_producer_poll(producer, 0, NULL)); // call this regularly

    OttlaError *error = ottla_producer_close(producer, 30000);
    check(ottla_producer_poll(producer, 0, NULL)); // the remaining callbacks
    ottla_producer_free(producer);
    check(error);
}

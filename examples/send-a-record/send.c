// Sends a record, and waits until it is stored.
#include "check.h"

int main(int argc, char **argv) {
    OttlaProducer *producer;
    check(ottla_producer_new(servers(argc, argv), NULL, &producer));

    OttlaHeader source = {.name = "source", .value = "shop", .value_len = 4};
    OttlaMessage message = {.size = sizeof message, .key = "7", .key_len = 1, .value = "paid", .value_len = 4,
                            .headers = &source, .headers_len = 1};
    OttlaDelivery *delivery;
    OttlaPosition position;
    check(ottla_producer_send(producer, "orders", &message, &delivery));
    check(ottla_delivery_wait(delivery, OTTLA_FOREVER, &position));
    printf("stored at offset %lld\n", (long long)position.offset);
    ottla_delivery_free(delivery);

    check(ottla_producer_close(producer, 30000));
    ottla_producer_free(producer);
}

// Starts a Kafka broker in this process, and prints its address.
#include <ottla.h>
#include <stdio.h>

int main(void) {
    OttlaBroker *broker;
    OttlaError *error = ottla_new(NULL, &broker);
    if (error) {
        fprintf(stderr, "%s\n", ottla_error_message(error));
        ottla_error_free(error);
        return 1;
    }
    printf("bootstrap.servers=%s\n", ottla_bootstrap(broker));
    ottla_free(broker);
    return 0;
}

// Sends each line of standard input, without waiting for each record.
#define _POSIX_C_SOURCE 200809L
#include "check.h"
#include <string.h>

int main(int argc, char **argv) {
    OttlaSetting settings[] = {{"compression.type", "lz4"}};
    OttlaClientOptions options = {.size = sizeof options, .settings = settings, .settings_len = 1};
    OttlaProducer *producer;
    check(ottla_producer_new(servers(argc, argv), &options, &producer));

    char *line = NULL;
    size_t capacity = 0;
    while (getline(&line, &capacity, stdin) > 0) {
        OttlaMessage message = {.size = sizeof message, .value = line, .value_len = strcspn(line, "\n")};
        check(ottla_producer_send(producer, "events", &message, NULL));
    }
    free(line);
    check(ottla_producer_close(producer, 30000)); // fails unless every record is stored
    ottla_producer_free(producer);
}

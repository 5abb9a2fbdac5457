// Like worker.c, but one thread waits for records and signals with poll(2).
#define _POSIX_C_SOURCE 200809L
#include "shutdown.h"
#include <poll.h>
#include <sys/signalfd.h>

// Polls without blocking until a batch is empty, which also finishes the last records.
static void drain(OttlaConsumer *consumer) {
    for (size_t count = 1; count > 0;) {
        OttlaBatch *batch;
        check(ottla_consumer_poll(consumer, 0, 0, &batch));
        const OttlaConsumerRecord *r;
        for (count = 0; (r = ottla_batch_at(batch, count)); count++)
            printf("%lld: %.*s\n", (long long)r->offset, (int)r->value_len, r->value ? (const char *)r->value : "");
        fflush(stdout);
        ottla_batch_free(batch);
    }
}

int main(int argc, char **argv) {
    block_signals();
    OttlaSetting settings[] = {{"group.id", "billing"}};
    OttlaClientOptions options = {.size = sizeof options, .settings = settings, .settings_len = 1};
    OttlaConsumer *consumer;
    check(ottla_consumer_new(servers(argc, argv), &options, &consumer));
    check(ottla_consumer_subscribe(consumer, (const char *[]){"orders"}, 1));

    struct pollfd fds[] = {{.fd = ottla_consumer_fd(consumer), .events = POLLIN},
                           {.fd = signalfd(-1, &signals, 0), .events = POLLIN}};
    if (fds[1].fd < 0) abort();
    while (poll(fds, 2, -1) > 0 && !fds[1].revents) {
        ottla_consumer_clear_fd(consumer);
        drain(consumer);
    }
    check(ottla_consumer_close(consumer, 30000));
    ottla_consumer_free(consumer);
}

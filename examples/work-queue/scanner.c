// Takes file paths from a work queue until SIGINT or SIGTERM.
#define _POSIX_C_SOURCE 200809L
#include "shutdown.h"
#include <limits.h>
#include <unistd.h>

int main(int argc, char **argv) {
    block_signals();
    OttlaSetting settings[] = {{"group.id", "scanners"}};
    OttlaClientOptions options = {.size = sizeof options, .settings = settings, .settings_len = 1};
    OttlaShareConsumer *queue;
    check(ottla_share_consumer_new(servers(argc, argv), &options, &queue));
    check(ottla_share_consumer_subscribe(queue, (const char *[]){"uploads"}, 1));
    pthread_t stopper = on_signal(stop_share_consumer, queue);

    for (;;) {
        OttlaBatch *batch;
        check(ottla_share_consumer_poll(queue, 1, OTTLA_FOREVER, &batch)); // accepts the last job
        if (!batch) break;
        const OttlaConsumerRecord *job = ottla_batch_at(batch, 0);
        char path[PATH_MAX] = "";
        if (job->value) snprintf(path, sizeof path, "%.*s", (int)job->value_len, (const char *)job->value);
        if (path[0] != '/') check(ottla_share_consumer_reject(queue, job)); // a dead letter right away
        else if (access(path, R_OK)) check(ottla_share_consumer_release(queue, job)); // retry
        else printf("scanning %s\n", path);
        fflush(stdout);
        ottla_batch_free(batch);
    }
    pthread_join(stopper, NULL);
    check(ottla_share_consumer_close(queue, 30000));
    ottla_share_consumer_free(queue);
}

// Takes file paths from a work queue until SIGINT or SIGTERM.
#include "shutdown.h"
#include <fstream>
#include <iostream>
#include <ottla.hpp>

int main(int argc, char **argv) {
    block_signals();
    ottla::ShareConsumer queue(servers(argc, argv), {{"group.id", "scanners"}});
    queue.subscribe({"uploads"});
    pthread_t stopper = on_signal(stop_share_consumer, queue.get());

    while (auto batch = queue.poll()) // accepts the last jobs
        for (auto job : batch) {
            const std::string path(job.value().value_or(""));
            if (path[0] != '/') queue.reject(job);             // a dead letter right away
            else if (!std::ifstream(path)) queue.release(job); // retry
            else std::cout << "scanning " << path << std::endl;
        }
    pthread_join(stopper, nullptr);
    queue.close();
}

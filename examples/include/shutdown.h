// Stops a consumer on SIGINT or SIGTERM. Stopping is not async-signal-safe, so a thread waits for
// the signals instead of a handler.
#pragma once

#include "check.h"
#include <pthread.h>
#include <signal.h>

static sigset_t signals;

// Call this before you create a client, whose threads inherit the signal mask.
static inline void block_signals(void) {
    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
}

static inline void *stop_consumer(void *consumer) {
    int number;
    sigwait(&signals, &number);
    check(ottla_consumer_stop((OttlaConsumer *)consumer));
    return NULL;
}

static inline void *stop_share_consumer(void *consumer) {
    int number;
    sigwait(&signals, &number);
    check(ottla_share_consumer_stop((OttlaShareConsumer *)consumer));
    return NULL;
}

// `stop` is one of the two functions above. Join the thread before you free the consumer.
static inline pthread_t on_signal(void *(*stop)(void *), void *consumer) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, stop, consumer)) abort();
    return thread;
}

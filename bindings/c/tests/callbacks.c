// A failure counts as reported only once its callback has been called.
#define _POSIX_C_SOURCE 200809L
#include <assert.h>
#include <ottla.h>
#include <pthread.h>
#include <semaphore.h>
#include <string.h>

#define TIMEOUT_MS 30000

static OttlaProducer *producer;
static sem_t entered, released;
static int calls;

// Sends two records without a key, which a compacted topic rejects.
static void start(const OttlaBroker *broker, OttlaDeliveryCallback callback) {
    assert(!ottla_producer_new(ottla_bootstrap(broker), NULL, &producer));
    calls = 0;
    for (int i = 0; i < 2; i++) {
        OttlaMessage message = {0};
        message.size = sizeof message;
        OttlaDelivery *delivery;
        OttlaOperation *done;
        assert(!ottla_producer_send(producer, "rejecting", &message, &delivery));
        assert(!ottla_producer_on_delivery(producer, delivery, callback, NULL));
        // Unlike ottla_delivery_wait, this does not report the failure.
        assert(!ottla_delivery_wait_start(delivery, TIMEOUT_MS, &done));
        assert(!ottla_operation_result(done, NULL));
        ottla_operation_free(done);
        ottla_delivery_free(delivery);
    }
}

static void expect_undelivered(OttlaError *error, const char *count) {
    assert(error && strstr(ottla_error_message(error), count));
    ottla_error_free(error);
}

static void blocks_once(void *context, const OttlaError *error, const OttlaPosition *position) {
    assert(!context && error && !position);
    if (calls++) return;
    sem_post(&entered);
    sem_wait(&released);
}

static void flushes(void *context, const OttlaError *error, const OttlaPosition *position) {
    assert(!context && error && !position);
    assert(!ottla_producer_flush(producer, TIMEOUT_MS));
    calls++;
}

static void *run_callbacks(void *unused) {
    assert(!ottla_producer_poll(producer, 0, NULL));
    return unused;
}

static void close_reports_failures_without_a_poll(const OttlaBroker *broker) {
    start(broker, blocks_once);
    expect_undelivered(ottla_producer_close(producer, TIMEOUT_MS), "2 records were not delivered");
    ottla_producer_free(producer);
}

static void close_reports_a_failure_behind_a_blocked_callback(const OttlaBroker *broker) {
    pthread_t poller;
    start(broker, blocks_once);
    assert(!pthread_create(&poller, NULL, run_callbacks, NULL));
    sem_wait(&entered);
    expect_undelivered(ottla_producer_close(producer, TIMEOUT_MS), "1 record was not delivered");
    sem_post(&released);
    assert(!pthread_join(poller, NULL) && calls == 2);
    ottla_producer_free(producer);
}

static void flush_in_a_callback_leaves_failures_to_later_callbacks(const OttlaBroker *broker) {
    start(broker, flushes);
    run_callbacks(NULL);
    assert(calls == 2 && !ottla_producer_close(producer, TIMEOUT_MS));
    ottla_producer_free(producer);
}

int main(void) {
    OttlaBroker *broker;
    const OttlaSetting compact = {"cleanup.policy", "compact"};
    assert(!sem_init(&entered, 0, 0) && !sem_init(&released, 0, 0));
    assert(!ottla_new(NULL, &broker) && !ottla_create_topic(broker, "rejecting", 1, &compact, 1));
    close_reports_failures_without_a_poll(broker);
    flush_in_a_callback_leaves_failures_to_later_callbacks(broker);
    close_reports_a_failure_behind_a_blocked_callback(broker);
    ottla_free(broker);
    return 0;
}

// Tests what the shared scenarios do not cover: invalid arguments, event loops, threads, ownership and fork.
#define _POSIX_C_SOURCE 200809L
#include <ottla.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define TIMEOUT_MS 30000
#define EXPECT(condition) ((condition) ? (void)0 : fail(__LINE__, #condition))
#define OK(call) expect_error(__LINE__, call, OTTLA_ERROR_KIND_NONE, "")
#define FAILS(kind, part, call) expect_error(__LINE__, call, OTTLA_ERROR_KIND_##kind, part)

static OttlaBroker *broker;
static OttlaRuntime *runtime;

static void fail(int line, const char *why) {
    fprintf(stderr, "client.c:%d: %s\n", line, why);
    _exit(1);
}

static void expect_error(int line, OttlaError *error, OttlaErrorKind kind, const char *part) {
    if (ottla_error_kind(error) != kind || !strstr(ottla_error_message(error), part))
        fail(line, error ? ottla_error_message(error) : "the call succeeded");
    ottla_error_free(error);
}

static OttlaClientOptions options_with(const OttlaSetting *setting, uint32_t flags) {
    OttlaClientOptions options = {sizeof options, setting, setting->key ? 1 : 0, runtime, OTTLA_CLIENT_QUIET | flags, NULL, NULL, NULL};
    return options;
}

static OttlaProducer *new_producer(const char *key, const char *value) {
    OttlaSetting setting = {key, value};
    OttlaClientOptions options = options_with(&setting, 0);
    OttlaProducer *producer;
    OK(ottla_producer_new(ottla_bootstrap(broker), &options, &producer));
    return producer;
}

// Creates a topic, and a member of the group with the same name.
static OttlaConsumer *new_consumer(const char *topic, uint32_t flags) {
    OttlaSetting setting = {"group.id", topic};
    OttlaClientOptions options = options_with(&setting, flags);
    OttlaConsumer *consumer;
    OK(ottla_create_topic(broker, topic, 1, NULL, 0));
    OK(ottla_consumer_new(ottla_bootstrap(broker), &options, &consumer));
    OK(ottla_consumer_subscribe(consumer, &topic, 1));
    return consumer;
}

static OttlaMessage message_of(const char *value) {
    OttlaMessage message = {0};
    message.size = sizeof message;
    message.value = value;
    message.value_len = strlen(value);
    return message;
}

static bool is_readable(int fd, int timeout_ms) {
    struct pollfd watched = {fd, POLLIN, 0};
    return poll(&watched, 1, timeout_ms) == 1;
}

// Drives an operation as an event loop does: only after the descriptor has become readable.
#define AWAIT(kind, client, operation, result)                                                                         \
    do {                                                                                                               \
        do {                                                                                                           \
            EXPECT(is_readable(ottla_##kind##_fd(client), TIMEOUT_MS));                                                \
            ottla_##kind##_clear_fd(client);                                                                           \
        } while (!ottla_operation_is_done(operation));                                                                 \
        OK(ottla_operation_result(operation, result));                                                                 \
        FAILS(INVALID, "already taken", ottla_operation_result(operation, NULL));                                      \
        ottla_operation_free(operation);                                                                               \
    } while (0)

static OttlaBatch *await_batch(OttlaConsumer *consumer) {
    for (;;) {
        OttlaBatch *batch;
        ottla_consumer_clear_fd(consumer);
        OK(ottla_consumer_poll(consumer, 0, 0, &batch));
        if (!batch || ottla_batch_len(batch) || ottla_batch_rebalance(batch)) return batch;
        ottla_batch_free(batch);
        EXPECT(is_readable(ottla_consumer_fd(consumer), TIMEOUT_MS));
    }
}

static void null_objects_are_errors(void) {
    OttlaMessage message = message_of("v");
    OttlaOperation *operation = (OttlaOperation *)&message;
    OttlaBatch *batch = (OttlaBatch *)&message;
    OttlaJson *json;
    FAILS(INVALID, "the producer is NULL", ottla_producer_send(NULL, "t", &message, NULL));
    FAILS(INVALID, "the producer is NULL", ottla_producer_flush_start(NULL, 0, &operation));
    FAILS(INVALID, "the consumer is NULL", ottla_consumer_poll(NULL, 0, 0, &batch));
    EXPECT(!operation && !batch);
    FAILS(INVALID, "the consumer is NULL", ottla_consumer_status(NULL, &json));
    FAILS(INVALID, "the admin client is NULL", ottla_admin_run(NULL, "list_topics", NULL, NULL));
    FAILS(INVALID, "the delivery is NULL", ottla_delivery_wait(NULL, 0, NULL));
    FAILS(INVALID, "the transaction is NULL", ottla_transaction_commit(NULL, NULL));
    FAILS(INVALID, "the operation is NULL", ottla_operation_result(NULL, NULL));
    FAILS(INVALID, "the output pointer", ottla_producer_new(ottla_bootstrap(broker), NULL, NULL));
    EXPECT(ottla_producer_fd(NULL) == -1 && !ottla_batch_len(NULL) && !ottla_batch_at(NULL, 0) && !*ottla_json_text(NULL));
    EXPECT(ottla_error_recovery(NULL) == OTTLA_RECOVERY_NONE && ottla_error_outcome(NULL) == OTTLA_OUTCOME_NONE);
    ottla_producer_free(NULL), ottla_consumer_free(NULL), ottla_admin_free(NULL), ottla_runtime_free(NULL);
    ottla_batch_free(NULL), ottla_delivery_free(NULL), ottla_transaction_free(NULL), ottla_operation_free(NULL);
    ottla_json_free(NULL), ottla_assignment_free(NULL), ottla_consumer_clear_fd(NULL);
}

static void invalid_arguments_are_errors(void) {
    OttlaProducer *producer = new_producer("transactional.id", "invalid"), *none;
    OttlaConsumer *consumer = new_consumer("invalid", 0), *other = new_consumer("other", 0);
    OttlaClientOptions options = {0};
    OttlaMessage message = message_of("v");
    OttlaPartitionStart start = {"invalid", 0, 99, 0};
    OttlaTransaction *transaction;
    OttlaBatch *batch;
    const char *topic = NULL;
    FAILS(INVALID, "servers is NULL", ottla_producer_new(NULL, NULL, &none));
    FAILS(INVALID, "sizeof(OttlaClientOptions)", ottla_producer_new(ottla_bootstrap(broker), &options, &none));
    options.size = sizeof options, options.flags = 64;
    FAILS(INVALID, "flags is 64", ottla_producer_new(ottla_bootstrap(broker), &options, &none));
    FAILS(INVALID, "the message is NULL", ottla_producer_send(producer, "t", NULL, NULL));
    FAILS(INVALID, "not UTF-8", ottla_producer_send(producer, "caf\xe9", &message, NULL));
    message.key_len = 1;
    FAILS(INVALID, "the key is NULL", ottla_producer_send(producer, "t", &message, NULL));
    FAILS(INVALID, "a topic is NULL", ottla_consumer_subscribe(consumer, &topic, 1));
    FAILS(INVALID, "OTTLA_START_", ottla_consumer_seek(consumer, &start));
    OK(ottla_consumer_poll(consumer, 0, 0, &batch));
    FAILS(INVALID, "pass both", ottla_producer_begin(producer, NULL, batch, &transaction));
    FAILS(INVALID, "another consumer", ottla_producer_begin(producer, other, batch, &transaction));
    OK(ottla_producer_begin(producer, NULL, NULL, &transaction));
    OK(ottla_transaction_abort(transaction));
    FAILS(INVALID, "already ended", ottla_transaction_commit(transaction, NULL));
    ottla_producer_free(producer), ottla_transaction_free(transaction);
    ottla_consumer_free(consumer), ottla_consumer_free(other), ottla_batch_free(batch);
}

static void send_all_keeps_order_and_stops_at_the_first_error(void) {
    enum { COUNT = 700, BAD = 600 };
    static OttlaMessage messages[COUNT];
    static OttlaDelivery *deliveries[COUNT];
    // The buffer is smaller than the records, so that the call has to wait for space.
    OttlaProducer *producer = new_producer("buffer.memory", "4096");
    OttlaConsumer *consumer = new_consumer("all", 0);
    OttlaHeader headers[] = {{"a", "1", 1}, {"bb", NULL, 0}};
    OttlaPosition position;
    OttlaBatch *batch;
    size_t accepted, seen = 0;
    for (size_t i = 0; i < COUNT; i++)
        messages[i] = message_of("value"), messages[i].headers = headers, messages[i].headers_len = i % 3;
    messages[BAD].size = 0;
    FAILS(INVALID, "sizeof(OttlaMessage)", ottla_producer_send_all(producer, "all", messages, COUNT, deliveries, &accepted));
    EXPECT(accepted == BAD && !deliveries[BAD] && !deliveries[COUNT - 1]);
    OK(ottla_producer_close(producer, TIMEOUT_MS));
    ottla_producer_free(producer);
    for (int64_t i = 0; i < BAD; i++) {
        EXPECT(ottla_delivery_is_done(deliveries[i]));
        OK(ottla_delivery_wait(deliveries[i], 0, &position));
        EXPECT(position.offset == i);
        ottla_delivery_free(deliveries[i]);
    }
    while (seen < BAD) {
        OK(ottla_consumer_poll(consumer, 0, TIMEOUT_MS, &batch));
        const OttlaConsumerRecord *records = ottla_batch_at(batch, 0);
        EXPECT(records && ottla_batch_len(batch) <= 500);
        for (size_t i = 0; i < ottla_batch_len(batch); i++, seen++) {
            EXPECT(records[i].offset == (int64_t)seen && records[i].headers_len == seen % 3);
            for (size_t h = 0; h < seen % 3; h++)
                EXPECT(!strcmp(records[i].headers[h].name, headers[h].name) && !records[i].headers[h].value == !headers[h].value);
        }
        ottla_batch_free(batch);
    }
    ottla_consumer_free(consumer);
}

static void event_loop_copies_a_record_in_a_transaction(void) {
    OttlaProducer *producer = new_producer("transactional.id", "loop");
    OttlaConsumer *consumer = new_consumer("loop", OTTLA_CLIENT_REBALANCES);
    OttlaMessage message = message_of("v");
    OttlaOperation *operation;
    OttlaResult begun, sent, result;
    OttlaAdmin *admin;
    OK(ottla_admin_new(ottla_bootstrap(broker), NULL, &admin));
    FAILS(INVALID, "list_topics", ottla_admin_run(admin, "list_topic", NULL, NULL));
    OK(ottla_admin_run_start(admin, "create_topic", "{\"topic\": \"copy\"}", &operation));
    AWAIT(admin, admin, operation, NULL);

    OttlaBatch *batch = await_batch(consumer);
    const OttlaRebalance *change = ottla_batch_rebalance(batch);
    EXPECT(change && change->kind == OTTLA_REBALANCE_KIND_ASSIGNED && change->partitions_len == 1);
    EXPECT(!strcmp(change->partitions[0].topic, "loop"));
    ottla_batch_free(batch);
    OK(ottla_consumer_ready_start(consumer, TIMEOUT_MS, &operation));
    AWAIT(consumer, consumer, operation, NULL);
    OK(ottla_produce(broker, "loop", &message, NULL, NULL));
    batch = await_batch(consumer);

    OK(ottla_producer_begin_start(producer, consumer, batch, &operation));
    AWAIT(producer, producer, operation, &begun);
    FAILS(FULL, "copy", ottla_producer_try_send(producer, "copy", &message, NULL));
    OK(ottla_producer_send_start(producer, "copy", &message, &operation));
    AWAIT(producer, producer, operation, &sent);
    OK(ottla_producer_try_send(producer, "copy", &message, NULL));
    OK(ottla_delivery_wait_start(sent.delivery, OTTLA_FOREVER, &operation));
    AWAIT(producer, producer, operation, NULL);
    OK(ottla_delivery_wait(sent.delivery, 0, NULL));
    OK(ottla_transaction_commit_start(begun.transaction, &operation));
    AWAIT(producer, producer, operation, &result);
    EXPECT(result.committed);
    OK(ottla_wait_for_records(broker, "copy", 2, "committed", TIMEOUT_MS));

    OK(ottla_admin_run_start(admin, "list_group_offsets", "{\"group\": \"loop\", \"require_stable\": true}", &operation));
    AWAIT(admin, admin, operation, &result);
    EXPECT(strstr(ottla_json_text(result.json), "\"offset\":1"));
    ottla_json_free(result.json);
    OK(ottla_consumer_position_start(consumer, "loop", 0, &operation));
    AWAIT(consumer, consumer, operation, &result);
    EXPECT(result.offset == 1);
    OK(ottla_consumer_close_start(consumer, TIMEOUT_MS, &operation));
    AWAIT(consumer, consumer, operation, NULL);
    ottla_consumer_free(consumer);
    EXPECT(!strcmp(ottla_batch_at(batch, 0)->topic, "loop") && !memcmp(ottla_batch_at(batch, 0)->value, "v", 1));
    OK(ottla_admin_close(admin));
    ottla_producer_free(producer), ottla_admin_free(admin), ottla_batch_free(batch);
    ottla_transaction_free(begun.transaction), ottla_delivery_free(sent.delivery);
}

static void *poll_until_stopped(void *consumer) {
    OttlaBatch *batch;
    OttlaError *error;
    // The other thread's polls can make this one fail too.
    while ((error = ottla_consumer_poll(consumer, 0, OTTLA_FOREVER, &batch))) FAILS(INVALID, "another thread", error);
    EXPECT(!batch);
    return NULL;
}

static void second_poll_fails_and_stop_ends_the_first(void) {
    OttlaConsumer *consumer = new_consumer("stop", 0);
    OttlaBatch *batch;
    OttlaError *error;
    pthread_t thread;
    EXPECT(!pthread_create(&thread, NULL, poll_until_stopped, consumer));
    while (!(error = ottla_consumer_poll(consumer, 0, 0, &batch))) ottla_batch_free(batch), sched_yield();
    FAILS(INVALID, "another thread", error);
    OK(ottla_consumer_stop(consumer));
    EXPECT(!pthread_join(thread, NULL));
    ottla_consumer_free(consumer);
}

static void put_back_and_commit_offsets(void) {
    OttlaConsumer *consumer = new_consumer("back", 0);
    OttlaMessage messages[] = {message_of("a"), message_of("b")};
    OttlaOffset offset = {"back", 0, 1};
    OttlaGroups *groups;
    OttlaBatch *batch;
    OK(ottla_produce_all(broker, "back", messages, 2, NULL));
    batch = await_batch(consumer);
    EXPECT(ottla_batch_len(batch) == 2);
    OK(ottla_consumer_put_back(consumer, batch, 1));
    ottla_batch_free(batch);
    batch = await_batch(consumer);
    EXPECT(ottla_batch_len(batch) == 1 && ottla_batch_at(batch, 0)->offset == 1 && !ottla_batch_at(batch, 1));
    OK(ottla_consumer_commit_offsets(consumer, &offset, 1));
    OK(ottla_groups(broker, &groups));
    const OttlaGroup *group;
    for (size_t i = 0; (group = ottla_groups_at(groups, i)) && strcmp(group->id, "back");) i++;
    EXPECT(group && group->offsets_len == 1 && group->offsets[0].offset == 1);
    ottla_groups_free(groups), ottla_batch_free(batch), ottla_consumer_free(consumer);
}

static void unresponsive_broker_gives_timeouts_with_unknown_outcome(void) {
    OttlaProducer *producer = new_producer(NULL, NULL);
    OttlaMessage message = message_of("v");
    OttlaJson *status;
    OK(ottla_create_topic(broker, "paused", 1, NULL, 0));
    OK(ottla_producer_send(producer, "paused", &message, NULL));
    OK(ottla_producer_flush(producer, OTTLA_FOREVER));
    OK(ottla_pause(broker));
    OK(ottla_producer_send(producer, "paused", &message, NULL));
    OttlaError *error = ottla_producer_flush(producer, 20);
    EXPECT(ottla_error_recovery(error) == OTTLA_RECOVERY_RETRY && ottla_error_outcome(error) == OTTLA_OUTCOME_UNKNOWN);
    FAILS(TIMED_OUT, "within 20 ms", error);
    OK(ottla_producer_status(producer, &status));
    EXPECT(strstr(ottla_json_text(status), "\"topic\":\"paused\""));
    FAILS(TIMED_OUT, "1 record", ottla_producer_close(producer, 20));
    OK(ottla_resume(broker));
    ottla_json_free(status), ottla_producer_free(producer);
}

static void commit_fails_with_a_send_that_it_waits_for(void) {
    OttlaProducer *producer = new_producer("transactional.id", "waits");
    OttlaMessage message = message_of("v");
    int32_t missing = 7;
    OttlaTransaction *transaction;
    OttlaOperation *send;
    bool committed;
    message.partition = &missing;
    OK(ottla_create_topic(broker, "waits", 1, NULL, 0));
    OK(ottla_producer_begin(producer, NULL, NULL, &transaction));
    OK(ottla_producer_send_start(producer, "waits", &message, &send));
    FAILS(INVALID, "no partition 7", ottla_transaction_commit(transaction, &committed));
    ottla_operation_free(send), ottla_transaction_free(transaction), ottla_producer_free(producer);
}

static void forked_child_gets_errors(void) {
    OttlaProducer *producer = new_producer(NULL, NULL);
    OttlaConsumer *consumer = new_consumer("fork", 0);
    OttlaBatch *batch;
    OttlaMessage message = message_of("v");
    int status;
    OK(ottla_producer_send(producer, "fork", &message, NULL));
    pid_t child = fork();
    if (!child) {
        FAILS(STOPPED, "before fork", ottla_producer_send(producer, "fork", &message, NULL));
        FAILS(STOPPED, "before fork", ottla_producer_flush(producer, OTTLA_FOREVER));
        FAILS(STOPPED, "before fork", ottla_consumer_poll(consumer, 0, OTTLA_FOREVER, &batch));
        ottla_producer_free(producer), ottla_consumer_free(consumer);
        _exit(0);
    }
    EXPECT(waitpid(child, &status, 0) == child && status == 0);
    OK(ottla_consumer_ready(consumer, TIMEOUT_MS));
    ottla_producer_free(producer), ottla_consumer_free(consumer);
}

static void producer_logs_in_with_the_settings_of_a_secured_broker(void) {
    OttlaUser user = {"alice", "secret"};
    OttlaOptions options = {0};
    OttlaBroker *secured;
    OttlaSettings *settings;
    OttlaProducer *producer;
    OttlaMessage message = message_of("a letter");
    options.size = sizeof options;
    options.users = &user, options.users_len = 1;
    options.super_users = &user.name, options.super_users_len = 1;
    options.flags = OTTLA_TLS | OTTLA_SCHEMA_REGISTRY | OTTLA_HTTP;
    OK(ottla_new(&options, &secured));
    EXPECT(strncmp(ottla_schema_registry_url(secured), "https://", 8) == 0 && !ottla_schema_registry_url(broker));
    EXPECT(strcmp(ottla_http_url(secured), ottla_schema_registry_url(secured)) != 0 && !ottla_http_url(broker));
    OK(ottla_create_topic(secured, "orders", 1, NULL, 0));
    FAILS(INVALID, "there is no user", ottla_client_settings(secured, "bob", NULL, &settings));
    OK(ottla_client_settings(secured, "alice", "SCRAM-SHA-256", &settings));
    OttlaClientOptions client = options_with(ottla_settings_at(settings, 0), 0);
    client.settings_len = ottla_settings_len(settings);
    OK(ottla_producer_new(ottla_bootstrap(secured), &client, &producer));
    OK(ottla_producer_send(producer, "orders", &message, NULL));
    OK(ottla_producer_flush(producer, TIMEOUT_MS));
    ottla_producer_free(producer), ottla_settings_free(settings), ottla_free(secured);
}

static void provide_nothing(void *context, OttlaTokenReply *reply) { (void)context, ottla_token_fail(reply, "the vault is sealed"); }
static void close_descriptor(void *context) { close(*(int *)context); }

static void client_logs_in_and_releases_its_token_provider(void) {
    OttlaUser alice = {"alice", "secret"};
    OttlaOptions secured = {.size = sizeof secured, .users = &alice, .users_len = 1, .flags = OTTLA_TLS};
    OttlaSetting oauth[] = {{"security.protocol", "SASL_PLAINTEXT"}, {"sasl.mechanism", "OAUTHBEARER"}};
    OttlaClientOptions options = options_with(oauth, 0);
    OttlaBroker *kafka;
    OttlaSettings *settings;
    OttlaAdmin *admin;
    OK(ottla_new(&secured, &kafka));
    OK(ottla_client_settings(kafka, NULL, "SCRAM-SHA-256", &settings));
    options.settings = ottla_settings_at(settings, 0), options.settings_len = ottla_settings_len(settings);
    OK(ottla_admin_new(ottla_bootstrap(kafka), &options, &admin));
    OK(ottla_admin_run(admin, "list_topics", NULL, NULL));
    ottla_admin_free(admin), ottla_settings_free(settings);
    // The context is released both after a failed start and after a close.
    for (size_t count = 1; count <= 2; count++) {
        int ends[2];
        EXPECT(pipe(ends) == 0);
        options.settings = oauth, options.settings_len = count;
        options.token_provider = provide_nothing, options.token_context = &ends[1], options.token_release = close_descriptor;
        if (count == 1) {
            FAILS(INVALID, "sasl.mechanism", ottla_admin_new(ottla_bootstrap(kafka), &options, &admin));
        } else {
            OK(ottla_admin_new(ottla_bootstrap(kafka), &options, &admin));
            FAILS(AUTHENTICATION, "the vault is sealed", ottla_admin_run(admin, "list_topics", NULL, NULL));
            ottla_admin_free(admin);
        }
        EXPECT(is_readable(ends[0], TIMEOUT_MS));
        close(ends[0]);
    }
    ottla_free(kafka);
}

int main(void) {
    OK(ottla_new(NULL, &broker));
    OK(ottla_runtime_new(&runtime));
    null_objects_are_errors();
    invalid_arguments_are_errors();
    send_all_keeps_order_and_stops_at_the_first_error();
    event_loop_copies_a_record_in_a_transaction();
    second_poll_fails_and_stop_ends_the_first();
    put_back_and_commit_offsets();
    unresponsive_broker_gives_timeouts_with_unknown_outcome();
    producer_logs_in_with_the_settings_of_a_secured_broker();
    commit_fails_with_a_send_that_it_waits_for();
    forked_child_gets_errors();
    client_logs_in_and_releases_its_token_provider();
    ottla_runtime_free(runtime);
    ottla_free(broker);
    return 0;
}

// A service with threads: they share a consumer and a producer, and a record is done when its output is stored.
#include <atomic>
#include <cassert>
#include <mutex>
#include <ottla.hpp>
#include <thread>

using namespace std::chrono_literals;

constexpr int RECORDS = 2000;

static void copy_with_threads(const char *servers) {
    ottla::Producer producer(servers);
    ottla::Consumer consumer(servers, {{"group.id", "pool"}, {"enable.auto.offset.store", "false"}});
    consumer.subscribe({"in"});
    std::mutex polling;
    std::atomic<int> stored{0};
    const auto poll = [&] {
        const std::lock_guard lock(polling);
        return consumer.poll(ottla::forever, 7);
    };
    std::vector<std::thread> threads;
    for (int i = 0; i < 4; i++)
        threads.emplace_back([&] {
            while (const auto batch = poll())
                for (const auto record : batch) {
                    const auto message = ottla::Message(record.value()).partition(record.offset() % producer.partition_count("out"));
                    producer.send("out", message, [&, offset = record.offset()](const ottla::Error *error, ottla::Position position) {
                        assert(!error && position.partition == offset % 3);
                        // The commit must stop here.
                        if (offset != RECORDS - 10) consumer.mark_done("in", 0, offset);
                        if (++stored == RECORDS) consumer.stop();
                    });
                }
        });
    while (stored < RECORDS) producer.poll(1s);
    for (auto &thread : threads) thread.join();
    assert(consumer.watermarks("in", 0) == std::make_pair(std::int64_t{0}, std::int64_t{RECORDS}));
    consumer.commit();
    assert(consumer.committed("in", 0) == RECORDS - 10);
    consumer.commit_with({{"in", 0, RECORDS - 9, "skipped"}});
    consumer.commit_nowait();
    consumer.commit();
    assert(consumer.committed("in", 0) == RECORDS && !consumer.committed("out", 0));
    assert(producer.metrics().find("\"records_sent\":2000") != std::string::npos);
    consumer.unsubscribe();
    consumer.close();
    producer.close();
}

static void commit_explicit_offsets(const char *servers) {
    ottla::Producer producer(servers, {{"transactional.id", "explicit"}});
    ottla::Consumer consumer(servers, {{"group.id", "explicit"}});
    consumer.subscribe({"in"});
    for (const bool commits : {false, true}) {
        assert(consumer.poll().at(0).offset() == 0);
        auto transaction = producer.begin(consumer);
        transaction.send_offsets({{"in", 0, 1}});
        if (commits) assert(transaction.commit());
        else transaction.abort();
    }
    assert(consumer.committed("in", 0) == 1);
}

// A callback gets its failure, and one that throws does not keep the others from running.
static void report_failures(const char *servers) {
    ottla::Producer producer(servers, {}, {nullptr, true});
    int calls = 0;
    for (int i = 0; i < 2; i++)
        producer.send("small", std::string(500, 'x'), [&](const ottla::Error *error, ottla::Position) {
            assert(error && error->code() == "MESSAGE_TOO_LARGE");
            throw ++calls;
        });
    try {
        producer.close();
        assert(false);
    } catch (int first) {
        assert(first == 1 && calls == 2);
    }
}

template <class Call> static void expect_too_large(Call call) {
    try {
        call();
        assert(false);
    } catch (const ottla::Error &error) {
        assert(error.code() == "MESSAGE_TOO_LARGE");
    }
}

// A poll throws only its first exception, which here is about a record that was stored.
static void report_failure_whose_exception_was_dropped(const char *servers, bool closes) {
    ottla::Producer producer(servers, {}, {nullptr, true});
    const auto throws = [](const ottla::Error *error, ottla::Position) { throw error != nullptr; };
    producer.send("small", "fits", throws);
    producer.flush();
    producer.send("small", std::string(500, 'x'), throws);
    // The results of a partition arrive in order.
    producer.send("small", std::string(10, 'x')).wait();
    try {
        producer.poll();
        assert(false);
    } catch (bool has_failed) {
        assert(!has_failed);
    }
    expect_too_large([&] { closes ? producer.close() : producer.flush(); });
    if (!closes) producer.close();
}

static void report_failure_of_an_empty_callback(const char *servers) {
    ottla::Producer producer(servers, {}, {nullptr, true});
    producer.send("small", std::string(500, 'x'), ottla::DeliveryCallback());
    expect_too_large([&] { producer.close(); });
}

int main() {
    ottla::Broker broker;
    ottla::Admin admin(broker.bootstrap());
    admin.run("create_topic", R"({"topic": "in"})");
    admin.run("create_topic", R"({"topic": "out", "partitions": 3})");
    admin.run("create_topic", R"({"topic": "small", "configs": {"max.message.bytes": "200"}})");
    ottla::Producer producer(broker.bootstrap());
    for (int i = 0; i < RECORDS; i++) producer.enqueue("in", std::to_string(i));
    producer.close();
    copy_with_threads(broker.bootstrap());
    commit_explicit_offsets(broker.bootstrap());
    report_failures(broker.bootstrap());
    for (const bool closes : {false, true})
        report_failure_whose_exception_was_dropped(broker.bootstrap(), closes);
    report_failure_of_an_empty_callback(broker.bootstrap());
}

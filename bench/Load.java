// The Java load of `bench/run --partitions`: Apache Kafka's unmodified producer and consumer in
// one JVM, which stays warm between runs.
//
// In: one JSON command per line on standard input. Each has "command", "servers", "topic" and
// "partitions".
// Out: JSON lines on standard output. A failure, such as a lost record, ends the process.
//
// | Command | Action | Output |
// |---|---|---|
// | run | produces and consumes; see `Run` | a mark, a second mark, the result |
// | touch | writes one record to each partition with a new producer | the elapsed time |
// | count | reads the topic from its start | the number of records |

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;
import org.HdrHistogram.Histogram;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public class Load {
    static final int RECORD_BYTES = 1024;
    static final long MILLISECOND = 1_000_000, SECOND = 1_000_000_000;
    static final Duration POLL = Duration.ofMillis(100);
    /** The longest wait for records that the broker has acknowledged. */
    static final long TIMEOUT = 120 * SECOND;
    static final ObjectMapper JSON = new ObjectMapper();

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        Thread.currentThread().setName("producer");
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            JsonNode command = JSON.readTree(line);
            var topic = new Topic(command.get("servers").asText(), command.get("topic").asText(),
                    command.get("partitions").asInt(), command.get("truststore").asText());
            switch (command.get("command").asText()) {
                case "run" -> print(new Run(topic, command).measure());
                case "touch" -> print(Map.of("seconds", touch(topic)));
                case "count" -> print(Map.of("records", count(topic)));
                default -> throw new IllegalArgumentException("unknown command: " + line);
            }
        }
    }

    static void print(Map<String, ?> fields) throws IOException {
        System.out.println(JSON.writeValueAsString(fields));
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    static double touch(Topic topic) {
        long start = System.nanoTime();
        try (var producer = topic.producer(5)) {
            for (int partition = 0; partition < topic.partitions; partition++) {
                producer.send(topic.record(partition, new byte[RECORD_BYTES]), (metadata, error) -> {
                    if (error != null) fail(error);
                });
            }
            producer.flush();
            return (System.nanoTime() - start) / 1e9;
        }
    }

    static long count(Topic topic) {
        var reader = new CatchUp(topic);
        reader.run();
        return reader.records;
    }

    /** A topic, and how to reach it. An empty truststore means plaintext. */
    record Topic(String servers, String name, int partitions, String truststore) {
        Map<String, Object> settings(Map<String, Object> more) {
            var settings = new HashMap<>(more);
            settings.put("bootstrap.servers", servers);
            if (!truststore.isEmpty()) {
                settings.putAll(Map.of("security.protocol", "SSL", "ssl.truststore.type", "PEM", "ssl.truststore.location", truststore));
            }
            return settings;
        }

        List<TopicPartition> all() {
            return IntStream.range(0, partitions).mapToObj(n -> new TopicPartition(name, n)).toList();
        }

        ProducerRecord<byte[], byte[]> record(int partition, byte[] value) {
            return new ProducerRecord<>(name, partition, null, value);
        }

        KafkaProducer<byte[], byte[]> producer(int lingerMs) {
            var settings = settings(Map.of("acks", "all", "linger.ms", lingerMs));
            return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        }

        /** A consumer without a group, positioned at the start or the end of every partition. */
        KafkaConsumer<byte[], byte[]> consumer(String position) {
            var settings = settings(Map.of("auto.offset.reset", position));
            var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            consumer.assign(all());
            all().forEach(consumer::position);
            return consumer;
        }
    }

    /** Reads the records that the topic had when this reader was created. */
    static final class CatchUp extends Thread {
        final KafkaConsumer<byte[], byte[]> consumer;
        final Map<TopicPartition, Long> ends;
        final long backlog;
        volatile boolean cancelled;
        long records;
        double megabytesPerSecond;

        CatchUp(Topic topic) {
            super("catch-up");
            consumer = topic.consumer("earliest");
            ends = consumer.endOffsets(topic.all());
            backlog = ends.values().stream().mapToLong(end -> end).sum();
        }

        @Override
        public void run() {
            long start = System.nanoTime();
            while (records < backlog && !cancelled) {
                if (System.nanoTime() - start > TIMEOUT) throw new IllegalStateException("read only " + records + " of " + backlog + " records");
                var polled = consumer.poll(POLL);
                for (var partition : polled.partitions()) {
                    long end = ends.get(partition);
                    records += polled.records(partition).stream().filter(record -> record.offset() < end).count();
                }
            }
            megabytesPerSecond = records * RECORD_BYTES * 1e3 / (System.nanoTime() - start);
            consumer.close();
        }
    }

    /**
     * One producer and one consumer on all partitions of a topic.
     *
     * <p>The run first writes one record to each partition and waits until the consumer has them.
     * It then sends for "lead_in" seconds, prints a mark, sends for "seconds", and prints another.
     * The caller samples the brokers at the marks. The other fields of the command are:
     *
     * <ul>
     *   <li>"rate": records per second, or 0 for full speed. The schedule is open-loop: a latency
     *       starts when the record was due, even if the producer was blocked then.
     *   <li>"linger_ms": the producer's linger.ms.
     *   <li>"catch_up": a second consumer reads the topic's older records from the first mark on.
     *       The run ends early if that consumer finishes.
     * </ul>
     */
    static final class Run {
        /** Latencies exclude this time after the first mark and before the second, when the caller samples. */
        static final long MARGIN = 100 * MILLISECOND;

        final Topic topic;
        final long rate, leadIn, duration;
        final KafkaProducer<byte[], byte[]> producer;
        final KafkaConsumer<byte[], byte[]> consumer;
        final CatchUp catchUp;
        /** A value starts with the time when it was due, and its sequence number in its partition. */
        final ByteBuffer value = ByteBuffer.allocate(RECORD_BYTES);
        final long[] sequences;
        final Histogram acknowledgement = new Histogram(TIMEOUT / 1000, 3), endToEnd = new Histogram(TIMEOUT / 1000, 3);
        // Each of these fields has one writer.
        volatile long measuredFrom = Long.MAX_VALUE, measuredUntil = Long.MAX_VALUE;
        volatile long acknowledged, consumed;
        volatile boolean finished;
        long sent, scheduled;
        /** The start of the schedule, the time when its latest record was due, and the time when it was sent. */
        long start, due, now;

        Run(Topic topic, JsonNode command) {
            this.topic = topic;
            rate = command.get("rate").asLong();
            leadIn = (long) (command.get("lead_in").asDouble() * SECOND);
            duration = (long) (command.get("seconds").asDouble() * SECOND);
            sequences = new long[topic.partitions];
            new Random(1).nextBytes(value.array());
            producer = topic.producer(command.get("linger_ms").asInt());
            consumer = topic.consumer("latest");
            catchUp = command.get("catch_up").asBoolean() ? new CatchUp(topic) : null;
        }

        Map<String, Object> measure() throws Exception {
            var consuming = new Thread(this::consume, "consumer");
            consuming.start();
            for (int partition = 0; partition < topic.partitions; partition++) send(partition, System.nanoTime());
            drain();
            System.gc();
            produce();
            if (catchUp != null) catchUp.cancelled = true;
            drain();
            finished = true;
            consumer.wakeup();
            consuming.join();
            Map<String, Object> result = new HashMap<>(Map.of("verified", consumed, "records_per_batch", recordsPerBatch()));
            for (String percentile : List.of("50", "99", "99.9")) {
                double rank = Double.parseDouble(percentile);
                String suffix = "_p" + percentile.replace(".", "") + "_ms";
                result.put("ack" + suffix, acknowledgement.getValueAtPercentile(rank) / 1e3);
                result.put("end_to_end" + suffix, endToEnd.getValueAtPercentile(rank) / 1e3);
            }
            if (catchUp != null) {
                catchUp.join();
                result.put("catch_up_mb_per_second", catchUp.megabytesPerSecond);
                result.put("catch_up_mb", catchUp.records * RECORD_BYTES / 1e6);
            }
            producer.close();
            return result;
        }

        void produce() throws IOException {
            start = System.nanoTime();
            sendWhile(() -> now - start < leadIn);
            mark();
            if (catchUp != null) catchUp.start();
            long from = now + MARGIN;
            measuredFrom = due + MARGIN;
            sendWhile(() -> due <= measuredFrom || now - from < duration && (catchUp == null || catchUp.isAlive()));
            long until = now;
            measuredUntil = due;
            sendWhile(() -> now - until < MARGIN);
            mark();
        }

        void sendWhile(BooleanSupplier condition) {
            do {
                now = System.nanoTime();
                // Records are due on whole milliseconds, because a wake-up per record costs much CPU time.
                due = rate == 0 ? now : start + scheduled * 1000 / rate * MILLISECOND;
                for (; now < due; now = System.nanoTime()) LockSupport.parkNanos(due - now);
                send((int) (scheduled++ % topic.partitions), due);
            } while (condition.getAsBoolean());
        }

        void send(int partition, long due) {
            // The producer copies the value before `send` returns.
            value.putLong(0, due).putLong(8, sequences[partition]++);
            sent++;
            producer.send(topic.record(partition, value.array()), (metadata, error) -> {
                if (error != null) fail(error);
                note(acknowledgement, due, System.nanoTime());
                acknowledged++;
            });
        }

        void consume() {
            long[] expected = new long[topic.partitions];
            try (consumer) {
                while (!finished) {
                    var records = consumer.poll(POLL);
                    long now = System.nanoTime();
                    for (var record : records) {
                        var received = ByteBuffer.wrap(record.value());
                        long sequence = expected[record.partition()]++;
                        if (received.getLong(8) != sequence || received.limit() != RECORD_BYTES) {
                            throw new IllegalStateException("expected record " + sequence + " of partition "
                                    + record.partition() + ", but received " + received.getLong(8));
                        }
                        note(endToEnd, received.getLong(0), now);
                    }
                    consumed += records.count();
                }
            } catch (WakeupException expectedAtTheEnd) {
                // The consumer has received every record.
            }
        }

        /** Waits until every record is acknowledged and consumed. */
        void drain() throws InterruptedException {
            producer.flush();
            for (long deadline = System.nanoTime() + TIMEOUT; consumed != sent; Thread.sleep(2)) {
                if (System.nanoTime() > deadline) throw new IllegalStateException("consumed " + consumed + " of " + sent + " records");
            }
        }

        void note(Histogram latencies, long due, long now) {
            if (measuredFrom <= due && due < measuredUntil) latencies.recordValue((now - due) / 1000);
        }

        void mark() throws IOException {
            print(Map.of("seconds", System.nanoTime() / 1e9, "acknowledged", acknowledged, "consumed", consumed));
        }

        double recordsPerBatch() {
            // A batch has a header of 61 bytes, and each of these records adds about 9 to its value.
            return (metric("batch-size-avg") - 61) / (RECORD_BYTES + 9);
        }

        double metric(String name) {
            return (double) producer.metrics().entrySet().stream().filter(metric -> metric.getKey().name().equals(name))
                    .findFirst().orElseThrow().getValue().metricValue();
        }
    }
}

import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.api.TableEnvironment;

/** Sums each customer's orders per minute, and writes the sums in Kafka transactions. */
public class Totals {
    public static void main(String[] arguments) throws Exception {
        var settings = new Configuration();
        settings.setString("parallelism.default", "2");
        // Each checkpoint commits the sink's transactions.
        settings.setString("execution.checkpointing.interval", "1s");
        settings.setString("restart-strategy.type", "none");
        for (var key : new String[] {"rest.address", "rest.bind-address", "jobmanager.rpc.address",
                "jobmanager.bind-host", "taskmanager.host", "taskmanager.bind-host"})
            settings.setString(key, "127.0.0.1");
        var flink = TableEnvironment.create(settings);

        // Without scan.bounded.mode, the job would wait for more orders.
        flink.executeSql("""
            CREATE TABLE orders (customer STRING, cents BIGINT, placed TIMESTAMP(3), WATERMARK FOR placed AS placed - INTERVAL '5' SECOND)
            WITH ('connector' = 'kafka', 'topic' = 'orders', 'properties.bootstrap.servers' = '%s', 'format' = 'json',
                  'properties.group.id' = 'totals', 'scan.startup.mode' = 'earliest-offset', 'scan.bounded.mode' = 'latest-offset')
            """.formatted(arguments[0]));
        // Flink's default timeout of one hour exceeds the broker's transaction.max.timeout.ms, as it does with Kafka.
        flink.executeSql("""
            CREATE TABLE totals (since TIMESTAMP(3), customer STRING, cents BIGINT)
            WITH ('connector' = 'kafka', 'topic' = 'totals', 'properties.bootstrap.servers' = '%s', 'format' = 'json',
                  'sink.delivery-guarantee' = 'exactly-once', 'sink.transactional-id-prefix' = 'totals',
                  'properties.transaction.timeout.ms' = '600000')
            """.formatted(arguments[0]));
        flink.executeSql("""
            INSERT INTO totals
            SELECT window_start, customer, SUM(cents)
            FROM TUMBLE(TABLE orders, DESCRIPTOR(placed), INTERVAL '1' MINUTE)
            GROUP BY window_start, window_end, customer
            """).await();
    }
}

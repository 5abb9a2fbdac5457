// Runs instances of an exactly-once word count with group.protocol=streams, from the topic "lines" to the topic "counts".
//
// Arguments: the bootstrap servers, the application id and the state directory. Standard input takes "start NAME" and "stop NAME".
// Whenever the instances' tasks or their view of the store's hosts change, one line on standard output describes all of them.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Arrays;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.stream.Collectors;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.ThreadMetadata;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

public class StreamsInstances {
    public static void main(String[] args) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        Map<String, KafkaStreams> instances = new TreeMap<>();
        String printed = "";
        while (true) {
            if (input.ready()) {
                String[] command = input.readLine().split(" ");
                if (command[0].equals("start")) {
                    instances.put(command[1], start(args, command[1]));
                } else {
                    instances.remove(command[1]).close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
                }
            }
            String status = instances.entrySet().stream().map(it -> it.getKey() + ": " + status(it.getValue())).collect(Collectors.joining("; "));
            if (!status.equals(printed)) {
                System.out.println(status);
                printed = status;
            }
            Thread.sleep(50);
        }
    }

    static KafkaStreams start(String[] args, String name) {
        Properties properties = new Properties();
        properties.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, args[0]);
        properties.put(StreamsConfig.APPLICATION_ID_CONFIG, args[1]);
        properties.put(StreamsConfig.STATE_DIR_CONFIG, args[2] + "/" + name);
        properties.put(StreamsConfig.GROUP_PROTOCOL_CONFIG, "streams");
        properties.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        // The endpoint is only advertised. Nothing connects to it.
        properties.put(StreamsConfig.APPLICATION_SERVER_CONFIG, name + ":1");
        // Without a cache, every count is emitted.
        properties.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);
        properties.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        properties.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);

        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("lines")
            .flatMapValues(line -> Arrays.asList(line.split(" ")))
            .groupBy((key, word) -> word)
            .count(Materialized.as(Stores.inMemoryKeyValueStore("counts")))
            .toStream()
            .mapValues(count -> count.toString())
            .to("counts");
        KafkaStreams streams = new KafkaStreams(builder.build(), properties);
        streams.start();
        return streams;
    }

    static String status(KafkaStreams streams) {
        if (streams.state() != KafkaStreams.State.RUNNING) {
            return streams.state().toString();
        }
        int active = 0;
        int standby = 0;
        for (ThreadMetadata thread : streams.metadataForLocalThreads()) {
            active += thread.activeTasks().size();
            standby += thread.standbyTasks().size();
        }
        TreeSet<String> hosts = new TreeSet<>();
        streams.streamsMetadataForStore("counts").forEach(it -> hosts.add(it.host()));
        return active + " active, " + standby + " standby, store on " + hosts;
    }
}

import com.fasterxml.jackson.databind.ObjectMapper;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.regex.Pattern;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.api.TableEnvironment;
import org.apache.flink.types.Row;
import org.apache.flink.util.ExceptionUtils;

/**
 * Runs files of Flink SQL, one after another, each in a new session. Every job gets a mini cluster
 * on 127.0.0.1, and ends before the next statement starts. A statement ends with a semicolon at the
 * end of a line.
 *
 * <p>Arguments are files and settings (key=value). Each line of the output is a JSON object with
 * "script", and with "submitted" (a job's id), "finished" (after an INSERT), "kind" and "row" (a
 * SELECT's result), or "error".
 */
public class RunScripts {
    static final Pattern SET = Pattern.compile("SET\\s+'([^']*)'\\s*=\\s*'([^']*)'");
    static final ObjectMapper JSON = new ObjectMapper();

    public static void main(String[] arguments) throws Exception {
        var settings = new Configuration();
        for (var key : new String[] {"rest.address", "rest.bind-address", "jobmanager.rpc.address",
                "jobmanager.bind-host", "taskmanager.host", "taskmanager.bind-host"})
            settings.setString(key, "127.0.0.1");
        settings.setString("rest.bind-port", "0");
        settings.setString("parallelism.default", "1");
        settings.setString("restart-strategy.type", "none");
        var failed = false;
        for (var argument : arguments) {
            if (!argument.endsWith(".sql")) {
                var setting = argument.split("=", 2);
                settings.setString(setting[0], setting[1]);
                continue;
            }
            try {
                run(argument, settings.clone());
            } catch (Exception | AssertionError error) {
                print(Map.of("script", argument, "error", ExceptionUtils.stringifyException(error)));
                failed = true;
            }
        }
        System.exit(failed ? 1 : 0);
    }

    static void run(String script, Configuration settings) throws Exception {
        TableEnvironment session = null;
        var text = Files.readString(Path.of(script)).replaceAll("(?m)^\\s*--.*$", "");
        for (var part : text.split("(?m);\\s*$")) {
            var statement = part.strip();
            var set = SET.matcher(statement);
            if (set.matches()) {
                // A session's runtime mode is fixed, so a setting before the first statement must apply to it.
                (session == null ? settings : session.getConfig().getConfiguration()).setString(set.group(1), set.group(2));
                continue;
            }
            if (statement.isEmpty()) continue;
            if (session == null) session = TableEnvironment.create(settings);
            var result = session.executeSql(statement);
            if (result.getJobClient().isEmpty()) continue;
            print(Map.of("script", script, "submitted", result.getJobClient().get().getJobID().toString()));
            if (statement.matches("(?is)(INSERT|EXECUTE)\\b.*")) {
                result.await();
                print(Map.of("script", script, "finished", true));
                continue;
            }
            for (var rows = result.collect(); rows.hasNext(); ) {
                var row = rows.next();
                print(Map.of("script", script, "kind", row.getKind().shortString(), "row", plain(row)));
            }
        }
    }

    static Object plain(Object value) {
        var fields = new LinkedHashMap<String, Object>();
        if (value instanceof Row row) {
            for (var name : row.getFieldNames(true)) fields.put(name, plain(row.getField(name)));
            return fields;
        }
        if (value instanceof Map<?, ?> map) {
            map.forEach((key, entry) -> fields.put(String.valueOf(key), plain(entry)));
            return fields;
        }
        if (value instanceof Object[] array) return Arrays.stream(array).map(RunScripts::plain).toList();
        return value instanceof java.time.temporal.Temporal ? value.toString() : value;
    }

    static void print(Map<String, Object> line) throws Exception {
        System.out.println(JSON.writeValueAsString(line));
    }
}

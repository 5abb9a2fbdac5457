// Reads a reader's and a writer's schema from each line of standard input, and prints the line with
// what Apache Avro makes of them. tests/vectors/README.md describes the members.

import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.*;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.*;
import org.apache.avro.*;
import org.apache.avro.generic.*;
import org.apache.avro.io.*;

public class AvroOracle {
    static final Random RANDOM = new Random(1);

    public static void main(String[] arguments) throws IOException {
        ObjectMapper json = new ObjectMapper();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        PrintStream out = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        for (String line; (line = in.readLine()) != null; ) {
            ObjectNode result = (ObjectNode) json.readTree(line);
            Schema reader = parse(result.get("reader").asText());
            if (reader != null) {
                result.put("canonical", reader.toString());
                Schema writer = result.has("writer") ? parse(result.get("writer").asText()) : null;
                if (writer != null) {
                    compare(reader, writer, result);
                    transcode(reader, writer, result);
                }
            }
            out.println(result);
        }
        out.flush();
    }

    static Schema parse(String text) {
        try {
            return new Schema.Parser().parse(text);
        } catch (RuntimeException invalid) {
            return null;
        }
    }

    static void compare(Schema reader, Schema writer, ObjectNode result) {
        ArrayNode kinds = result.putArray("kinds");
        try {
            for (var it : SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult().getIncompatibilities()) {
                // Java compares a new enum field with the writer's record if the enum has a default.
                boolean isNewEnum = it.getReaderFragment().getType() == Schema.Type.ENUM && it.getWriterFragment().getType() == Schema.Type.RECORD;
                kinds.add(isNewEnum ? "OTHER" : it.getType().name());
            }
        } catch (AvroRuntimeException ambiguousAlias) {
            kinds.add("OTHER");
        }
    }

    static void transcode(Schema reader, Schema writer, ObjectNode result) throws IOException {
        Object value = generate(writer, 0);
        byte[] data = encode(writer, value);
        result.put("data", HexFormat.of().formatHex(data));
        result.put("json", toJson(writer, value));
        if (result.get("kinds").isEmpty()) {
            try {
                Object resolved = new GenericDatumReader<>(writer, reader).read(null, DecoderFactory.get().binaryDecoder(data, null));
                result.put("resolved", HexFormat.of().formatHex(encode(reader, resolved)));
            } catch (RuntimeException unreadable) {
                // Java's reader is stricter about the names in unions than its compatibility check.
            }
        }
    }

    static byte[] encode(Schema schema, Object value) throws IOException {
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        new GenericDatumWriter<>(schema).write(value, EncoderFactory.get().directBinaryEncoder(bytes, null));
        return bytes.toByteArray();
    }

    static String toJson(Schema schema, Object value) throws IOException {
        ByteArrayOutputStream text = new ByteArrayOutputStream();
        Encoder encoder = EncoderFactory.get().jsonEncoder(schema, text);
        new GenericDatumWriter<>(schema).write(value, encoder);
        encoder.flush();
        // The encoder writes nothing for a record without fields.
        return text.size() == 0 ? "{}" : text.toString(StandardCharsets.UTF_8);
    }

    static Object generate(Schema schema, int depth) {
        String logical = String.valueOf(schema.getProp("logicalType"));
        int count = depth > 5 ? 0 : RANDOM.nextInt(3);
        switch (schema.getType()) {
            case BOOLEAN: return RANDOM.nextBoolean();
            case INT: return RANDOM.nextInt() >> RANDOM.nextInt(32);
            case LONG: return RANDOM.nextLong() >> RANDOM.nextInt(64);
            case FLOAT: return RANDOM.nextFloat() * 100;
            case DOUBLE: return RANDOM.nextGaussian();
            case STRING: return logical.equals("uuid") ? new UUID(RANDOM.nextLong(), RANDOM.nextLong()).toString() : List.of("", "A", "text", "\u00e9").get(RANDOM.nextInt(4));
            case BYTES: return ByteBuffer.wrap(new byte[] {(byte) (1 + RANDOM.nextInt(127)), (byte) RANDOM.nextInt(128)});
            case FIXED: return new GenericData.Fixed(schema, Arrays.copyOf(new byte[] {0, (byte) RANDOM.nextInt(256)}, schema.getFixedSize()));
            case ENUM: return new GenericData.EnumSymbol(schema, schema.getEnumSymbols().get(RANDOM.nextInt(schema.getEnumSymbols().size())));
            case UNION: return generate(schema.getTypes().get(depth > 5 ? 0 : RANDOM.nextInt(schema.getTypes().size())), depth + 1);
            case ARRAY:
                List<Object> items = new ArrayList<>();
                while (items.size() < count) items.add(generate(schema.getElementType(), depth + 1));
                return items;
            case MAP:
                Map<String, Object> entries = new HashMap<>();
                while (entries.size() < count) entries.put(List.of("a", "map", "string").get(RANDOM.nextInt(3)), generate(schema.getValueType(), depth + 1));
                return entries;
            case RECORD:
                GenericRecord record = new GenericData.Record(schema);
                for (Schema.Field field : schema.getFields()) record.put(field.pos(), generate(field.schema(), depth + 1));
                return record;
            default: return null;
        }
    }
}

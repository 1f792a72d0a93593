package lockstep.client;

import com.google.gson.stream.JsonReader;
import com.google.gson.stream.JsonToken;
import com.google.gson.stream.JsonWriter;
import java.io.IOException;
import java.io.StringReader;
import java.io.StringWriter;
import java.io.UncheckedIOException;
import java.util.ArrayList;
import java.util.Base64;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;

/**
 * A protocol message in protobuf's JSON form. A missing field reads as its default value, because nodes
 * omit those. A field of the wrong type throws a runtime exception.
 */
final class Json {
    private static final Json EMPTY = new Json();

    /** The values are strings, longs, booleans, messages, and lists of these. */
    private final Map<String, Object> fields = new LinkedHashMap<>();

    private Json() {}

    static Json object() {
        return new Json();
    }

    static Json of(String name, Object value) {
        return new Json().put(name, value);
    }

    /** Parses a message, or an array of messages. */
    static List<Json> parse(String text) throws IOException {
        var reader = new JsonReader(new StringReader(text));
        Object root = read(reader);
        if (reader.peek() != JsonToken.END_DOCUMENT) {
            throw new IOException("unexpected text after the JSON value");
        }
        var messages = new ArrayList<Json>();
        for (Object element : root instanceof List<?> list ? list : List.of(root)) {
            if (!(element instanceof Json message)) {
                throw new IOException("expected a JSON object");
            }
            messages.add(message);
        }
        return messages;
    }

    /** Sets a field, and returns this message. A byte array is stored as base64. */
    Json put(String name, Object value) {
        fields.put(name, value instanceof byte[] bytes ? Base64.getEncoder().encodeToString(bytes) : Objects.requireNonNull(value, name));
        return this;
    }

    Json putAll(Json other) {
        fields.putAll(other.fields);
        return this;
    }

    /** Returns a shallow copy with one more field. */
    Json with(String name, Object value) {
        return new Json().putAll(this).put(name, value);
    }

    boolean has(String name) {
        return fields.containsKey(name);
    }

    /** Returns the name of the first field, which for a request is its method. */
    String firstName() {
        return fields.keySet().iterator().next();
    }

    /** Returns the first field that is a message, which for a frame is its body. */
    Json body() {
        for (Object value : fields.values()) {
            if (value instanceof Json message) {
                return message;
            }
        }
        return EMPTY;
    }

    /** The caller must not modify the result. */
    Json child(String name) {
        return (Json) fields.getOrDefault(name, EMPTY);
    }

    List<Json> children(String name) {
        return list(name, Json.class);
    }

    List<String> texts(String name) {
        return list(name, String.class);
    }

    String text(String name) {
        return (String) fields.getOrDefault(name, "");
    }

    /** Returns an enum value in lowercase and without its prefix, such as hold_expired for END_REASON_HOLD_EXPIRED. */
    String enumName(String name, String prefix) {
        String value = text(name);
        return (value.startsWith(prefix) ? value.substring(prefix.length()) : value).toLowerCase(Locale.ROOT);
    }

    byte[] bytes(String name) {
        return Base64.getDecoder().decode(text(name));
    }

    long number(String name) {
        Object value = fields.get(name);
        return value == null ? 0 : value instanceof Number number ? number.longValue() : Long.parseLong((String) value);
    }

    boolean isTrue(String name) {
        return (Boolean) fields.getOrDefault(name, false);
    }

    @Override
    public String toString() {
        var text = new StringWriter(256);
        try {
            write(new JsonWriter(text), this);
        } catch (IOException impossible) {
            throw new UncheckedIOException(impossible);
        }
        return text.toString();
    }

    private <T> List<T> list(String name, Class<T> type) {
        var elements = new ArrayList<T>();
        for (Object element : (List<?>) fields.getOrDefault(name, List.of())) {
            elements.add(type.cast(element));
        }
        return elements;
    }

    /** The reader limits the depth. Numbers stay text until they are used, like the 64-bit ones that nodes send as strings. */
    private static Object read(JsonReader reader) throws IOException {
        return switch (reader.peek()) {
            case BEGIN_OBJECT -> {
                var message = new Json();
                reader.beginObject();
                while (reader.hasNext()) {
                    message.fields.put(reader.nextName(), read(reader));
                }
                reader.endObject();
                yield message;
            }
            case BEGIN_ARRAY -> {
                var list = new ArrayList<Object>();
                reader.beginArray();
                while (reader.hasNext()) {
                    list.add(read(reader));
                }
                reader.endArray();
                yield list;
            }
            case BOOLEAN -> reader.nextBoolean();
            case STRING, NUMBER -> reader.nextString();
            default -> throw new IOException("unexpected " + reader.peek() + " in JSON");
        };
    }

    @SuppressWarnings("IfChainToSwitch") // a new JVM takes a long time to link a switch on types
    private static void write(JsonWriter writer, Object value) throws IOException {
        if (value instanceof String text) {
            writer.value(text);
        } else if (value instanceof Number number) {
            writer.value(number.longValue());
        } else if (value instanceof Boolean flag) {
            writer.value(flag.booleanValue());
        } else if (value instanceof Json message) {
            writer.beginObject();
            for (Map.Entry<String, Object> field : message.fields.entrySet()) {
                write(writer.name(field.getKey()), field.getValue());
            }
            writer.endObject();
        } else {
            writer.beginArray();
            for (Object element : (List<?>) value) {
                write(writer, element);
            }
            writer.endArray();
        }
    }
}

package campanile.spring;

import com.google.gson.FieldNamingPolicy;
import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonDeserializer;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import com.google.gson.JsonSerializer;
import com.google.gson.Strictness;
import java.time.Duration;
import java.time.Instant;
import java.util.Locale;
import java.util.TreeSet;

/** Converts between records and the JSON of the API, in which names and enums are in snake case. */
final class Json {
    private static final JsonSerializer<Enum<?>> ENUMS =
            (value, type, context) -> new JsonPrimitive(value.name().toLowerCase(Locale.ROOT));
    private static final JsonSerializer<Duration> DURATIONS =
            (value, type, context) -> new JsonPrimitive(value.toMillis() + "ms");
    private static final JsonDeserializer<Instant> INSTANTS =
            (json, type, context) -> Instant.parse(json.getAsString());

    private static final Gson GSON = new GsonBuilder()
            .setFieldNamingPolicy(FieldNamingPolicy.LOWER_CASE_WITH_UNDERSCORES)
            .setStrictness(Strictness.STRICT)
            .disableHtmlEscaping()
            .registerTypeHierarchyAdapter(Enum.class, ENUMS)
            .registerTypeAdapter(Duration.class, DURATIONS)
            .registerTypeAdapter(Instant.class, INSTANTS)
            .create();

    private Json() {}

    static String write(Object value) {
        return GSON.toJson(value);
    }

    /** Returns null for an empty text, and throws a runtime exception if the text does not fit the type. */
    static <T> T read(String text, Class<T> type) {
        return GSON.fromJson(text, type);
    }

    /** Returns the object for a record or a map, without its null values. */
    static JsonObject object(Object value) {
        return GSON.toJsonTree(value).getAsJsonObject();
    }

    /** Returns one object with the fields of all. Nested objects are merged, and otherwise the last value wins. */
    static JsonObject merge(JsonObject... layers) {
        var merged = new JsonObject();
        for (JsonObject layer : layers) {
            layer.asMap().forEach((name, value) -> merged.asMap().merge(name, value, Json::overlay));
        }
        return merged;
    }

    /** Returns a copy with the fields of each object in alphabetical order, so that equal values have the same text. */
    static JsonElement sorted(JsonElement value) {
        JsonElement copy = value.deepCopy();
        if (copy.isJsonArray()) {
            copy.getAsJsonArray().asList().replaceAll(Json::sorted);
        } else if (copy instanceof JsonObject object) {
            new TreeSet<>(object.keySet()).forEach(name -> object.add(name, sorted(object.remove(name))));
        }
        return copy;
    }

    private static JsonElement overlay(JsonElement below, JsonElement above) {
        return below instanceof JsonObject first && above instanceof JsonObject second ? merge(first, second) : above;
    }
}

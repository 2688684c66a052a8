package latchd;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import com.google.gson.JsonParser;
import com.google.gson.JsonPrimitive;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Function;

/** A message in protobuf's JSON form: an absent field has its default, and a 64-bit number is an unsigned text. */
record Json(JsonObject fields) {
    Json() {
        this(new JsonObject());
    }

    /** Returns null if the text is no JSON object. */
    static Json parse(String text) {
        try {
            return JsonParser.parseString(text) instanceof JsonObject object ? new Json(object) : null;
        } catch (JsonParseException malformed) {
            return null;
        }
    }

    /** Makes a text from outside safe for a message. */
    static String quote(String text) {
        return new JsonPrimitive(text).toString().replaceAll("[\\p{Cc}\\p{Cf}]", "?");
    }

    Json put(String name, Object value) {
        fields.add(name, element(value));
        return this;
    }

    private static JsonElement element(Object value) {
        if (value instanceof Json message) {
            return message.fields;
        } else if (value instanceof Boolean flag) {
            return new JsonPrimitive(flag);
        } else if (value instanceof Integer number) {
            return new JsonPrimitive(number);
        } else if (value instanceof List<?> list) {
            JsonArray array = new JsonArray();
            list.forEach(item -> array.add(element(item)));
            return array;
        }
        return new JsonPrimitive(value instanceof Long number ? Long.toUnsignedString(number) : (String) value);
    }

    boolean has(String name) {
        return fields.has(name);
    }

    String text(String name) {
        return fields.get(name) instanceof JsonPrimitive value ? value.getAsString() : "";
    }

    long number(String name) {
        return has(name) ? Long.parseUnsignedLong(text(name)) : 0;
    }

    boolean flag(String name) {
        return "true".equals(text(name));
    }

    Json child(String name) {
        return fields.get(name) instanceof JsonObject object ? new Json(object) : new Json();
    }

    List<Json> children(String name) {
        return list(name, item -> new Json(item.getAsJsonObject()));
    }

    List<String> texts(String name) {
        return list(name, JsonElement::getAsString);
    }

    private <T> List<T> list(String name, Function<JsonElement, T> read) {
        List<T> items = new ArrayList<>();
        if (fields.get(name) instanceof JsonArray array) {
            array.forEach(item -> items.add(read.apply(item)));
        }
        return items;
    }

    @Override
    public String toString() {
        return fields.toString();
    }
}

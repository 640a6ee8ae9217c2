import io.minio.*;
import java.io.InputStream;
import java.lang.reflect.*;
import java.security.MessageDigest;
import java.util.*;
import java.util.concurrent.Future;

/** Calls by name, so that one driver fits minio-java 8 and 9, whose classes differ. */
class Reflection {
  /** Calls the first overload that takes these arguments. The target of a static method is its class. */
  static Object invoke(Object target, String name, Object... args) throws Exception {
    for (Method method : (target instanceof Class<?> type ? type : target.getClass()).getMethods()) {
      if (!method.getName().equals(name) || method.getParameterCount() != args.length) continue;
      Object[] typed = args.clone();
      for (int i = 0; i < args.length; i++) typed[i] = convert(args[i], method.getParameterTypes()[i]);
      try {
        method.setAccessible(true);
        return method.invoke(target, typed);
      } catch (IllegalArgumentException otherOverload) {
        continue;
      }
    }
    throw new NoSuchMethodException(name);
  }

  /** Text may stand for a constant or a document. The SDK writes each document anew before it sends it. */
  static Object convert(Object value, Class<?> type) throws Exception {
    if (!(value instanceof String text)) return value;
    if (type.isEnum()) return type.getField(text).get(null);
    return type.getName().startsWith("io.minio.messages") ? Xml.unmarshal(type, "<Document>" + text + "</Document>") : text;
  }

  static Class<?> type(String name) throws Exception {
    return Class.forName("io.minio." + name);
  }

  static Object make(String name, Object... args) throws Exception {
    for (var constructor : type(name).getConstructors()) {
      if (constructor.getParameterCount() == args.length) return constructor.newInstance(args);
    }
    throw new NoSuchMethodException(name);
  }

  /** Fills a builder from names and values. An {@code Object[]} holds several arguments. */
  static Object build(Class<?> type, String path, Object... options) throws Exception {
    Object builder = invoke(type, "builder");
    String[] names = path.split("/", 2);
    if (!path.isEmpty()) invoke(builder, "bucket", names[0]);
    if (names.length == 2) invoke(builder, "object", names[1]);
    for (int i = 0; i < options.length; i += 2) {
      Object value = options[i + 1];
      invoke(builder, (String) options[i], value != null && value.getClass() == Object[].class ? (Object[]) value : new Object[] {value});
    }
    return invoke(builder, "build");
  }

  static Object await(Object value) throws Exception {
    return value instanceof Future<?> future ? future.get() : value;
  }

  /** Reads a result to its end, through all of its public getters. */
  static Object plain(Object value) throws Exception {
    if (value == null || value instanceof Number || value instanceof Boolean || value instanceof Map) return value;
    if (value instanceof Result<?> result) return plain(result.get());
    if (value instanceof okhttp3.Headers headers) return headers.toMultimap();
    if (value instanceof java.time.ZonedDateTime time) return time.toInstant().toString();
    if (value instanceof InputStream body) {
      return Map.of("md5", HexFormat.of().formatHex(MessageDigest.getInstance("MD5").digest(body.readAllBytes())));
    }
    if (value instanceof CloseableIterator<?> events) {
      try (events) {
        return events.hasNext() ? plain(events.next()) : null;
      }
    }
    if (value instanceof Iterable<?> items) {
      var list = new ArrayList<>();
      for (Object item : items) list.add(plain(item));
      return list;
    }
    if (value instanceof Enum || !value.getClass().getName().startsWith("io.minio")) return value.toString();
    var fields = new TreeMap<String, Object>();
    for (Method getter : value.getClass().getMethods()) {
      boolean isGetter = getter.getParameterCount() == 0 && getter.getReturnType() != void.class && !Modifier.isStatic(getter.getModifiers());
      if (!isGetter || Set.of("toString", "hashCode", "getClass").contains(getter.getName())) continue;
      try {
        fields.put(getter.getName(), plain(invoke(value, getter.getName())));
      } catch (InvocationTargetException failure) {
        fields.put(getter.getName(), failure.getCause().getClass().getName());
      }
    }
    return fields;
  }
}

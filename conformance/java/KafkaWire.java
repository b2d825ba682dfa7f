// Apache Kafka's own serializers, for `cargo xtask oracle`. It reads one request a line from standard input, and
// writes one answer a line.
//
//   encode NAME VERSION JSON   ->  hex of the body, without header and length
//   decode NAME VERSION HEX    ->  JSON, or "error ...", also if bytes are left over
//   list                       ->  NAME LOWEST HIGHEST, one line each, then an empty line
//
// NAME is Kafka's generated class, such as FetchRequestData or PartitionRecord. The JSON is that of Kafka's converters:
// names in camel case, bytes and ids in base64. A field of the type `records` can only be null.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.File;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.Map;
import java.util.TreeMap;
import java.util.jar.JarFile;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.protocol.MessageUtil;

public class KafkaWire {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final Map<String, Class<?>> CONVERTERS = new TreeMap<>();

    private static void findConverters() throws Exception {
        for (String path : System.getProperty("java.class.path").split(File.pathSeparator)) {
            if (!path.endsWith(".jar")) continue;
            try (JarFile jar = new JarFile(path)) {
                for (var entries = jar.entries(); entries.hasMoreElements(); ) {
                    String name = entries.nextElement().getName();
                    if (!name.startsWith("org/apache/kafka/") || !name.endsWith("JsonConverter.class") || name.contains("$")) continue;
                    Class<?> type = Class.forName(name.substring(0, name.length() - 6).replace('/', '.'));
                    CONVERTERS.put(type.getSimpleName().replaceFirst("JsonConverter$", ""), type);
                }
            }
        }
    }

    private static Class<?> converter(String name) {
        Class<?> type = CONVERTERS.get(name);
        if (type == null) throw new IllegalArgumentException("no message " + name);
        return type;
    }

    private static Message empty(Class<?> converter) throws Exception {
        String name = converter.getName().replaceFirst("JsonConverter$", "");
        return (Message) Class.forName(name).getDeclaredConstructor().newInstance();
    }

    private static String encode(String name, short version, String json) throws Exception {
        Method read = converter(name).getMethod("read", JsonNode.class, short.class);
        Message message = (Message) read.invoke(null, JSON.readTree(json), version);
        ByteBuffer bytes = MessageUtil.toByteBufferAccessor(message, version).buffer();
        byte[] out = new byte[bytes.remaining()];
        bytes.get(out);
        return HexFormat.of().formatHex(out);
    }

    private static String decode(String name, short version, String hex) throws Exception {
        Class<?> converter = converter(name);
        Message message = empty(converter);
        ByteBuffer bytes = ByteBuffer.wrap(HexFormat.of().parseHex(hex));
        message.read(new ByteBufferAccessor(bytes), version);
        if (bytes.hasRemaining()) return "error " + bytes.remaining() + " bytes left over";
        for (Method m : converter.getMethods())
            if (m.getName().equals("write") && m.getParameterCount() == 2)
                return m.invoke(null, message, version).toString();
        throw new IllegalStateException("no writer for " + name);
    }

    private static String answer(String line) {
        String[] part = line.split(" ", 4);
        try {
            return switch (part[0]) {
                case "encode" -> encode(part[1], Short.parseShort(part[2]), part[3]);
                case "decode" -> decode(part[1], Short.parseShort(part[2]), part.length > 3 ? part[3] : "");
                case "list" -> {
                    var out = new StringBuilder();
                    for (var e : CONVERTERS.entrySet()) {
                        Message m = empty(e.getValue());
                        out.append(e.getKey()).append(' ').append(m.lowestSupportedVersion()).append(' ')
                            .append(m.highestSupportedVersion()).append('\n');
                    }
                    yield out.toString();
                }
                default -> "error unknown request " + part[0];
            };
        } catch (InvocationTargetException e) {
            return ("error " + e.getCause()).replace('\n', ' ');
        } catch (Throwable e) {
            return ("error " + e).replace('\n', ' ');
        }
    }

    public static void main(String[] args) throws Exception {
        findConverters();
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var out = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        for (String line; (line = in.readLine()) != null; ) {
            out.println(answer(line));
            if (!in.ready()) out.flush();
        }
        out.flush();
    }
}

import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.logging.Level;
import java.util.logging.Logger;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs many calls of Kafka's tools in one JVM, for suite.py. Needs Java 25.
 *
 * <p>A line of input holds class, standard input and arguments. A line of output holds exit code, standard output and
 * standard error. Commas separate the fields, and texts are in base64.
 */
public class Originals {
    private static final BlockingQueue<Integer> EXITS = new LinkedBlockingQueue<>();
    // Runtime.exit reports its status here before it does anything else.
    private static final Logger RUNTIME = Logger.getLogger("java.lang.Runtime");

    public static void main(String[] unused) throws Exception {
        var calls = new BufferedReader(new InputStreamReader(System.in));
        var answers = System.out;
        var out = new ByteArrayOutputStream();
        var err = new ByteArrayOutputStream();
        System.setOut(new PrintStream(out, true, StandardCharsets.UTF_8));
        System.setErr(new PrintStream(err, true, StandardCharsets.UTF_8));
        List<Runnable> hooks = new CopyOnWriteArrayList<>();
        Exit.setShutdownHookAdder((name, hook) -> hooks.add(hook));
        RUNTIME.setLevel(Level.FINE);
        // The calling thread stops for good. An exception would run the tool's catch blocks, which a real exit does not.
        RUNTIME.setFilter(record -> {
            EXITS.add(Integer.valueOf(record.getMessage().replaceFirst(".*status: ", "")));
            while (true) LockSupport.park();
        });
        for (String line; (line = calls.readLine()) != null; ) {
            var fields = Arrays.stream(line.split(",", -1))
                .map(field -> new String(Base64.getDecoder().decode(field), StandardCharsets.UTF_8))
                .toArray(String[]::new);
            System.setIn(new ByteArrayInputStream(fields[1].getBytes(StandardCharsets.UTF_8)));
            new Thread(() -> call(fields[0], Arrays.copyOfRange(fields, 2, fields.length))).start();
            Integer code = EXITS.poll(90, TimeUnit.SECONDS);
            hooks.forEach(Runnable::run);
            hooks.clear();
            var base64 = Base64.getEncoder();
            answers.println(code + "," + base64.encodeToString(out.toByteArray()) + "," + base64.encodeToString(err.toByteArray()));
            out.reset();
            err.reset();
        }
    }

    private static void call(String name, String[] arguments) {
        try {
            var tool = Class.forName(name);
            if (name.endsWith(".ConsoleConsumer") || name.endsWith(".ConsoleShareConsumer")) {
                var count = tool.getDeclaredField("messageCount");
                count.setAccessible(true);
                count.set(null, 0);
            }
            tool.getMethod("main", String[].class).invoke(null, (Object) arguments);
            EXITS.add(0);
        } catch (ReflectiveOperationException error) {
            System.err.println(error.getCause() == null ? error : error.getCause());
            EXITS.add(1);
        }
    }
}

import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Base64;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.Encoder;
import org.apache.avro.io.EncoderFactory;
import org.apache.avro.util.RandomData;

/** Reads lines of "reader TAB writer". Prints Apache Avro's verdict, its text of the writer, and a value in both encodings. */
public class AvroVerdicts {
    public static void main(String[] arguments) throws Exception {
        var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        long seed = 0;
        for (String line; (line = lines.readLine()) != null; ) {
            System.out.println(answer(line.split("\t"), seed++));
        }
    }

    static String answer(String[] pair, long seed) throws Exception {
        Schema reader;
        Schema writer;
        try {
            // Confluent's registry does not check defaults.
            reader = new Schema.Parser().setValidateDefaults(false).parse(pair[0]);
            writer = new Schema.Parser().setValidateDefaults(false).parse(pair[1]);
        } catch (RuntimeException error) {
            return "INVALID\t\t\t";
        }
        String verdict;
        try {
            verdict = SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType().name();
        } catch (RuntimeException error) {
            verdict = "INCOMPATIBLE";
        }
        return verdict + "\t" + writer + "\t" + value(writer, seed);
    }

    static String value(Schema schema, long seed) throws Exception {
        // A random value of a recursive schema need not end, and Confluent frames "bytes" in its own way.
        if (schema.toString().contains("\"next\"") || schema.getType() == Schema.Type.BYTES) {
            return "\t";
        }
        var binary = new ByteArrayOutputStream();
        var json = new ByteArrayOutputStream();
        var factory = EncoderFactory.get();
        try {
            Object value = new RandomData(schema, 1, seed).iterator().next();
            for (Encoder encoder : new Encoder[] {factory.binaryEncoder(binary, null), factory.jsonEncoder(schema, json)}) {
                new GenericDatumWriter<Object>(schema).write(value, encoder);
                encoder.flush();
            }
        } catch (AvroRuntimeException | ClassCastException | StackOverflowError error) {
            return "\t";
        }
        var base64 = Base64.getEncoder();
        return base64.encodeToString(binary.toByteArray()) + "\t" + base64.encodeToString(json.toByteArray());
    }
}

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.math.BigDecimal;
import java.nio.ByteBuffer;
import java.time.*;
import java.util.*;
import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.BaseTable;
import org.apache.iceberg.StaticTableOperations;
import org.apache.iceberg.Table;
import org.apache.iceberg.aws.s3.S3FileIO;
import org.apache.iceberg.data.IcebergGenerics;
import org.apache.iceberg.data.Record;
import org.apache.iceberg.hadoop.HadoopTables;
import org.apache.iceberg.util.ByteBuffers;
import org.apache.iceberg.util.DateTimeUtil;

/** Reads tables with Iceberg's own library, and prints one line of JSON for each, in the form of `canonical` in run.py. */
public class ReadTables {
    public static void main(String[] urls) throws IOException {
        for (String url : urls) {
            List<Object> rows = new ArrayList<>();
            try (var records = IcebergGenerics.read(load(url)).build()) {
                records.forEach(record -> rows.add(canonical(record)));
            }
            System.out.write(new ObjectMapper().writeValueAsBytes(rows));
            System.out.println();
        }
    }

    static Table load(String url) throws IOException {
        if (!url.startsWith("s3:")) return new HadoopTables(new Configuration()).load(url);
        S3FileIO files = new S3FileIO();
        files.initialize(Map.of(
            "s3.endpoint", System.getenv("AWS_ENDPOINT_URL"),
            "s3.access-key-id", System.getenv("AWS_ACCESS_KEY_ID"),
            "s3.secret-access-key", System.getenv("AWS_SECRET_ACCESS_KEY"),
            "s3.path-style-access", "true",
            "client.region", "us-east-1"));
        try (var hint = files.newInputFile(url + "/metadata/version-hint.text").newStream()) {
            return new BaseTable(new StaticTableOperations(url + "/metadata/v" + new String(hint.readAllBytes()) + ".metadata.json", files), url);
        }
    }

    static Object canonical(Object value) {
        Map<String, Object> members = new TreeMap<>();
        if (value instanceof Record record) {
            record.struct().fields().forEach(field -> members.put(field.name(), canonical(record.getField(field.name()))));
            return members;
        }
        if (value instanceof Map<?, ?> map) {
            map.forEach((key, member) -> members.put(key.toString(), canonical(member)));
            return members;
        }
        if (value instanceof List<?> list) return list.stream().map(ReadTables::canonical).toList();
        if (value instanceof ByteBuffer bytes) return HexFormat.of().formatHex(ByteBuffers.toByteArray(bytes));
        if (value instanceof BigDecimal decimal) return decimal.toPlainString();
        if (value instanceof Float || value instanceof Double) return HexFormat.of().toHexDigits(Double.doubleToLongBits(((Number) value).doubleValue()));
        if (value instanceof OffsetDateTime time) return "utc " + DateTimeUtil.microsFromTimestamptz(time);
        if (value instanceof LocalDateTime time) return "local " + DateTimeUtil.microsFromTimestamp(time);
        return value instanceof LocalDate ? value.toString() : value;
    }
}

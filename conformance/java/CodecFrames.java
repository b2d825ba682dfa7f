// Writes the test vectors of pure/ottla-protocol/src/records/compression/java.tsv: common and unusual frames of every
// codec, and whether Kafka's consumer can read them. Needs Kafka's clients on the class path:
// java -cp ... CodecFrames.java > java.tsv
import java.io.ByteArrayOutputStream;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.Arrays;
import java.util.zip.GZIPOutputStream;

import com.github.luben.zstd.ZstdOutputStream;
import net.jpountz.lz4.LZ4Factory;
import net.jpountz.xxhash.XXHashFactory;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.record.internal.*;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.utils.internals.BufferSupplier;
import org.apache.kafka.common.utils.internals.CloseableIterator;
import org.xerial.snappy.Snappy;
import org.xerial.snappy.SnappyOutputStream;

public class CodecFrames {
    static final int HEADER = 61;
    static final int COUNT = 3;

    interface Packer { OutputStream over(OutputStream out) throws Exception; }

    public static void main(String[] args) throws Exception {
        byte[] few = records(10), many = records(40_000);
        gzip(few);
        snappy(few, many);
        lz4(few, many);
        lz4Blocks(few);
        zstd(few, many);
    }

    /** The records of a batch, not compressed. Each value has the given size. */
    static byte[] records(int length) {
        SimpleRecord[] records = new SimpleRecord[COUNT];
        for (int i = 0; i < COUNT; i++) {
            byte[] value = new byte[length];
            Arrays.fill(value, (byte) ('a' + i));
            records[i] = new SimpleRecord(1_700_000_000_000L, ("k" + i).getBytes(), value);
        }
        ByteBuffer batch = MemoryRecords.withRecords(Compression.NONE, records).buffer();
        byte[] bytes = new byte[batch.remaining()];
        batch.get(bytes);
        return Arrays.copyOfRange(bytes, HEADER, bytes.length);
    }

    static void gzip(byte[] few) throws Exception {
        Packer packer = out -> new GZIPOutputStream(out);
        byte[] one = pack(packer, few);
        int cut = few.length / 2;
        byte[] head = pack(packer, Arrays.copyOf(few, cut));
        byte[] rest = pack(packer, Arrays.copyOfRange(few, cut, few.length));
        byte[] named = join(Arrays.copyOf(one, 3), new byte[] {8}, Arrays.copyOfRange(one, 4, 10),
            "name\0".getBytes(), Arrays.copyOfRange(one, 10, one.length));
        judge(CompressionType.GZIP, "one member", one);
        judge(CompressionType.GZIP, "two members", join(head, rest));
        judge(CompressionType.GZIP, "an empty member behind", join(one, pack(packer, new byte[0])));
        judge(CompressionType.GZIP, "a file name", named);
        judge(CompressionType.GZIP, "zeros behind", join(one, new byte[12]));
        judge(CompressionType.GZIP, "four zeros behind", join(one, new byte[4]));
        judge(CompressionType.GZIP, "a broken member behind", join(one, new byte[] {0x1f, (byte) 0x8b, 8, 0, 0, 0, 0, 0, 0, 3, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7}));
        judge(CompressionType.GZIP, "no trailer", Arrays.copyOf(one, one.length - 8));
        judge(CompressionType.GZIP, "a wrong checksum", flip(one, one.length - 8));
        judge(CompressionType.GZIP, "a wrong length", flip(one, one.length - 2));
        judge(CompressionType.GZIP, "nothing", new byte[0]);
    }

    static void snappy(byte[] few, byte[] many) throws Exception {
        byte[] xerial = pack(out -> new SnappyOutputStream(out), few);
        int cut = few.length / 2;
        byte[] a = Snappy.compress(Arrays.copyOf(few, cut)), b = Snappy.compress(Arrays.copyOfRange(few, cut, few.length));
        judge(CompressionType.SNAPPY, "xerial", xerial);
        judge(CompressionType.SNAPPY, "xerial of several blocks", pack(out -> new SnappyOutputStream(out), many));
        judge(CompressionType.SNAPPY, "xerial twice", join(pack(out -> new SnappyOutputStream(out), Arrays.copyOf(few, cut)),
            pack(out -> new SnappyOutputStream(out), Arrays.copyOfRange(few, cut, few.length))));
        judge(CompressionType.SNAPPY, "raw", Snappy.compress(few));
        judge(CompressionType.SNAPPY, "raw, large", Snappy.compress(many));
        judge(CompressionType.SNAPPY, "raw twice", join(a, b));
        byte[] version = xerial.clone();
        version[11] = 2; version[15] = 2;
        judge(CompressionType.SNAPPY, "xerial of a later version", version);
        byte[] none = xerial.clone();
        none[11] = 0; none[15] = 0;
        judge(CompressionType.SNAPPY, "xerial of version 0", none);
        judge(CompressionType.SNAPPY, "xerial, header only", Arrays.copyOf(xerial, 16));
        judge(CompressionType.SNAPPY, "xerial, a block cut", Arrays.copyOf(xerial, xerial.length - 3));
        judge(CompressionType.SNAPPY, "xerial, an empty block behind", join(xerial, new byte[] {0, 0, 0, 1, 0}));
        judge(CompressionType.SNAPPY, "xerial, a block of no bytes behind", join(xerial, new byte[4]));
        judge(CompressionType.SNAPPY, "xerial, two bytes behind", join(xerial, new byte[2]));
        byte[] stream = join(new byte[] {(byte) 0xff, 6, 0, 0}, "sNaPpY".getBytes(), new byte[] {0});
        judge(CompressionType.SNAPPY, "the framing format", join(stream, Snappy.compress(few)));
        judge(CompressionType.SNAPPY, "nothing", new byte[0]);
    }

    static void lz4(byte[] few, byte[] many) throws Exception {
        int independent = 0x20, linked = 0, blockSum = 0x10, size = 0x08, sum = 0x04, reserved = 0x02, dictionary = 0x01, version = 0x40;
        judge(CompressionType.LZ4, "independent blocks", frame(version | independent, 0x40, few, 65536));
        judge(CompressionType.LZ4, "several blocks", frame(version | independent, 0x40, many, 65536));
        judge(CompressionType.LZ4, "blocks of 256 KiB", frame(version | independent, 0x50, many, 1 << 18));
        judge(CompressionType.LZ4, "blocks of 1 MiB", frame(version | independent, 0x60, many, 1 << 20));
        judge(CompressionType.LZ4, "blocks of 4 MiB", frame(version | independent, 0x70, many, 1 << 22));
        judge(CompressionType.LZ4, "blocks of an unknown size", frame(version | independent, 0x30, few, 65536));
        judge(CompressionType.LZ4, "a reserved bit beside the block size", frame(version | independent, 0x41, few, 65536));
        judge(CompressionType.LZ4, "the high bit beside the block size", frame(version | independent, 0xc0, few, 65536));
        judge(CompressionType.LZ4, "a block larger than announced", frame(version | independent, 0x40, many, 1 << 18));
        judge(CompressionType.LZ4, "linked blocks", frame(version | linked, 0x40, few, 65536));
        judge(CompressionType.LZ4, "several linked blocks", frame(version | linked, 0x40, many, 65536));
        judge(CompressionType.LZ4, "block checksums", frame(version | independent | blockSum, 0x40, many, 65536));
        byte[] wrong = frame(version | independent | blockSum, 0x40, few, 65536);
        judge(CompressionType.LZ4, "a wrong block checksum", flip(wrong, wrong.length - 6));
        judge(CompressionType.LZ4, "the content's size", frame(version | independent | size, 0x40, few, 65536));
        byte[] missized = frame(version | independent | size, 0x40, few, 65536, few.length + 1L);
        judge(CompressionType.LZ4, "a wrong content's size", missized);
        judge(CompressionType.LZ4, "the content's checksum", frame(version | independent | sum, 0x40, few, 65536));
        byte[] mischecked = frame(version | independent | sum, 0x40, few, 65536);
        judge(CompressionType.LZ4, "a wrong content's checksum", flip(mischecked, mischecked.length - 1));
        judge(CompressionType.LZ4, "no room for the content's checksum", Arrays.copyOf(mischecked, mischecked.length - 4));
        judge(CompressionType.LZ4, "all flags", frame(version | independent | blockSum | size | sum, 0x40, few, 65536));
        judge(CompressionType.LZ4, "a reserved flag", frame(version | independent | reserved, 0x40, few, 65536));
        judge(CompressionType.LZ4, "a dictionary", frame(version | independent | dictionary, 0x40, few, 65536));
        judge(CompressionType.LZ4, "another version", frame(0x80 | independent, 0x40, few, 65536));
        byte[] plain = frame(version | independent, 0x40, few, 65536);
        judge(CompressionType.LZ4, "a wrong header checksum", flip(plain, 6));
        judge(CompressionType.LZ4, "no end mark", Arrays.copyOf(plain, plain.length - 4));
        judge(CompressionType.LZ4, "bytes behind the end mark", join(plain, new byte[] {1, 2, 3}));
        judge(CompressionType.LZ4, "an empty frame behind", join(plain, frame(version | independent, 0x40, new byte[0], 65536)));
        int cut = few.length / 2;
        judge(CompressionType.LZ4, "two frames", join(frame(version | independent, 0x40, Arrays.copyOf(few, cut), 65536),
            frame(version | independent, 0x40, Arrays.copyOfRange(few, cut, few.length), 65536)));
        judge(CompressionType.LZ4, "a skippable frame in front", join(new byte[] {0x50, 0x2a, 0x4d, 0x18, 1, 0, 0, 0, 9}, plain));
        judge(CompressionType.LZ4, "stored blocks", stored(few));
        judge(CompressionType.LZ4, "the legacy frame", legacy(few));
        judge(CompressionType.LZ4, "nothing", new byte[0]);
    }

    /** Blocks that no usual encoder writes. The last value of the records is a run of one letter, and one byte follows it. */
    static void lz4Blocks(byte[] few) {
        byte[] end = new byte[4], empty = block(new byte[0], true), none = block(new byte[] {0}, false);
        byte[] some = records(100);
        int run = some.length - 100;
        for (int last : new int[] {1, 2, 3, 4, 5, 12}) {
            byte[] tail = sequence(Arrays.copyOfRange(some, some.length - last, some.length), 0, 0);
            judgeBlocks("a long match, and last literals: " + last,
                block(join(sequence(Arrays.copyOf(some, run), 1, 100 - last), tail), false), end);
            judgeBlocks("a short match, and last literals: " + last,
                block(join(sequence(Arrays.copyOf(some, some.length - last - 4), 1, 4), tail), false), end);
        }
        byte[] lastByte = block(new byte[] {0}, true), matched = sequence(Arrays.copyOf(some, run), 1, 99);
        judgeBlocks("a block that ends with a match", block(matched, false), lastByte, end);
        judgeBlocks("a block that ends with no literals", block(join(matched, new byte[] {0}), false), lastByte, end);
        byte[] twelve = sequence(Arrays.copyOfRange(some, some.length - 12, some.length), 0, 0);
        for (int offset : new int[] {0, run, run + 1}) {
            String name = offset == 0 ? "offset 0" : offset == run ? "the block's first byte" : "the byte before the block";
            judgeBlocks("a match at " + name, block(join(sequence(Arrays.copyOf(some, run), offset, 88), twelve), false), end);
        }
        judgeBlocks("an independent block that refers to the one before it", block(Arrays.copyOf(some, run), true),
            block(join(sequence(new byte[0], 1, 88), twelve), false), end);
        judgeBlocks("a block whose literals are cut", block(Arrays.copyOf(sequence(few, 0, 0), few.length), false), end);
        judgeBlocks("a block with a byte after its literals", block(join(sequence(few, 0, 0), new byte[1]), false), end);

        // The first block is filled from the first of three values, each of which is larger than a block.
        byte[] large = records(66_000);
        for (int[] shape : new int[][] {{65536, 1}, {65536, 3}, {65536, 4}, {65536, 5}, {65535, 4}, {65535, 5}, {65537, 12}}) {
            int size = shape[0], last = shape[1];
            byte[] first = join(sequence(Arrays.copyOf(large, 20), 1, size - 20 - last), sequence(Arrays.copyOfRange(large, 20, 20 + last), 0, 0));
            judgeBlocks("a block of " + size + " bytes, and last literals: " + last, block(first, false), blocksFrom(large, size));
        }
        for (int distance : new int[] {11, 12}) {
            byte[] first = join(sequence(Arrays.copyOf(large, 20), 1, 65536 - 21 - distance), sequence(new byte[] {'a'}, 1, distance - 5),
                sequence(Arrays.copyOfRange(large, 20, 25), 0, 0));
            judgeBlocks("a full block whose last match begins " + distance + " bytes before its end", block(first, false), blocksFrom(large, 65536));
        }

        int cut = few.length / 2;
        byte[] head = block(Arrays.copyOf(few, cut), true), rest = block(Arrays.copyOfRange(few, cut, few.length), true);
        for (byte[] blank : new byte[][] {empty, none}) {
            String name = blank == empty ? "an empty stored block" : "an empty compressed block";
            judgeBlocks(name + " at the beginning", blank, head, rest, end);
            judgeBlocks(name + " within a record", head, blank, rest, end);
            judgeBlocks(name + " between two records", block(Arrays.copyOf(few, 19), true), blank, block(Arrays.copyOfRange(few, 19, few.length), true), end);
            judgeBlocks(name + " before the end mark", head, rest, blank, end);
            judgeBlocks(name + " in place of the end mark", head, rest, blank);
            judgeBlocks(name + " before a surplus byte", head, rest, blank, lastByte, end);
        }
        judgeBlocks("a surplus byte", head, rest, lastByte, end);
        judgeBlocks("a damaged block after the records", head, rest, block(new byte[] {0x10}, false), end);
    }

    /** Judges a frame of independent blocks of 64 KiB. The parts follow its header. */
    static void judgeBlocks(String name, byte[]... parts) {
        judge(CompressionType.LZ4, name, join(Arrays.copyOf(frame(0x60, 0x40, new byte[0], 65536), 7), join(parts)));
    }

    /** Usual blocks with the content from a position on, and the end mark. */
    static byte[] blocksFrom(byte[] content, int position) {
        byte[] frame = frame(0x60, 0x40, Arrays.copyOfRange(content, position, content.length), 65536);
        return Arrays.copyOfRange(frame, 7, frame.length);
    }

    static byte[] block(byte[] bytes, boolean isStored) {
        return ByteBuffer.allocate(4 + bytes.length).order(ByteOrder.LITTLE_ENDIAN).putInt(bytes.length | (isStored ? 0x80000000 : 0)).put(bytes).array();
    }

    /** Literals, and then a match unless its length is 0. */
    static byte[] sequence(byte[] literals, int offset, int length) {
        int match = Math.max(length - 4, 0);
        byte[] head = join(new byte[] {(byte) (Math.min(literals.length, 15) << 4 | Math.min(match, 15))}, lengthBytes(literals.length), literals);
        return length == 0 ? head : join(head, new byte[] {(byte) offset, (byte) (offset >> 8)}, lengthBytes(match));
    }

    /** The bytes that continue a length for which the four bits of the token do not suffice. */
    static byte[] lengthBytes(int length) {
        if (length < 15) return new byte[0];
        byte[] bytes = new byte[(length - 15) / 255 + 1];
        Arrays.fill(bytes, (byte) 255);
        bytes[bytes.length - 1] = (byte) ((length - 15) % 255);
        return bytes;
    }

    static void zstd(byte[] few, byte[] many) throws Exception {
        Packer packer = out -> new ZstdOutputStream(out);
        byte[] one = pack(packer, few);
        int cut = few.length / 2;
        judge(CompressionType.ZSTD, "one frame", one);
        judge(CompressionType.ZSTD, "large", pack(packer, many));
        judge(CompressionType.ZSTD, "the content's size", com.github.luben.zstd.Zstd.compress(few));
        judge(CompressionType.ZSTD, "the content's checksum", pack(out -> new ZstdOutputStream(out).setChecksum(true), few));
        byte[] summed = pack(out -> new ZstdOutputStream(out).setChecksum(true), few);
        judge(CompressionType.ZSTD, "a wrong checksum", flip(summed, summed.length - 1));
        judge(CompressionType.ZSTD, "two frames", join(pack(packer, Arrays.copyOf(few, cut)), pack(packer, Arrays.copyOfRange(few, cut, few.length))));
        judge(CompressionType.ZSTD, "a skippable frame in front", join(new byte[] {0x50, 0x2a, 0x4d, 0x18, 1, 0, 0, 0, 9}, one));
        judge(CompressionType.ZSTD, "a skippable frame behind", join(one, new byte[] {0x50, 0x2a, 0x4d, 0x18, 1, 0, 0, 0, 9}));
        judge(CompressionType.ZSTD, "bytes behind", join(one, new byte[] {1, 2, 3}));
        judge(CompressionType.ZSTD, "bytes of no frame behind", join(one, new byte[] {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12}));
        judge(CompressionType.ZSTD, "cut", Arrays.copyOf(one, one.length - 2));
        for (int log = 26; log <= 31; log++) {
            int window = log;
            byte[] wide = pack(out -> new ZstdOutputStream(out).setLong(window), few);
            // The window descriptor follows the frame header's descriptor. Its upper five bits are the exponent above
            // 10.
            if ((wide[4] & 0x20) == 0) wide[5] = (byte) ((log - 10) << 3);
            judge(CompressionType.ZSTD, "a window of 2^" + log, wide);
        }
        byte[] wide = pack(packer, few);
        if ((wide[4] & 0x20) == 0) wide[5] = (byte) ((17 << 3) | 1);
        judge(CompressionType.ZSTD, "a window just above 2^27", wide);
        judge(CompressionType.ZSTD, "nothing", new byte[0]);
    }

    /** Reads a frame with Kafka's classes, as its consumer does, and prints the verdict and the frame. */
    static void judge(CompressionType codec, String name, byte[] packed) {
        byte[] batch = new byte[HEADER + packed.length];
        ByteBuffer buffer = ByteBuffer.wrap(batch);
        DefaultRecordBatch.writeHeader(buffer, 0, COUNT - 1, batch.length, (byte) 2, codec, TimestampType.CREATE_TIME,
            1_700_000_000_000L, 1_700_000_000_000L, -1, (short) -1, -1, false, false, false, 0, COUNT);
        System.arraycopy(packed, 0, batch, HEADER, packed.length);
        String verdict;
        try {
            int read = 0;
            for (RecordBatch one : MemoryRecords.readableRecords(ByteBuffer.wrap(batch)).batches()) {
                try (CloseableIterator<Record> records = one.streamingIterator(BufferSupplier.create())) {
                    while (records.hasNext()) {
                        records.next();
                        read++;
                    }
                }
            }
            verdict = read == COUNT ? "reads" : "reads " + read;
        } catch (Throwable error) {
            verdict = "refuses";
            Throwable cause = error;
            while (cause.getCause() != null) cause = cause.getCause();
            System.err.println(codec.name + ", " + name + ": " + error.getClass().getSimpleName() + ": " + error.getMessage() + " / " + cause.getMessage());
        }
        StringBuilder hex = new StringBuilder();
        for (byte b : packed) hex.append(String.format("%02x", b));
        System.out.println(codec.name + "\t" + name + "\t" + verdict + "\t" + hex);
    }

    static byte[] frame(int flags, int descriptor, byte[] content, int block) {
        return frame(flags, descriptor, content, block, content.length);
    }

    static byte[] frame(int flags, int descriptor, byte[] content, int block, long told) {
        ByteBuffer out = ByteBuffer.allocate(content.length * 2 + 100).order(ByteOrder.LITTLE_ENDIAN);
        out.putInt(0x184D2204).put((byte) flags).put((byte) descriptor);
        if ((flags & 0x08) != 0) out.putLong(told);
        if ((flags & 0x01) != 0) out.putInt(7);
        out.put((byte) (hash(out.array(), 4, out.position() - 4) >> 8));
        for (int at = 0; at < content.length; at += block) {
            byte[] packed = LZ4Factory.safeInstance().fastCompressor().compress(content, at, Math.min(block, content.length - at));
            out.putInt(packed.length).put(packed);
            if ((flags & 0x10) != 0) out.putInt(hash(packed, 0, packed.length));
        }
        out.putInt(0);
        if ((flags & 0x04) != 0) out.putInt(hash(content, 0, content.length));
        return Arrays.copyOf(out.array(), out.position());
    }

    static byte[] stored(byte[] content) {
        ByteBuffer out = ByteBuffer.allocate(content.length + 100).order(ByteOrder.LITTLE_ENDIAN);
        out.putInt(0x184D2204).put((byte) 0x60).put((byte) 0x40).put((byte) (hash(out.array(), 4, 2) >> 8));
        out.putInt(content.length | 0x80000000).put(content).putInt(0);
        return Arrays.copyOf(out.array(), out.position());
    }

    static byte[] legacy(byte[] content) {
        byte[] packed = LZ4Factory.safeInstance().fastCompressor().compress(content);
        ByteBuffer out = ByteBuffer.allocate(packed.length + 8).order(ByteOrder.LITTLE_ENDIAN);
        return out.putInt(0x184C2102).putInt(packed.length).put(packed).array();
    }

    static int hash(byte[] bytes, int at, int length) {
        return XXHashFactory.safeInstance().hash32().hash(bytes, at, length, 0);
    }

    static byte[] pack(Packer packer, byte[] content) throws Exception {
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        try (OutputStream packed = packer.over(out)) {
            packed.write(content);
        }
        return out.toByteArray();
    }

    static byte[] flip(byte[] bytes, int at) {
        byte[] copy = bytes.clone();
        copy[at] ^= 0x55;
        return copy;
    }

    static byte[] join(byte[]... parts) {
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        for (byte[] part : parts) out.writeBytes(part);
        return out.toByteArray();
    }
}

"""The rows of the tables, and the goals. Each row shows the median figures of its cell.

In the checks, k is Apache Kafka, w is Ottla with flush=wal (durable) and n is Ottla with flush=none; `None` was not measured.
"""


class Row:
    """A row of a table: a figure of a cell, the goal in words, and the check."""

    def __init__(self, measure, cell, key, goal="", met=lambda k, w, n: None, form="{:.2f}"):
        self.measure, self.cell, self.key, self.goal, self.met, self.form = measure, cell, key, goal, met, form


def most(durable, none=None):
    """Goal: at most these figures."""
    def met(k, w, n):
        if w is None:
            return None
        if w > durable or none is None:
            return w <= durable
        return None if n is None else n <= none
    return met


def ahead(least=0.0, share=1.0):
    """Goal: at least `least`, and at least this share of Kafka's figure."""
    return lambda k, w, n: None if None in (k, w) else w >= max(least, k * share)


def of_kafka(share):
    """Goal: at most this share of Kafka's figure."""
    return lambda k, w, n: None if None in (k, w) else w <= k * share


GOALS = [
    Row("disk of 125 MB/s, 1 partition, 1 KiB records: MB/s", "capped_1", "mb_per_s", ">= 110, and 0.95 of Kafka", ahead(110, 0.95), "{:.0f}"),
    Row("disk of 125 MB/s, 4 partitions, 1 KiB records: MB/s", "capped_4", "mb_per_s", ">= 110, and 0.95 of Kafka", ahead(110, 0.95), "{:.0f}"),
    Row("three nodes with such disks, three replicas: MB/s", "capped_replicated", "mb_per_s", "ahead of Kafka", ahead(), "{:.0f}"),
    Row("disk bytes a byte of records, 64 KiB batches", "disk_64k", "disk_bytes_per_byte", "<= 1.1", most(1.1)),
    Row("disk bytes a byte of records, 1 KiB batches in 100 partitions", "disk_100x1k", "disk_bytes_per_byte", "<= 2.1", most(2.1)),
    Row("produce 1 KiB, librdkafka: CPU-s/GB", "librdkafka_1k", "cpu_s_per_gb", "<= 0.7", most(0.7)),
    Row("produce 64 KiB batches, lean client: CPU-s/GB", "lean_64k", "cpu_s_per_gb", "<= 0.9", most(0.9)),
    Row("produce 1 KiB to each of 100 partitions a request: CPU-s/GB", "lean_100x1k", "cpu_s_per_gb", "<= 1.6", most(1.6)),
    Row("produce one small record a request: CPU-us a request", "lean_one", "us_per_request", "<= 8 durable, 4 with none", most(8, 4), "{:.1f}"),
    Row("a backlog of 2 GB, librdkafka, 1 KiB records: produce, MB/s", "backlog", "produce_mb_per_s", "not below Kafka", ahead(), "{:.0f}"),
    Row("the same: CPU-s/GB", "backlog", "produce_cpu_s_per_gb"),
    Row("its first read: MB/s", "backlog", "read_mb_per_s", "not below Kafka", ahead(), "{:.0f}"),
    Row("the same: CPU-s/GB", "backlog", "read_cpu_s_per_gb"),
    Row("both together: MB/s", "backlog", "mb_per_s", form="{:.0f}"),
    Row("the same: CPU-s/GB", "backlog", "cpu_s_per_gb", "1/2 of Kafka", of_kafka(0.5)),
    Row("a consumer that has paused catches up on 1 GB, librdkafka: CPU-s/GB", "consume_lagging", "cpu_s_per_gb", "<= 0.2", most(0.2)),
    Row("a topic's first consumer reads 1 GB, librdkafka: CPU-s/GB", "consume_1", "cpu_s_per_gb", "<= 0.2", most(0.2)),
    *(Row(f"`kill -9` of {leader}: longest gap of {name}, s", cell, f"{name.lower()}_gap_s", "<= 0.5", most(0.5))
      for leader, cell in (("a leader that also led the quorum", "kill_quorum_leader"), ("another leader", "kill_other_leader"))
      for name in ("librdkafka", "Java", "kafkajs")),
    Row("three nodes, 100 records/s from the end of a heavy load: p99 ms", "after_load", "p99_ms", "<= 10", most(10)),
    Row("Java clients, 16 partitions, 100 B at 70 % of the highest rate: producer to consumer, p99 ms", "java_16", "p99_ms", "<= 20",
        most(20), "{:.1f}"),
    Row("Java clients 3.9.1, 2,000 records/s in one of 16 partitions: the same, p99 ms", "java_left_out", "p99_ms", "<= 20", most(20),
        "{:.1f}"),
]

ONE_NODE = [
    Row("produce 1 KiB, librdkafka: MB/s", "librdkafka_1k", "mb_per_s", "not below Kafka", ahead(), "{:.0f}"),
    Row("produce 100 B, librdkafka: CPU-s/GB", "librdkafka_100", "cpu_s_per_gb", "1/4 of Kafka", of_kafka(1 / 4)),
    Row("consume 1 KiB from 6 partitions, librdkafka: CPU-s/GB", "consume_6", "cpu_s_per_gb", "1/2 of Kafka", of_kafka(1 / 2)),
    Row("latency of an acknowledgement, 1 KiB at 100/s: p50 ms", "latency_100", "p50_ms", "<= 0.5", most(0.5), "{:.3f}"),
    Row("the same: p99 ms", "latency_100", "p99_ms", "<= 2", most(2), "{:.3f}"),
    Row("producer to consumer at 200/s: p50 ms", "end_to_end_200", "p50_ms", "<= 0.6", most(0.6), "{:.3f}"),
    Row("the same: p99 ms", "end_to_end_200", "p99_ms", "<= 2.5", most(2.5), "{:.3f}"),
    Row("producer to consumer at 10,000/s: p99 ms", "end_to_end_10k", "p99_ms", "not above Kafka", of_kafka(1), "{:.3f}"),
    Row("start in an empty folder to the first acknowledged record: ms", "first_record", "acknowledged_ms", "<= 50", most(50), "{:,.0f}"),
    Row("`kill -9` with 10 GB in 100 partitions, to the first acknowledged record in each: s", "recovery", "acknowledged_s", "<= 1", most(1)),
    Row("start with 10,000 empty partitions (Kafka: 5,000): s", "partitions", "start_s", "<= 1", most(1)),
    Row("their CPU while idle: % of one processor", "partitions", "idle_cpu_percent", "0", most(0.2), "{:.1f}"),
    Row("their memory: bytes a partition", "partitions", "bytes_per_partition", "<= 512", most(512), "{:,.0f}"),
    Row("their open files a partition", "partitions", "files_per_partition", "0", most(0.001), "{:.0f}"),
    Row("memory while idle: MiB", "first_record", "idle_rss_mib", "<= 20", most(20), "{:.1f}"),
    Row("most memory under load: MiB", "load", "peak_mib", "<= 90", most(90), "{:,.0f}"),
]

THREE_NODES = [
    Row("produce 1 KiB, librdkafka, 6 partitions: CPU-s/GB", "replicated_1k", "cpu_s_per_gb"),
    Row("the same: MB/s", "replicated_1k", "mb_per_s", form="{:.0f}"),
    Row("produce 64 KiB batches, lean client, 1 partition: CPU-s/GB", "replicated_64k", "cpu_s_per_gb"),
    Row("the same: MB/s", "replicated_64k", "mb_per_s", form="{:.0f}"),
    Row("latency of an acknowledgement, 1 KiB at 100/s: p50 ms", "replicated_latency_100", "p50_ms", form="{:.3f}"),
    Row("the same: p99 ms", "replicated_latency_100", "p99_ms", form="{:.3f}"),
    Row("latency of an acknowledgement, 1 KiB at 1,000/s: p50 ms", "replicated_latency_1000", "p50_ms", form="{:.3f}"),
    Row("the same: p99 ms", "replicated_latency_1000", "p99_ms", form="{:.3f}"),
    Row("CPU a record at 1,000/s: us", "replicated_latency_1000", "cpu_us_per_record", form="{:,.0f}"),
    Row("100 records/s from the end of a heavy load: longest, ms", "after_load", "max_ms", form="{:.1f}"),
    Row("most memory: MiB", "replicated_load", "peak_mib", form="{:,.0f}"),
]

EXACTLY_ONCE = [
    Row("three nodes, transactions of 100 records: per CPU-s", "transact", "transactions_per_cpu_s", "3 times Kafka", ahead(0, 3), "{:,.0f}"),
    Row("the same: per second", "transact", "transactions_per_s", form="{:,.0f}"),
    Row("the same: p99 of a commit, ms", "transact", "p99_ms", form="{:.1f}"),
    Row("three nodes, consume, process, produce: records per CPU-s", "copy", "records_per_cpu_s", "3 times Kafka", ahead(0, 3), "{:,.0f}"),
    Row("the same: records per second", "copy", "records_per_s", form="{:,.0f}"),
    Row("compaction of 5 million keys in 128 MiB: MB/s", "compaction", "mb_per_s", "twice Kafka", ahead(0, 2), "{:.0f}"),
    Row("the same: CPU-s/GB", "compaction", "cpu_s_per_gb", "1/2 of Kafka", of_kafka(1 / 2)),
    Row("produce meanwhile: p99 ms", "compaction", "p99_ms"),
    Row("the same, divided by the p99 before", "compaction", "p99_factor", "<= 1.2", most(1.2)),
    Row("rebalance of 1,000 members: ms", "rebalance", "rebalance_ms", "<= 1,000", most(1000), "{:.0f}"),
]

FLOODS = {"none": "no flood", "idle": "20,000 idle strangers", "new": "2,000 new strangers a second", "handshakes": "5,000 slow TLS handshakes",
          "huge": "5,000 announced frames of 100 MiB", "partial": "5,000 unfinished frames of 64 KB"}
QUOTAS = {"produce": "producer_byte_rate", "fetch": "consumer_byte_rate", "request_time": "request_percentage, by the CPU of the process",
          "mutations": "controller_mutation_rate", "connections": "connection_creation_rate"}
SECURITY = [
    Row("produce 1 KiB through TLS: CPU-s/GB", "tls", "produce_cpu_s_per_gb", "1/2 of Kafka", of_kafka(1 / 2)),
    Row("fetch through TLS: CPU-s/GB", "tls", "consume_cpu_s_per_gb", "1/2 of Kafka", of_kafka(1 / 2)),
    *(Row(f"{name}: share of the limit", "quotas", key, "0.9 to 1.1", lambda k, w, n: w and 0.9 <= w <= 1.1) for key, name in QUOTAS.items()),
    Row("throttle time for 15 KB at 1,000 B/s: ms", "quotas", "throttle_ms", form="{:,.0f}"),
    *(row for cell, name in FLOODS.items() for row in (
        Row(f"{name}: a user's produce, p99 ms", f"flood_{cell}", "p99_ms", form="{:.1f}"),
        Row("the same: most memory, MiB", f"flood_{cell}", "peak_mib", form="{:,.0f}"))),
]

NAMES = {"K": "Apache Kafka", "W": "Ottla, durable", "N": "Ottla, flush=none"}
TABLES = {"Goals": GOALS, "One node": ONE_NODE, "Three nodes": THREE_NODES, "Transactions, compaction and groups": EXACTLY_ONCE,
          "Security": SECURITY}

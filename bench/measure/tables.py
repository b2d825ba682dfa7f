"""The rows of the published tables. A row names a figure as `cell.key`, and its label must be clear alone, because the README may take it."""
from __future__ import annotations

import capacity

# The variants, by their letters.
NAMES = {"K": "Kafka", "F": "Kafka, `flush.messages=1`", "O": "Ottla", "N": "Ottla, `ottla.flush=none`", "L": "a plain program",
         "P": "the earlier release", "Q": "the earlier release, `ottla.flush=none`"}
SHORT_NAMES = {"K": "Kafka", "F": "synced Kafka", "O": "Ottla", "N": "unsynced Ottla", "L": "plain program",
               "P": "earlier", "Q": "unsynced earlier"}
PUBLISHED = "KFONL"
# The variants that are compared: both as they ship, both with Ottla's promise, and both with Kafka's.
KAFKA_PAIRS = ("OK", "OF", "NK")
PAIRS = (*KAFKA_PAIRS, "OP", "NQ")
# Only the tables with these variants divide by the plain program. Elsewhere, stalls of the disk decide that program's figures.
BESIDE_THE_LIMIT, CAPACITY = "LO", "KONL"


def speed(what: str, name: str) -> dict[str, str]:
    return {f"{what}: MB/s": f"{name}mb_per_s", f"{what}: CPU-s/GB": f"{name}cpu_s_per_gb"}


def gaps(what: str, cell: str) -> dict[str, str]:
    return {f"{what}: a successor leads after, s": f"{cell}.leader_s",
            **{f"{what}: gap for {client}, s": f"{cell}.{client.lower()}_s" for client in ("librdkafka", "Java", "kafkajs")}}


# The main loads, by their cells. Those of kafkajs have figures for a send, the others for their bytes.
LOADS = {"produce_1k": "produce to 6 partitions", "spread": "produce to 64 partitions", "small_batches": "produce small batches",
         "lz4": "produce lz4", "zstd": "produce zstd", "spread_3": "produce to three replicas"}
SENDS = {"awaited": "kafkajs awaits each send", "awaited_3": "kafkajs awaits three replicas",
         "awaited_idle_3": "kafkajs awaits three replicas, beside 600 idle partitions"}
PIPELINE = "kafkajs at 300 records/s"


def load_rows(unit: str, key: str, send_unit: str, send_key: str) -> dict[str, str]:
    return {**{f"{name}: {unit}": f"{cell}.{key}" for cell, name in LOADS.items()},
            **{f"{name}: {send_unit}": f"{cell}.{send_key}" for cell, name in SENDS.items()}}


def capacity_rows(table: str, processors: str, with_cpu: bool) -> dict[str, str]:
    rows = {}
    for load in capacity.LOADS:
        label, cell, unit = f"{load['name']}, on {processors}", capacity.cell(table, load), capacity.unit(load)
        rows[f"{label}: {unit}s/s"] = f"{cell}.per_s"
        if with_cpu:
            cpu, key = ("CPU-ns", "cpu_ns") if unit == "record" else ("CPU-µs", "cpu_us")
            rows[f"{label}: {cpu} for a {unit}"] = f"{cell}.{key}"
    return rows


# The name of a table's marker, its variants, and its rows.
TABLES: dict[str, tuple[str, dict[str, str]]] = {
    "load_rates": ("KOFN", load_rows("MB/s", "mb_per_s", "sends/s", "per_s")),
    "load_cpu": ("KOFN", load_rows("CPU-s/GB", "cpu_s_per_gb", "CPU-µs", "cpu_us")),
    "load_machine_cpu": ("KOFN", load_rows("machine's CPU-s/GB", "machine_cpu_s_per_gb", "machine's CPU-µs", "machine_cpu_us")),
    "written": ("KO", {
        "large batches: bytes written for a byte": "produce_1k.written_per_byte",
        "small batches: bytes written for a byte": "small_batches.written_per_byte",
        **{f"{part} batches on a volume of 125 MB/s: {what}": f"capped.{part}_{key}" for part in ("large", "small")
           for what, key in (("MB/s acknowledged", "mb_per_s"), ("MB/s until synced", "synced_mb_per_s"))}}),
    "end_to_end": ("KOFN", {
        f"{PIPELINE}, send to handler: median ms": "pipeline.p50_ms", f"{PIPELINE}, send to handler: p99 ms": "pipeline.p99_ms",
        f"{PIPELINE}: CPU-µs for a record": "pipeline.cpu_us",
        "Java at 50,000 records/s, end to end: median ms": "fixed_16.p50_ms", "Java at 50,000 records/s, end to end: p99 ms": "fixed_16.p99_ms",
        "Java at 50,000 records/s: CPU-s/GB": "fixed_16.cpu_s_per_gb"}),
    "background": ("KOFN", {
        "acknowledgement beside compaction of 1.5 GB: p99 ms": "compaction.p99_ms",
        "acknowledgement beside deletion of 3 GB: p99 ms": "deletion.p99_ms"}),
    "retention": ("KOFNL", {"acknowledgement beside 100 MB/s with retention: p99 ms": "retention.light_p99_ms"}),
    "latency": ("KO", {
        "acknowledgement on a quiet node: median ms": "latency.p50_ms", "acknowledgement on a quiet node: p99 ms": "latency.p99_ms",
        "acknowledgement while a replica catches up on 1.5 GB: p99 ms": "catch_up.p99_ms",
        "acknowledgement beside 10,000 logged-in clients: p99 ms": "logged_in.many_p99_ms"}),
    "throughput": ("KO", {
        **speed("produce to 1 partition", "one_partition."), **speed("produce through TLS", "tls."), **speed("write 2 GB", "backlog.produce_"),
        **speed("read 2 GB, cached", "backlog.cached_"), **speed("read 2 GB, cold", "backlog.cold_"), **speed("fetch through TLS", "tls_fetch."),
        "transactions of one producer: commits/s": "transactions.per_s", "transactions: CPU-µs": "transactions.cpu_us",
        **speed("1 partition, three replicas", "replicated."), "small requests, three replicas: requests/s": "requests_3.per_s",
        "small requests, three replicas: CPU-µs": "requests_3.cpu_us"}),
    "limit": (BESIDE_THE_LIMIT, {
        "write 2 GB: CPU-s/GB": "backlog.produce_cpu_s_per_gb", "read 2 GB, cached: CPU-s/GB": "backlog.cached_cpu_s_per_gb",
        "read 2 GB, cold, and check them: CPU-s/GB": "backlog.checked_cpu_s_per_gb",
        **{f"{name}: CPU-µs": f"{cell}.cpu_us" for cell, name in SENDS.items()},
        "a send of the lean client: µs": "lean_send.send_us", "a send of the lean client, three replicas: µs": "lean_send_3.send_us"}),
    "one_processor": (CAPACITY, capacity_rows("one_processor", "one processor", with_cpu=False)),
    "two_processors": (CAPACITY, capacity_rows("two_processors", "two processors", with_cpu=True)),
    "failover": ("KO", {
        **gaps("killed leader", "kill"), **gaps("frozen leader", "freeze"), **gaps("cut-off leader", "cut"),
        "changes of leaders under full load": "steady.leader_changes"}),
    "followers": ("KO", {
        "frozen follower: longest wait, s": "follower_frozen.longest_s",
        "frozen follower that leads the quorum: longest wait, s": "follower_frozen_quorum.longest_s",
        "cut-off follower: longest wait, s": "follower_cut.longest_s"}),
    "start": ("KO", {
        "first start to an acknowledged record: ms": "start.ms", "start after `kill -9` with 3 GB in 100 partitions: s": "recovery.seconds",
        "memory while idle: MiB": "start.idle_mib", "most memory under load: MiB": "backlog.peak_mib",
        "most memory of three nodes together: MiB": "replicated.peak_mib"}),
    "alone": ("O", {
        "100,000 idle partitions: bytes of memory for each": "partitions.idle_bytes",
        "100,000 partitions, 1,000 of them busy: p99 ms": "partitions.many_p99_ms",
        "syncs delayed by 2 ms, a request for 1 partition: ms": "slow_sync.one_ms",
        "syncs delayed by 2 ms, a request for 32 partitions: ms": "slow_sync.many_ms",
        "frozen leader, session of 2 s: a successor leads after, s": "freeze_short.leader_s",
        "frozen leader, session of 2 s: gap for Java, s": "freeze_short.java_s",
        "a follower's writes take 200 ms: longest wait, s": "follower_slow.longest_s",
        "changes of the ISR in ten minutes of full load": "unbroken.isr_changes",
        **{f"three nodes after {5 * part} minutes of the soak: {what}": f"soak.{key}_{part}"
           for what, key in (("MiB", "mib"), ("open files", "files")) for part in (2, 6)}}),
}
# The summary and the project's README take these rows in turn, as far as the worst losses leave room.
HEADLINES = ("produce_1k.mb_per_s", "produce_1k.cpu_s_per_gb", "pipeline.p50_ms", "kill.librdkafka_s", "start.ms", "start.idle_mib",
             "awaited_3.per_s")
# The name of a plot, its title, its variants, and its groups of bars.
PLOTS = {
    "cpu": ("CPU seconds of the brokers for a GB (less is better)", "KFON",
            {name: f"{cell}.cpu_s_per_gb" for cell, name in LOADS.items()}),
    "gaps": ("Longest gap between two acknowledgements, in seconds (less is better)", "KO", {
        f"{what} leader, {client}": f"{cell}.{client.lower()}_s"
        for what, cell in (("killed", "kill"), ("frozen", "freeze")) for client in ("librdkafka", "Java", "kafkajs")}),
}

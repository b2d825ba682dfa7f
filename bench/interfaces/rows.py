"""The table of rows. In a command, {b} is the brokers, {t} the topic, {g} a new group and {n} the number of records."""

from __future__ import annotations

import dataclasses

import events
import jobs
from jobs import Job, consume, listing, perf_produce, produce, produce_with_schema


@dataclasses.dataclass
class Row:
    name: str
    # The usual number of records, topics, groups, subjects or versions.
    count: int
    job: Job
    peer: Job | None = None
    peer_name: str = "kcat"


@dataclasses.dataclass
class Suite:
    """Rows that share their nodes. Each size gets new nodes."""

    name: str
    rows: list[Row]
    is_cluster: bool = False
    # A new node's write-ahead log grows during its first 600 MB, which would make the usual size seem expensive.
    needs_warm_up: bool = False
    settings: dict[str, object] = dataclasses.field(default_factory=dict)


LINES = 200_000
# The defaults of Ottla's producer.
KCAT_PRODUCE = (
    "kcat -b {b} -P -t {t} -X enable.idempotence=true -X linger.ms=5 -X batch.size=131072 -X partitioner=murmur2_random"
    " -X queue.buffering.max.kbytes=32768 -X queue.buffering.max.messages=1000000"
)
# With its defaults, librdkafka pauses for a second when its queue is full, and for half a second after an empty fetch.
KCAT_CONSUME = "kcat -b {b} -q -c {n} -X queued.min.messages=10000000 -X queued.max.messages.kbytes=2000000 -X fetch.wait.max.ms=10"
KCAT_READ = KCAT_CONSUME + " -C -t {t} -o beginning"
IN_GROUP = " -X auto.offset.reset=earliest -G {g} {t}"
PRODUCE = "ottla produce {t} -b {b}"
CONSUME = "ottla consume {t} --exit -b {b}"
CAT_PRODUCE = "ottla kcat -b {b} -P -t {t}"
CAT_READ = "ottla kcat -b {b} -q -C -t {t} -o beginning -e"
SCRIPT = "ottla kafka-console-%s --bootstrap-server {b} --topic {t}"
PERF_PRODUCE = f"ottla perf produce {{t}} -n {{n}} --record-bytes {jobs.PERF_BYTES} -b {{b}}"

COMMANDS = [
    Row("produce", LINES, produce(PRODUCE), produce(KCAT_PRODUCE)),
    Row("produce, keys", LINES, produce(PRODUCE + " -K |", True), produce(KCAT_PRODUCE + " -K |", True)),
    Row("produce, zstd", LINES, produce(PRODUCE + " -z zstd"), produce(KCAT_PRODUCE + " -z zstd")),
    Row("kcat -P", LINES, produce(CAT_PRODUCE)),
    Row("kcat -P, keys", LINES, produce(CAT_PRODUCE + " -K |", True)),
    Row("kcat -P, zstd", LINES, produce(CAT_PRODUCE + " -z zstd")),
    Row("kafka-console-producer", LINES, produce(SCRIPT % "producer")),
    Row("consume", LINES, consume(CONSUME), consume(KCAT_READ)),
    Row("consume, JSON", LINES, consume(CONSUME + " -o jsonl"), consume(KCAT_READ + " -J")),
    Row("consume, group", LINES, consume(CONSUME + " -g {g}"), consume(KCAT_CONSUME + IN_GROUP)),
    Row("kcat -C", LINES, consume(CAT_READ)),
    Row("kcat -C, JSON", LINES, consume(CAT_READ + " -J")),
    Row("kcat -G", LINES, consume("ottla kcat -b {b} -q -e" + IN_GROUP)),
    Row("kafka-console-consumer", LINES, consume(SCRIPT % "consumer" + " --from-beginning --max-messages {n}")),
    Row("Rust client, perf produce", LINES, perf_produce(PERF_PRODUCE), perf_produce(KCAT_PRODUCE)),
    # kcat prints only a line break for each record, which is the least that can be counted.
    Row("Rust client, perf consume", LINES, jobs.perf_consume, consume(KCAT_READ + r" -f \n")),
]
ADMIN = [
    Row("topic list", 500, listing("ottla topic list -b {b}", "topic"), listing("kcat -L -b {b}", "topic"), "kcat -L"),
    Row("topic describe, all", 500, listing("ottla topic describe {names} -b {b}", "topic")),
    Row("kafka-topics --describe", 500, listing("ottla kafka-topics --describe --bootstrap-server {b}", "topic")),
    Row("group list", 500, listing("ottla group list -b {b}", "group")),
    Row("group describe, all", 500, listing("ottla group describe {names} -b {b}", "group")),
    Row("kafka-consumer-groups --describe", 500, listing("ottla kafka-consumer-groups --describe --all-groups --bootstrap-server {b}", "group")),
]
HTTP = [
    Row("produce, single records", 500, jobs.http_produce(1)),
    Row(f"produce, batches of {jobs.HTTP_BATCH}", 20_000, jobs.http_produce(jobs.HTTP_BATCH)),
    Row("consume in a group", 50_000, jobs.http_consume),
]
REGISTRY = [
    Row("register subjects", 300, jobs.register_subjects),
    Row(f"get each id {jobs.READS_OF_A_SCHEMA} times", 300, jobs.schemas_by_id),
    Row(f"list subjects {jobs.LISTINGS} times", 300, jobs.list_subjects),
    Row("register versions of one subject", 200, jobs.register_versions),
    Row(f"get each version {jobs.READS_OF_A_SCHEMA} times", 200, jobs.read_versions),
]
VALIDATION = [
    Row(f"produce, {name}", 50_000, produce_with_schema(kind, schema, True), produce_with_schema(kind, schema, False), "not validated")
    for name, kind, schema in [("Avro", "AVRO", events.AVRO), ("JSON Schema", "JSON", events.JSON_SCHEMA)]
]
QUEUES = [
    Row("queue work, with the time of cat", 300, jobs.queue_work),
    Row(f"HTTP, take and accept {jobs.HTTP_BATCH}", 10_000, jobs.http_queue),
]
REPLICAS = [
    Row("produce, keys", LINES // 2, produce(PRODUCE + " -K |", True), produce(KCAT_PRODUCE + " -K |", True)),
    Row("consume", LINES // 2, consume(CONSUME), consume(KCAT_READ)),
]
SUITES = [
    Suite("commands", COMMANDS, needs_warm_up=True),
    Suite("admin", ADMIN),
    Suite("HTTP", HTTP),
    Suite("registry", REGISTRY),
    Suite("validation", VALIDATION),
    Suite("queues", QUEUES),
    Suite("compaction", [Row("clean one log", LINES, jobs.compact)], settings={"log.cleaner.backoff.ms": 100}),
    Suite("three replicas", REPLICAS, is_cluster=True, needs_warm_up=True),
]

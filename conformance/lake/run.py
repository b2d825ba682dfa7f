"""Compares the tables of `ottla lake` with their topics. librdkafka reads the topics; DuckDB, pyiceberg and Java read the tables.

usage: conformance/python/.venv/bin/python conformance/lake/run.py BINARY [--topics N] [--seed N] [--java] [--kafka VERSION]

Each topic gets three versions of a generated schema, among records without one, in 14 commits. The tables are in a folder and on SeaweedFS.
"""

import argparse
import contextlib
import datetime
import decimal
import json
import os
import random
import shutil
import struct
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1] / "harness" / "python"))

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from harness.commands import COORDINATORS, SMALL, attempt, ottla
from harness.lake import open_duckdb, open_pyiceberg, register
from harness.seaweed import folder_and_store
from schemas import AvroVersion, ProtobufVersion

from harness import (
    LIMIT_SECONDS,
    KafkaNode,
    Node,
    free_addresses,
    kafka_jars,
    until,
    voter_settings,
)

EPOCH = datetime.datetime.fromtimestamp(0, datetime.UTC)
MICROSECOND = datetime.timedelta(microseconds=1)
TEN_YEARS_MS = range(1_400_000_000_000, 1_715_000_000_000)
UNKNOWN_ID = b"\0\0\1\0\0abc"
PLAIN_VALUES = {
    None: {"kafka_tombstone": True},
    b"": {"kafka_value": ""},
    b'{"city":"Oslo"}': {"kafka_value": '{"city":"Oslo"}'},
    b"\xff\1": {"kafka_value_bytes": b"\xff\1"},
    UNKNOWN_ID: {"kafka_value_bytes": UNKNOWN_ID, "kafka_error": True},
}
PLAIN_KEYS = {None: {}, b"ann": {"kafka_key": "ann"}} | {key: {"kafka_key_bytes": key} for key in (struct.pack(">q", 5), struct.pack(">q", 2**50))}


def canonical(value, hides_empty):
    """A form that all readers share. A struct lacks its null fields; the keys of maps begin with "key "."""
    match value:
        case dict():
            members = {name: canonical(member, hides_empty) for name, member in value.items()}
            members = {name: name == "kafka_error" or member for name, member in members.items() if member is not None or name.startswith("key ")}
            return None if hides_empty and not members else members
        case list():
            return None if hides_empty and not value else [canonical(element, hides_empty) for element in value]
        case bytes():
            return value.hex()
        case float():
            return struct.pack(">d", value).hex()
        case decimal.Decimal():
            return f"{value:f}"
        case datetime.datetime():
            return f"{'utc' if value.tzinfo else 'local'} {(value.replace(tzinfo=datetime.UTC) - EPOCH) // MICROSECOND}"
        case datetime.date():
            return value.isoformat()
    return value


def compare(reader, url, found, expected):
    # pyiceberg shows a null list or map of structs as empty.
    found, expected = (sorted((canonical(row, reader == "pyiceberg") for row in rows), key=lambda row: (row["kafka_partition"], row["kafka_offset"])) for rows in (found, expected))
    assert len(found) == len(expected) > 0, f"{reader} finds {len(found)} of {len(expected)} rows in {url}"
    for row, wanted in zip(found, expected, strict=True):
        assert row == wanted, f"{reader}, {url}: " + str({name: (row.get(name), wanted.get(name)) for name in row | wanted if row.get(name) != wanted.get(name)})


class Topic:
    def __init__(self, seed, registry):
        self.name, self.dice = f"t{seed}", random.Random(seed)
        versions = [(AvroVersion, ProtobufVersion)[seed % 2](self.name, number, self.dice) for number in range(3)]
        self.versions = {register(registry, f"{self.name}-{one.version}", one.text, one.kind): one for one in versions}
        self.keys = PLAIN_KEYS | {register(registry, "key", '"int"') + b"\x0e": {"kafka_key": "7"}}
        self.values = PLAIN_VALUES | {register(registry, "json", "{}", "JSON") + b"[1.10]": {"kafka_value": "[1.10]"}}

    def write(self, producer, versions):
        dice = self.dice
        for _ in range(20):
            prefix = dice.choice(list(self.versions)[:versions])
            value = prefix + self.versions[prefix].payload()
            if dice.random() < 0.1:
                # The fault shows only after all fields.
                value += b"\x0f"
                self.values[value] = {"kafka_value_bytes": value, "kafka_error": True}
            elif dice.random() < 0.2:
                value = dice.choice(list(self.values))
            headers = [("h", b"\xff"), ("h", None), ("é", b"")][: dice.randrange(4)]
            producer.produce(self.name, value, dice.choice(list(self.keys)), dice.randrange(2), timestamp=dice.choice(TEN_YEARS_MS), headers=headers)

    def rows(self, address):
        with contextlib.closing(Consumer({"bootstrap.servers": address, "group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10})) as consumer:
            for partition in range(2):
                consumer.assign([TopicPartition(self.name, partition, 0)])
                while not (record := consumer.poll(LIMIT_SECONDS)).error():
                    value = record.value()
                    yield {
                        "kafka_partition": partition,
                        "kafka_offset": record.offset(),
                        "kafka_timestamp": EPOCH + 1000 * record.timestamp()[1] * MICROSECOND,
                        "kafka_headers": [{"key": key, "value": content} for key, content in record.headers() or []],
                        "kafka_tombstone": False,
                        **self.keys[record.key()],
                        **(self.values.get(value) or self.versions[value[:5]].cells(value[5:])),
                    }
                assert record.error().code() == KafkaError._PARTITION_EOF, record.error()


def compare_tables(tables, with_java):
    database = open_duckdb()
    for url, rows in tables.items():
        times = sorted(row["kafka_timestamp"] for row in rows)
        # Wrong bounds would hide the rows at both ends.
        filters = {f"kafka_timestamp = '{time.isoformat()}'": [row for row in rows if row["kafka_timestamp"] == time] for time in (times[0], times[-1])}
        for condition, wanted in (filters | {"kafka_offset >= 0": rows}).items():
            found = database.execute(f"SELECT * FROM iceberg_scan(?) WHERE {condition}", [url]).to_arrow_table()
            compare("DuckDB", url, found.to_pylist(maps_as_pydicts="strict"), wanted)
            compare("pyiceberg", url, open_pyiceberg(url).scan(condition).to_arrow().to_pylist(maps_as_pydicts="strict"), wanted)
        assert len(open_pyiceberg(url).inspect.entries()) < 10, f"{url} is not merged"
    if with_java:
        subprocess.run(["mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=target/libs"], cwd=HERE, check=True)
        lines = subprocess.check_output(["java", "-cp", "target/libs/*", "ReadTables.java", *tables], cwd=HERE).splitlines()
        for (url, rows), line in zip(tables.items(), lines, strict=True):
            compare("Java", url, json.loads(line), rows)


def start_kafka(folder, version, ending):
    address, controller = free_addresses(2)
    single = {f"{topic}.replication.factor": 1 for topic in COORDINATORS} | {"transaction.state.log.min.isr": 1}
    ending.enter_context(KafkaNode(folder, voter_settings(0, [address], [controller]) | SMALL | single, binary=kafka_jars("server", version)).launch())
    until("Kafka answers", lambda: attempt(f"topic list -b {address}").returncode == 0)
    return address


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--topics", type=int, default=4)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--java", action="store_true")
    parser.add_argument("--kafka")
    flags = parser.parse_args()
    os.environ["OTTLA"] = flags.binary
    os.umask(0o027)
    with folder_and_store() as (folder, _), contextlib.ExitStack() as ending:
        node = ending.enter_context(Node(folder / "node", SMALL | {"ottla.http.listen": free_addresses(1)[0]}).start())
        address = start_kafka(folder / "kafka", flags.kafka, ending) if flags.kafka else node.address
        topics = [Topic(seed, node) for seed in range(flags.seed, flags.seed + flags.topics)]
        for topic in topics:
            ottla(f"topic create {topic.name} -p 2 -c retention.ms=-1 -b {address}")
        producer = Producer({"bootstrap.servers": address, "transactional.id": "lake", "compression.type": "lz4", "log_level": 2})
        producer.init_transactions(LIMIT_SECONDS)
        places = [folder / "first", "s3://bucket/lake"]
        for commit in range(15):
            producer.begin_transaction()
            for topic in topics:
                topic.write(producer, 1 + commit)
            producer.flush(LIMIT_SECONDS)
            (producer.abort_transaction if commit == 5 else producer.commit_transaction)(LIMIT_SECONDS)
            if commit == 7:
                places[0] = shutil.move(places[0], folder / "moved")
            for place in places:
                ottla(f"lake t.* --to {place} --exit -b {address} --registry http://{node.settings['ottla.http.listen']}")
        assert "empty folder name" in ottla(f"lake t.* --to s3://bucket//lake -b {address}", code=2)
        assert {path.stat().st_mode & 0o777 for path in places[0].glob("**/*")} == {0o640, 0o750}
        rows = {topic.name: list(topic.rows(address)) for topic in topics}
        compare_tables({f"{place}/{name}": rows[name] for name in rows for place in places}, flags.java)
    print(f"lake: {2 + flags.java} readers find the {sum(map(len, rows.values()))} records of {len(rows)} topics, in a folder and on SeaweedFS")


if __name__ == "__main__":
    main()

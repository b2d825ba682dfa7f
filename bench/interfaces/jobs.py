"""The work of the rows. Each job prepares its input, measures the work on `count` units, and checks the result."""

from __future__ import annotations

import itertools
import json
import random
import re
import struct
import time
from collections.abc import Callable

import events
from harness.commands import ottla
from rig import PARTITIONS, Cost, Rig, expect

from harness import LIMIT_SECONDS, raw, until

type Job = Callable[[Rig, int], Cost]

PERF_BYTES = 200
HTTP_BATCH = 100
LISTINGS = 300
READS_OF_A_SCHEMA = 10
RECORDS_JSON = "application/vnd.kafka.json.v2+json"


def produce(line: str, is_keyed: bool = False) -> Job:
    def job(rig: Rig, count: int) -> Cost:
        topic = rig.topic()
        cost = rig.command(line.format(b=rig.bootstrap, t=topic), events.lines(rig.files, count, is_keyed))
        rig.check_and_delete(topic, count)
        return cost

    return job


def consume(line: str) -> Job:
    """The command must print a line for each record."""

    def job(rig: Rig, count: int) -> Cost:
        cost = rig.command(line.format(b=rig.bootstrap, t=rig.filled(count), g=rig.name(), n=count))
        expect("lines", rig.output_lines(), count)
        return cost

    return job


def perf_produce(line: str) -> Job:
    """The input has records like those that `ottla perf` makes itself."""

    def job(rig: Rig, count: int) -> Cost:
        topic, source, chance = rig.topic(), rig.files / f"letters-{count}", random.Random(count)
        if not source.exists():
            values = [chance.randbytes(PERF_BYTES // 2).hex().encode() + b"\n" for _ in range(1000)]
            with source.open("wb") as file:
                file.writelines(itertools.islice(itertools.cycle(values), count))
        cost = rig.command(line.format(b=rig.bootstrap, t=topic, n=count), source)
        rig.check_and_delete(topic, count)
        return cost

    return job


def perf_consume(rig: Rig, count: int) -> Cost:
    cost = rig.command(f"ottla perf consume {rig.filled(count)} -o json -b {rig.bootstrap}")
    expect("records", json.loads(rig.output.read_bytes())["records"], count)
    return cost


def names(kind: str, count: int) -> list[str]:
    return [f"{('billing', 'search', 'eu.warehouse')[number % 3]}.{kind}-{number}" for number in range(count)]


def listing(line: str, kind: str) -> Job:
    """The command must name each topic or each group. There are as many groups as topics, and each has an offset in one."""

    def job(rig: Rig, count: int) -> Cost:
        rig.once("topics", lambda: rig.ottla(f"topic create {' '.join(names('topic', count))} -p 1"))
        if kind == "group":
            rig.once("groups", lambda: commit_offsets(rig, count))
        cost = rig.command(line.format(b=rig.bootstrap, names=" ".join(names(kind, count))))
        expect(f"{kind}s", len(set(re.findall(rf"\.{kind}-\d+", rig.output.read_text()))), count)
        return cost

    return job


def commit_offsets(rig: Rig, count: int) -> None:
    """Creates the groups with OffsetCommit in version 2, because a consumer for each would take minutes."""
    with raw.connect(int(rig.bootstrap.split(":")[1])) as sock:
        # FindCoordinator creates the topic of the offsets.
        until("a coordinator", lambda: raw.call(sock, 10, 0, raw.string("any"))[:2] == b"\0\0")
        pending = [
            raw.frame(8, 2, raw.string(group) + struct.pack(">ihqi", -1, 0, -1, 1) + raw.string(topic) + struct.pack(">iiqh", 1, 0, 0, 0))
            for group, topic in zip(names("group", count), names("topic", count), strict=True)
        ]

        def commit_pending() -> bool:
            refused = []
            for requests in itertools.batched(pending, 100, strict=False):
                sock.sendall(b"".join(requests))
                refused += [request for request in requests if raw.answer(sock)[-2:] != b"\0\0"]
            pending[:] = refused
            return not pending

        until("the offsets of all groups", commit_pending)


def http_produce(batch: int) -> Job:
    def job(rig: Rig, count: int) -> Cost:
        topic, records = rig.topic(), (b'{"key":"%b","value":%b}' % event for event in events.events(count))
        bodies = [b'{"records":[%b]}' % b",".join(some) for some in itertools.batched(records, batch, strict=False)]
        with rig.web() as call, rig.measured() as cost:
            for body in bodies:
                call(f"/topics/{topic}", body, RECORDS_JSON)
        rig.check_and_delete(topic, count)
        return cost

    return job


def drain(count: int, take: Callable[[], list[int]]) -> None:
    """Takes the ids of events until there are `count`. Each event must come once."""
    ids: list[int] = []
    deadline = time.monotonic() + LIMIT_SECONDS
    while len(ids) < count and time.monotonic() < deadline:
        ids += take()
    expect("events", len(ids), count)
    expect("different events", len(set(ids)), count)


def http_consume(rig: Rig, count: int) -> Cost:
    topic, group = rig.topic(), rig.name()
    # The format json needs keys that are JSON, so these records have none.
    rig.ottla(f"produce {topic} {events.lines(rig.files, count, is_keyed=False)}")
    instance = f"/consumers/{group}/instances/one"
    with rig.web() as call:
        call(f"/consumers/{group}", {"name": "one", "format": "json", "auto.offset.reset": "earliest"})
        with rig.measured() as cost:
            call(f"{instance}/subscription", {"topics": [topic]})
            drain(count, lambda: [record["value"]["id"] for record in call(f"{instance}/records?timeout=1000")])
        call(instance, method="DELETE")
    return cost


def http_queue(rig: Rig, count: int) -> Cost:
    topic, group = rig.filled(count), rig.name()
    with rig.web() as call, rig.measured() as cost:

        def take() -> list[int]:
            jobs = call(f"/queues/{group}/take", {"topic": topic, "max": HTTP_BATCH, "wait_ms": 1000})["jobs"]
            if jobs:
                call(f"/queues/{group}/acknowledge", {"accept": [job["id"] for job in jobs]})
            return [job["value"]["id"] for job in jobs]

        drain(count, take)
    return cost


def queue_work(rig: Rig, count: int) -> Cost:
    cost = rig.command(f"ottla queue work {rig.filled(count)} -g {rig.name()} -j 4 --exit -b {rig.bootstrap} -- cat")
    expect("jobs", rig.output.read_bytes().count(events.MARK), count)
    return cost


def register(rig: Rig, requests: list[tuple[str, dict[str, str]]]) -> Cost:
    with rig.web() as call:
        # The first write creates the registry's topic.
        call("/subjects/first/versions", {"schema": '"int"'})
        with rig.measured() as cost:
            ids = {call(f"/subjects/{subject}/versions", request)["id"] for subject, request in requests}
    expect("different ids", len(ids), len(requests))
    return cost


def register_subjects(rig: Rig, count: int) -> Cost:
    cost = register(rig, [(subject, events.schema(f"Event{at}", 0)) for at, subject in enumerate(names("subject", count))])
    rig.finished.add("subjects")
    return cost


def register_versions(rig: Rig, count: int) -> Cost:
    cost = register(rig, [("history", events.schema("History", version)) for version in range(count)])
    rig.finished.add("versions")
    return cost


def schemas_by_id(rig: Rig, count: int) -> Cost:
    rig.once("subjects", lambda: register_subjects(rig, count))
    with rig.web() as call:
        ids = [entry["id"] for entry in call("/schemas") if ".subject-" in entry["subject"]] * READS_OF_A_SCHEMA
        random.Random(count).shuffle(ids)
        with rig.measured() as cost:
            texts = {call(f"/schemas/ids/{number}")["schema"] for number in ids}
    expect("different schemas", len(texts), count)
    return cost


def list_subjects(rig: Rig, count: int) -> Cost:
    rig.once("subjects", lambda: register_subjects(rig, count))
    with rig.web() as call, rig.measured() as cost:
        for _ in range(LISTINGS):
            subjects = call("/subjects")
    expect("subjects", sum(".subject-" in subject for subject in subjects), count)
    return cost


def read_versions(rig: Rig, count: int) -> Cost:
    rig.once("versions", lambda: register_versions(rig, count))
    with rig.web() as call, rig.measured() as cost:
        versions = call("/subjects/history/versions") * READS_OF_A_SCHEMA
        ids = {call(f"/subjects/history/versions/{version}")["id"] for version in versions}
    expect("different ids", len(ids), count)
    return cost


def produce_with_schema(kind: str, schema: object, is_validated: bool) -> Job:
    def job(rig: Rig, count: int) -> Cost:
        topic = rig.topic(f"-p {PARTITIONS} -c ottla.value.payload.validation={str(is_validated).lower()}")
        with rig.web() as call:
            call(f"/subjects/{topic}-value/versions", {"schemaType": kind, "schema": json.dumps(schema)})
        cost = rig.command(f"ottla produce {topic} --schema -b {rig.bootstrap}", events.lines(rig.files, count, is_keyed=False))
        rig.check_and_delete(topic, count)
        return cost

    return job


def compact(rig: Rig, count: int) -> Cost:
    """From the change of the cleanup policy until the cleaner has seen all keys. The short lag makes it roll the last segment."""
    topic, node = rig.topic("-p 1"), rig.nodes[0]
    rig.fill(topic, count)
    # The cleaner sees only records that are in their segments. Without a restart, the row would time the wait for the next flush.
    node.stop()
    rig.bootstrap = node.start().address
    keys = len({key for key, _ in events.events(count)})
    change = f"kafka-configs --bootstrap-server {rig.bootstrap} --alter --topic {topic} --add-config"
    with rig.measured() as cost:
        since, seen = len(node.log), 0
        ottla(f"{change} cleanup.policy=compact,max.compaction.lag.ms=1")
        while seen < keys:
            if not (line := node.line(rf"compacted a log.*{topic}-0", since)):
                raise RuntimeError(f"the cleaner has seen {seen:,} of {keys:,} keys")
            since, seen = node.log.index(line, since) + 1, seen + int(re.findall(r"keys=(\d+)", line)[0])
    until(f"{keys:,} records, one for each key", lambda: int(rig.ottla(f"consume {topic} --count")) == keys)
    return cost

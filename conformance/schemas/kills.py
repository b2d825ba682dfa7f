"""Clients register schemas on three nodes at once while nodes are killed: no id is given twice, and none is lost."""

import concurrent.futures
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import sys
import tempfile
import threading

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient
from sites import (
    LIMIT_SECONDS,
    Node,
    Registry,
    check,
    checks,
    free_addresses,
    record,
    same,
    until,
    voter_settings,
)

KILLS = 30 if os.environ.get("LONG") == "1" else 6
WRITERS = 6
UNAVAILABLE = (503, 50301)
BETWEEN_KILLS = 40


def register(registries: list[Registry], writer: int, given: dict[str, tuple[str, int, int]], stop: threading.Event) -> None:
    """Two writers share each subject. After a failure a writer repeats its schema at the next node, as clients do."""
    at, number = writer, 0
    while not stop.is_set():
        subject, schema = f"s{writer // 2}-{number // 10}", record(f"w{writer}_{number}")
        try:
            answer = registries[at % 3].register(subject, schema)
        except (OSError, http.client.HTTPException):
            answer = {"error_code": 50301}
        if "id" not in answer:
            assert answer["error_code"] in UNAVAILABLE, answer
            at += 1
            continue
        given[schema] = (subject, answer["version"], answer["id"])
        number += 1
        with contextlib.suppress(OSError, http.client.HTTPException):
            elsewhere = registries[(at + 1) % 3].get(f"/schemas/ids/{answer['id']}")
            assert elsewhere.get("schema") == schema or elsewhere["error_code"] in UNAVAILABLE, elsewhere


def ids_in_topic(brokers: str) -> list[int]:
    consumer = Consumer({"bootstrap.servers": brokers, "group.id": "audit", "enable.partition.eof": True, "log_level": 0})
    consumer.assign([TopicPartition("_schemas", 0, 0)])
    messages = itertools.takewhile(lambda one: one and not one.error(), iter(lambda: consumer.poll(LIMIT_SECONDS), None))
    ids = [json.loads(one.value() or "")["id"] for one in messages]
    consumer.close()
    return ids


def run(stack: contextlib.ExitStack) -> None:
    folder, free = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory())), free_addresses(9)
    brokers, controllers, addresses = free[:3], free[3:6], free[6:]
    settings = [voter_settings(at, brokers, controllers) | {"ottla.http.listen": addresses[at]} for at in range(3)]
    nodes = [stack.enter_context(Node(folder / str(at), one).launch()) for at, one in enumerate(settings)]
    registries, admin = list(map(Registry, addresses)), AdminClient({"bootstrap.servers": ",".join(brokers), "log_level": 0})
    until("all nodes answer", lambda: all(one.get("/subjects") == [] for one in registries))
    given: dict[str, tuple[str, int, int]] = {}
    stop, pool = threading.Event(), stack.enter_context(concurrent.futures.ThreadPoolExecutor(WRITERS))
    stack.callback(stop.set)
    writers = [pool.submit(register, registries, writer, given, stop) for writer in range(WRITERS)]

    def progress() -> None:
        goal = len(given) + BETWEEN_KILLS
        until("registrations succeed", lambda: len(given) >= goal or [one.result() for one in writers if one.done()])

    def leader_with_all_in_sync() -> int:
        partition = admin.list_topics("_schemas", LIMIT_SECONDS).topics["_schemas"].partitions.get(0)
        return max(partition.leader, 0) if partition and len(partition.isrs) == 3 else 0

    for kill in range(KILLS):
        progress()
        until("all replicas are in sync", leader_with_all_in_sync)
        victim = nodes[(leader_with_all_in_sync() - 1 + (kill % 3 == 2)) % 3]
        victim.kill()
        progress()
        victim.start()
    stop.set()
    for writer in writers:
        writer.result()
    for registry in registries:
        stored = {one["schema"]: (one["subject"], one["version"], one["id"]) for one in registry.get("/schemas")}
        same({schema: stored.get(schema) for schema in given}, given)
    ids = ids_in_topic(",".join(brokers))
    same(ids, list(range(1, len(ids) + 1)))
    print(f"# {len(given)} registrations by {WRITERS} writers, {KILLS} kills, ids 1 to {len(ids)} in the topic")


@check
def kills() -> None:
    """parallel registrations on three nodes with kills: no id twice, none lost"""
    with contextlib.ExitStack() as stack:
        run(stack)


sys.exit(1 if checks.failures else 0)

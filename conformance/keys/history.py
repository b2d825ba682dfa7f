"""Writes keys with librdkafka and reads them at all three nodes of the binary $OTTLA, while nodes are killed.

Porcupine then judges whether the history is linearizable. The same history with one outdated read must fail.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import json
import pathlib
import random
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from confluent_kafka import Producer

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
from harness.commands import SMALL, attempt, cluster, ottla
from web import Web

from harness import LIMIT_SECONDS, Node, until

KEYS = [f"k{number}" for number in range(6)]
history: list[dict[str, Any]] = []
is_over = threading.Event()


def write(address: str, seed: int) -> None:
    """A write without an acknowledgement may take effect at any later time."""
    dice = random.Random(seed)
    producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "linger.ms": 0, "log_level": 0})
    for number in itertools.takewhile(lambda _: not is_over.wait(0.005), itertools.count()):
        value = "" if dice.random() < 0.1 else f"v{seed}-{number}"
        operation = {"key": dice.choice(KEYS), "write": True, "value": value, "call": time.monotonic_ns(), "return": 2**62}
        errors: list[object] = []
        producer.produce("table", value or None, operation["key"], on_delivery=lambda error, _, errors=errors: errors.append(error))
        producer.flush(LIMIT_SECONDS)
        history.append(operation | ({"return": time.monotonic_ns()} if errors == [None] else {}))


def read(node: Node, seed: int) -> None:
    dice, web = random.Random(seed), Web(node)
    while not is_over.wait(0.005):
        key, call = dice.choice(KEYS), time.monotonic_ns()
        with contextlib.suppress(ConnectionError):
            status, answer = web.get(f"/topics/table/keys/{key}")
            assert status in (200, 503) or answer["error_code"] == 40410, answer
            if status != 503:
                history.append({"key": key, "write": False, "value": answer.get("value", ""), "call": call, "return": time.monotonic_ns()})


def is_linearizable(operations: list[dict[str, Any]]) -> bool:
    checker = pathlib.Path(__file__).parent / "checker"
    done = subprocess.run(["go", "run", "."], cwd=checker, input=json.dumps(operations), capture_output=True, text=True, timeout=600, check=False)
    assert done.stdout.strip() in ("Ok", "Illegal"), done
    return done.stdout.strip() == "Ok"


def until_more_operations() -> None:
    goal = len(history) + 600
    until("the clients go on", lambda: len(history) > goal)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kills", type=int, default=20)
    parser.add_argument("--seed", type=int, default=1)
    flags = parser.parse_args()
    dice = random.Random(flags.seed)
    with tempfile.TemporaryDirectory() as folder, cluster(pathlib.Path(folder), SMALL) as (nodes, address), ThreadPoolExecutor(5) as threads:
        ottla(f"topic create table -p 3 -c cleanup.policy=compact -b {address}")
        until("each node knows the topic", lambda: all(Web(node).get("/topics/table/keys")[0] == 200 for node in nodes))
        tasks = [threads.submit(write, address, seed) for seed in (1, 2)] + [threads.submit(read, node, seed) for seed, node in enumerate(nodes)]
        try:
            for _ in range(flags.kills):
                until_more_operations()
                node = dice.choice(nodes)
                node.kill()
                until_more_operations()
                node.launch()
                until("the cluster is healthy", lambda: attempt(f"cluster health -b {address}").returncode == 0)
            until_more_operations()
        finally:
            is_over.set()
        for task in tasks:
            task.result()
    reads = [operation for operation in history if not operation["write"]]
    assert is_linearizable(history), "the history is not linearizable"
    outdated = next(one["value"] for one in reads if one["key"] == reads[-1]["key"] and one["value"])
    assert not is_linearizable([*history, reads[-1] | {"value": outdated}]), "the checker accepts an outdated read"
    print(f"ok {len(history) - len(reads)} writes and {len(reads)} reads under {flags.kills} kills are linearizable")


if __name__ == "__main__":
    main()

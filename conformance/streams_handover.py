#!/usr/bin/env python3
"""A streams group goes on while Apache Kafka and Ottla ($OTTLA) take turns on one data directory. Each loads the other's records.

    streams_handover.py [KAFKA_VERSION]
"""

import pathlib
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "harness/python"))
from harness.streams import StreamsThread, settle

from harness import (
    CLUSTER_ID,
    KafkaNode,
    Node,
    free_addresses,
    kafka_jars,
    ottla_binary,
    until,
    voter_settings,
)

UNKNOWN_MEMBER_ID, GROUP_ID_NOT_FOUND = 25, 69


def check(name: str, found: object, expected: object) -> None:
    if found != expected:
        sys.exit(f"not ok {name}: {found!r} is not {expected!r}")
    print(f"ok {name}", flush=True)


def hand_over(folder: pathlib.Path, version: str) -> None:
    broker, controller = free_addresses(2)
    port = int(broker.split(":")[1])
    settings = voter_settings(0, [broker], [controller]) | {
        "log.dirs": folder / "data",
        "offsets.topic.num.partitions": 1,
        "offsets.topic.replication.factor": 1,
        "group.streams.num.standby.replicas": 1,
        "group.streams.max.session.timeout.ms": 600_000,
        "group.streams.session.timeout.ms": 600_000,
    }
    kafka = KafkaNode(folder / "kafka", settings, binary=kafka_jars("server", version))
    ottla = Node(folder / "ottla", settings, variables={"CLUSTER_ID": CLUSTER_ID})
    subprocess.run([ottla_binary(), "scripts", "link", folder / "bin"], check=True, capture_output=True)

    def script(name: str, *words: str) -> str:
        return subprocess.check_output([folder / f"bin/kafka-{name}.sh", "--bootstrap-server", broker, *words], text=True)

    def described() -> list[str]:
        return sorted(script("streams-groups", "--describe", "--all-groups", "--members", "--verbose").splitlines())

    def change(turn: str) -> None:
        """A thread takes the place of another, and a group comes and goes."""
        threads.append(StreamsThread(port, "counts", turn))
        settle(threads)
        check(f"{turn}: a thread leaves", threads.pop(0).beat(-1), 0)
        settle(threads)
        passing = StreamsThread(port, "passing", turn)
        settle([passing])
        passing.beat(-1)
        script("streams-groups", "--delete", "--group", "passing")
        check(f"{turn}: a group is deleted", script("streams-groups", "--list"), "counts\n")

    threads = [StreamsThread(port, "counts", "a"), StreamsThread(port, "counts", "b")]
    before: list[str] = []
    for turn, node in [("kafka", kafka), ("ottla", ottla), ("kafka-again", kafka)]:
        with node.launch():
            if before:
                until("a loaded group", lambda: StreamsThread(port, "counts", "stranger", epoch=1).beat() == UNKNOWN_MEMBER_ID)
                check(f"{turn}: the group is as it was", described(), before)
                tasks = [one.tasks[0] for one in threads]
                settle(threads)
                check(f"{turn}: no active task moves", [one.tasks[0] for one in threads], tasks)
            else:
                until("a coordinator", lambda: StreamsThread(port, "counts", "stranger", epoch=1).beat() == GROUP_ID_NOT_FOUND)
                script("topics", "--create", "--topic", "orders", "--partitions", "4")
            change(turn)
            before = described()
            node.stop()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        hand_over(pathlib.Path(temporary), sys.argv[1] if sys.argv[1:] else "4.4.0")

"""Tests `ottla mirror` as real processes: kills of all three parts, a second instance, logins, and the mirror in a node.

usage: python3 conformance/mirror.py BINARY [--rounds N] [--seed N] [--kafka VERSION]

With --kafka it copies from Apache Kafka to Ottla and back instead.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import pty
import random
import re
import select
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "harness" / "python"))

from harness import (
    LIMIT_SECONDS,
    KafkaNode,
    Node,
    free_addresses,
    kafka_jars,
    ottla_binary,
    until,
    voter_settings,
)

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
SMALL = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}


class Mirror(Node):
    def __init__(self, folder: Path, words: str) -> None:
        super().__init__(folder)
        self.words = words

    def command(self) -> list[str]:
        return [ottla_binary(), "mirror", f"--with-parent={os.getpid()}", *self.words.split()]


def ottla(words: str, text: str = "", code: int = 0) -> str:
    """Returns the standard output, or the standard error of a command that is to fail."""
    done = subprocess.run([ottla_binary(), *words.split()], input=text, capture_output=True, text=True, timeout=LIMIT_SECONDS, check=False)
    assert done.returncode == code, f"ottla {words}: {done.returncode}\n{done.stderr}"
    return done.stderr if code else done.stdout


def node(folder: Path, settings: dict[str, object] | None = None) -> Node:
    """A node that keeps its address across restarts."""
    own = {"listeners": f"PLAINTEXT://{free_addresses(1)[0]}", "ottla.http.listen": "off"}
    return Node(folder, {**own, **SMALL, **(settings or {})}).start()


def lines(first: int, count: int) -> str:
    return "".join(f"{number}:{str(number) * (number % 90)}\n" for number in range(first, first + count))


def records(cluster: str, topic: str) -> list[dict[str, object]]:
    """The committed records by partition and in order, with all fields that a copy keeps."""
    found = [json.loads(line) for line in ottla(f"consume {topic} -e -o jsonl -b {cluster}").splitlines()]
    found.sort(key=lambda record: (record["partition"], record["offset"]))
    return [{key: value for key, value in record.items() if key not in ("topic", "offset")} for record in found]


def assert_copied(source: str, target: str, topic: str, copy: str | None = None) -> int:
    expected = records(source, topic)
    until(f"{copy or topic} has {len(expected)} records", lambda: len(records(target, copy or topic)) >= len(expected))
    assert expected and records(target, copy or topic) == expected
    return len(expected)


def abort_a_transaction(cluster: str, topic: str) -> None:
    """Kills a producer whose records are in the log. The next one with its id aborts them."""
    words = f"produce {topic} -K : --transactional-id doomed -b {cluster}"
    with subprocess.Popen([ottla_binary(), *words.split()], stdin=subprocess.PIPE, text=True) as producer:
        assert producer.stdin
        mark = f"aborted-{producer.pid}"
        producer.stdin.write(f"{mark}:x\n")
        producer.stdin.flush()
        try:
            until("the record is written", lambda: mark in ottla(f"consume {topic} -e --isolation uncommitted -f %k --from -50 -b {cluster}"))
        finally:
            producer.kill()
    ottla(words, "committed:x\n")


@contextlib.contextmanager
def load(cluster: str) -> Iterator[None]:
    """Writes in all codecs. A kill may fail a producer; the source's log is the truth."""
    is_over = threading.Event()

    def write() -> None:
        for turn in range(1_000_000):
            words = f"produce t -K : -Z -H turn={turn} -z {CODECS[turn % 5]} -b {cluster}" + " --transactional-id load" * (turn % 2)
            subprocess.run([ottla_binary(), *words.split()], input=lines(turn * 300, 300), text=True, capture_output=True, check=False)
            if is_over.wait(0.05):
                return

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        is_over.set()
        writer.join()


def metric(address: str, name: str) -> int:
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=LIMIT_SECONDS) as page:
        found = re.search(rf"^ottla_mirror_{name} (\d+)$", page.read().decode(), re.MULTILINE)
    return int(found[1]) if found else -1


def kills(folder: Path, rounds: int, chance: random.Random) -> None:
    http = free_addresses(1)[0]
    with node(folder / "source") as source, node(folder / "target") as target:
        ottla(f"topic create t -p 3 -b {source.address}")
        abort_a_transaction(source.address, "t")
        words = f"--from {source.address} --to {target.address} t"
        with Mirror(folder / "mirror", f"{words} --metrics {http}").launch() as mirror:
            with load(source.address):
                for victim in [mirror, source, target] * rounds:
                    until("the mirror serves metrics", lambda: metric(http, "records_total") >= 0)
                    before = metric(http, "records_total")
                    until("the mirror copies", lambda before=before: metric(http, "records_total") > before)
                    time.sleep(chance.random() / 2)
                    victim.kill()
                    victim.launch() if victim is mirror else victim.start()
            # Ends a transaction that a failed producer may have left open.
            ottla(f"produce t -K : --transactional-id load -b {source.address}", "last:x\n")
            # Until the mirror has copied this record, it may still connect again and take its work back.
            until("the mirror works", lambda: "last" in ottla(f"consume t -e --from -50 -f %k\\n -b {target.address}").split())
            ottla(f"produce t -K : -b {source.address}", lines(0, 300))
            ottla(f"mirror {words} --exit")
            assert mirror.line("has taken over") and mirror.process and mirror.process.wait(LIMIT_SECONDS) == 1
        count = assert_copied(source.address, target.address, "t")
        aborted = len(ottla(f"consume t -e --isolation uncommitted -f x -b {target.address}")) - count
        print(f"kills: {count} records are equal after {rounds * 3} kills; the target has {aborted} aborted copies")
        ottla(f"produce t -p 0 -b {source.address}", "lost\nlost\n")
        (folder / "all.json").write_text(json.dumps({"partitions": [{"topic": "t", "partition": 0, "offset": -1}]}))
        ottla(f"kafka-delete-records --bootstrap-server {source.address} --offset-json-file {folder}/all.json")
        assert "LOST" in ottla(f"mirror {words} --exit", code=1)
        on_a_terminal(words)


def on_a_terminal(words: str) -> None:
    screen, terminal = pty.openpty()
    with subprocess.Popen([ottla_binary(), "mirror", *words.split()], stdout=terminal, stderr=terminal) as mirror:
        shown = bytearray()

        def shows_progress() -> bool:
            shown.extend(os.read(screen, 4096) if select.select([screen], [], [], 1)[0] else b"")
            return b"copied 0 records, 0 B | 0 B/s | up to date" in shown

        try:
            until("the terminal shows the progress", shows_progress)
        finally:
            mirror.terminate()
    assert mirror.returncode == 0


def secured(folder: Path, user: str) -> tuple[Node, Path]:
    """A node with TLS from a CA of its own and one user, and the file for its clients."""
    ottla(f"cert dev {folder}")
    login = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}" password="secret-{user}";'
    stores = {"ssl.truststore.type": "PEM", "ssl.truststore.location": folder / "ca.pem", "sasl.jaas.config": login}
    client = {**stores, "security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512"}
    (folder / "login.properties").write_text("".join(f"{key}={value}\n" for key, value in client.items()))
    settings = {
        "listeners": f"SASL_SSL://{free_addresses(1)[0]}",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": folder / "server.pem",
        "security.inter.broker.protocol": "SASL_SSL",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
    }
    return node(folder, {**stores, **settings}), folder / "login.properties"


def logins_and_nodes(folder: Path) -> None:
    """Records pass three mirrors: in its edge node, as a command between two logins, and in the node that pulls it."""
    with contextlib.ExitStack() as nodes:
        first, ann = secured(folder / "first", "ann")
        nodes.enter_context(first)
        second, bob = secured(folder / "second", "bob")
        nodes.enter_context(second)
        http = free_addresses(1)[0]
        outgoing = {"ottla.mirror.to": first.address, "ottla.mirror.command.config": ann, "ottla.http.listen": http}
        edge = nodes.enter_context(node(folder / "edge", {**outgoing, "ottla.mirror.topics": "t.*"}))
        ottla(f"produce t -K : -b {edge.address}", lines(0, 100))
        until("the edge has copied", lambda: metric(http, "records_total") == 100)
        until("the copies are visible", lambda: len(records(f"{first.address} --command-config {ann}", "t")) == 100)
        words = f"mirror t --exit --from {first.address} --from-config {ann} --to {second.address} --to-config"
        wrong = folder / "wrong.properties"
        wrong.write_text(bob.read_text().replace("secret-", "wrong-"))
        assert "at the target" in ottla(f"{words} {wrong}", code=4)
        assert ottla(f"{words} {bob}").startswith("copied 100 records")
        incoming = {"ottla.mirror.from": second.address, "ottla.mirror.command.config": bob, "ottla.mirror.prefix": "edge."}
        centre = nodes.enter_context(node(folder / "centre", {**incoming, "ottla.mirror.topics": "t"}))
        assert centre.line('created topic "edge.t"')
        assert_copied(edge.address, centre.address, "t", "edge.t")
        edge.stop()
        assert edge.process and edge.process.returncode == 0
    assert "ottla.mirror.topics" in ottla("config check -s ottla.mirror.to=localhost:1", code=1)
    print("logins and nodes: 100 records are equal after three mirrors")


def with_kafka(folder: Path, version: str) -> None:
    address, controller = free_addresses(2)
    single = {f"{topic}.replication.factor": 1 for topic in ("offsets.topic", "transaction.state.log")}
    settings = {**voter_settings(0, [address], [controller]), **SMALL, **single, "transaction.state.log.min.isr": 1}
    with KafkaNode(folder / "kafka", settings, binary=kafka_jars("server", version)).launch(), node(folder / "ottla") as own:
        until("Kafka listens", lambda: socket.create_connection(("127.0.0.1", int(address.split(":")[1]))).close() is None)
        ottla(f"topic create t -p 3 -c retention.ms=123456789 -b {address} --timeout {LIMIT_SECONDS}")
        for turn, codec in enumerate(CODECS):
            ottla(f"produce t -K : -Z -H codec={codec} -z {codec} -b {address}", lines(turn * 4000, 4000))
            abort_a_transaction(address, "t")
        read = ottla(f"consume t -g readers -n 7000 -f %k\\n -b {address}").split()
        ottla(f"mirror t -g readers --exit --from {address} --to {own.address}")
        count = assert_copied(address, own.address, "t")
        back = f"--from {own.address} --to {address} --prefix back. t -g readers"
        assert ottla(f"mirror {back} --exit").startswith("copied 0 records"), "Kafka still has the original"
        ottla(f"topic delete t -b {address}")
        until("Kafka has deleted the topic", lambda: not re.search(r"^t\b", ottla(f"topic list -b {address}"), re.MULTILINE))
        with Mirror(folder / "mirror", f"{back} --rate 200KB").launch() as mirror:
            assert mirror.line('created topic "back.t"')
            until("the mirror has written", lambda: ottla(f"consume back.t -e --isolation uncommitted -f x -b {address}"))
        ottla(f"mirror {back} --exit")
        assert assert_copied(own.address, address, "t", "back.t") == count
        assert "123456789" in ottla(f"topic describe back.t -o json -b {address}")
        rest = ottla(f"consume back.t -g readers -e -f %k\\n -b {address}").split()
        assert set(read + rest) == {record["key"] for record in records(own.address, "t")} and len(rest) < count
        print(f"Kafka {version} to Ottla and back: {count} records are equal; a group reads {len(read) + len(rest) - count} of them twice")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--rounds", type=int, default=2, help="each kills the mirror, the source and the target")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--kafka", metavar="VERSION")
    flags = parser.parse_args()
    os.environ["OTTLA"] = flags.binary
    with tempfile.TemporaryDirectory(prefix="ottla-mirror-") as name:
        try:
            if flags.kafka:
                with_kafka(Path(name), flags.kafka)
            else:
                kills(Path(name), flags.rounds, random.Random(flags.seed))
                logins_and_nodes(Path(name))
        except BaseException:
            for log in Path(name).glob("*/node.log"):
                print(f"--- {log.parent.name}\n{log.read_text(errors='replace')[-2000:]}", file=sys.stderr)
            raise


if __name__ == "__main__":
    main()

"""Tests `ottla mirror` as real processes: kills of all three parts, a second instance, logins, rights, a slow link, and
the steps of docs/guide/mirror.md.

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

REPOSITORY = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(REPOSITORY / "harness" / "python"))

from harness.commands import attempt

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
SMALL = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1, "share.coordinator.state.topic.num.partitions": 1}


class Mirror(Node):
    def __init__(self, folder: Path, words: str) -> None:
        super().__init__(folder)
        self.words = words

    def command(self) -> list[str]:
        return [ottla_binary(), "mirror", f"--with-parent={os.getpid()}", *self.words.split()]


class LoneRegistry(Node):
    def command(self) -> list[str]:
        return [os.path.abspath(ottla_binary()), "schema-registry-start"]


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
        until("the edge has copied", lambda: metric(http, "records_total") >= 100)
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


def follow_guide(heading: str, folder: Path, **variables: str) -> None:
    """Runs each line after "$ " in a section of the guide. It must print the lines below it."""
    section = (REPOSITORY / "docs/guide/mirror.md").read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    blocks = "".join(re.findall(r"^```console\n(.*?)^```$", section, re.MULTILINE | re.DOTALL))
    steps = re.findall(r"^\$ (.*)\n((?:(?!\$ ).*\n)*)", blocks, re.MULTILINE)
    assert steps, heading
    for command, expected in steps:
        line = ["bash", "-c", f'ottla() {{ "$OTTLA" "$@"; }}; {command}']
        known = os.environ | variables | {"OTTLA": str(Path(ottla_binary()).resolve())}
        done = subprocess.run(line, cwd=folder, env=known, capture_output=True, text=True, timeout=LIMIT_SECONDS, check=False)
        # The bytes depend on the times of the records, and a queue's settings on the kind of its cluster.
        found, wanted = (re.sub(r", [\d.]+ K?B$|(?<=; sets ).*(?=share\.isolation)", "", text, flags=re.MULTILINE) for text in (done.stdout, expected))
        assert (done.returncode, found) == (0, wanted), f"$ {command}\n{done.stdout}{done.stderr}"


def add_schema(folder: Path, registry: str) -> None:
    schema = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
    (folder / "order.avsc").write_text(json.dumps(schema))
    ottla(f"schema add orders-value {folder}/order.avsc --registry {registry}")


def orders(first: int, count: int) -> str:
    return "".join(f'{{"id":{number}}}\n' for number in range(first, first + count))


def fill_shop(cluster: str, registry: str) -> None:
    """Orders with a schema in transactions, a compacted topic, a group and a queue."""
    for topic in ("orders", "jobs", "customers -c cleanup.policy=compact"):
        ottla(f"topic create {topic} -p 1 -b {cluster} --timeout {LIMIT_SECONDS}")
    for turn in range(4):
        ottla(f"produce orders --schema --transactional-id shop -b {cluster} --registry {registry}", orders(turn * 25, 25))
    ottla(f"produce customers -K : -b {cluster}", "ann:1\nbob:1\nann:2\n")
    ottla(f"produce jobs -b {cluster}", "".join(f"{number}\n" for number in range(10)))
    ottla(f"consume orders -g billing -n 90 -f x -b {cluster}")
    ottla(f"queue work jobs --no-dead-letters -n 6 -b {cluster} -- true")


def assert_shop_goes_on(cluster: str, registry: str) -> None:
    assert ottla(f"consume orders -g billing --decode -e -b {cluster} --registry {registry}") == orders(90, 10)
    assert ottla(f"queue work jobs --exit -b {cluster} -- cat") == "6789"


def guide(folder: Path) -> None:
    http = [f"http://{address}" for address in free_addresses(3)]
    listens = [{"ottla.http.listen": url.removeprefix("http://")} for url in http]
    with node(folder / "old", listens[0]) as old, node(folder / "new", listens[1]) as new:
        add_schema(folder, http[0])
        fill_shop(old.address, http[0])
        follow_guide("Migration", folder, OLD=old.address, NEW=new.address)
        assert_shop_goes_on(new.address, http[1])
    with node(folder / "standby") as standby:
        keys = {"ottla.mirror.to": standby.address, "ottla.mirror.topics": ".*", "ottla.mirror.groups": ".*"}
        with node(folder / "primary", keys) as primary:
            both = {"PRIMARY": primary.address, "STANDBY": standby.address}
            ottla(f"produce orders -b {primary.address}", orders(0, 100))
            ottla(f"consume orders -g billing -n 98 -b {primary.address}")
            # The group may arrive before the last records, and at an earlier offset at first.
            verify = f"mirror verify --from {primary.address} --to {standby.address} .* --group .*"
            until("the standby has the records and the group", lambda: attempt(verify).returncode == 0)
            follow_guide("Disaster recovery", folder, **both)
            primary.kill()
            follow_guide("Failover", folder, **both)
            primary.settings = {key: value for key, value in primary.settings.items() if key not in keys}
            primary.start()
            follow_guide("The way back", folder, **both)
    print("guide: migration, disaster recovery, failover and the way back work as written")


def rights(folder: Path) -> None:
    """A denied right is a fault, and never a deleted topic or a missing setting."""
    acls = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true"}
    with node(folder / "guarded", acls) as source, node(folder / "open", acls) as target:
        words, at = f"mirror --from {source.address} --to {target.address}", f"-b {source.address}"
        ottla(f"produce t {at}", "1\n")
        ottla(f"acl allow * --operation all --topic t --topic _schemas {at}")
        ottla(f"quota set --for-user ann producer_byte_rate=1000 {at}")
        ottla(f"{words} t --exit --acls --quotas")
        for kind in ("acl", "quota"):
            assert ottla(f"{kind} list -b {target.address}") == ottla(f"{kind} list {at}")
        denials = [("describe --topic t", 4), ("describe-configs --topic t", 1), ("describe --topic _schemas", 1), ("read --topic t", 1)]
        for denial, code in denials:
            ottla(f"acl deny ANONYMOUS --operation {denial} {at}")
            assert "AUTHORIZATION_FAILED" in ottla(f"{words} t --exit", code=code), denial
            assert "FAULT" in ottla(f"{words} t --dry-run", code=1), denial
            ottla(f"acl delete ANONYMOUS {at}")
        ottla(f"produce new {at}", "1\n")
        ottla(f"consume new -g readers -n 1 {at}")
        assert "would double its records" in attempt(f"{words} t --name m --dry-run").stdout, "another mirror has copied the topic"
        dry_run, there = f"{words} new -g readers --name m --dry-run", f"-b {target.address}"
        ottla(dry_run)
        for operation, resource in [("write", "--topic new"), ("write", "--topic __ottla_mirror_m"), ("write", "--transactional-id ottla-mirror-m"), ("read", "--group readers")]:
            ottla(f"acl allow ANONYMOUS --operation all {resource} {there}")
            ottla(f"acl deny ANONYMOUS --operation {operation} {resource} {there}")
            assert "FAULT" in ottla(dry_run, code=1), resource
            ottla(f"acl delete ANONYMOUS {there}")
    print("rights: ACLs and quotas arrive, and each denial fails the copy and the dry run")


def revoked_rights(folder: Path) -> None:
    """The second run is another process, so it knows from its state topic which ACLs are copies."""
    acls = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    with node(folder / "revoking", acls) as source, node(folder / "following", acls) as standby:
        words = f"mirror --from {source.address} --to {standby.address} t --exit --acls"

        def holders() -> list[str]:
            return sorted(re.findall(r"User:(\w+)", ottla(f"acl list -b {standby.address}")))

        ottla(f"produce t -b {source.address}", "1\n")
        for user, cluster in [("kept", source), ("revoked", source), ("manual", standby)]:
            ottla(f"acl allow {user} --operation read --topic t -b {cluster.address}")
        ottla(words)
        assert holders() == ["kept", "manual", "revoked"], holders()
        ottla(f"acl delete revoked -b {source.address}")
        ottla(words)
        assert holders() == ["kept", "manual"], holders()
    print("revoked rights: the standby loses a copied ACL, and keeps one that was made there")


@contextlib.contextmanager
def throttled(near: str, far: str, bytes_per_second: int) -> Iterator[None]:
    """Passes connections on. Each direction of each has this rate."""

    def pump(source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError), source, sink:
            while data := source.recv(4096):
                time.sleep(len(data) / bytes_per_second)
                sink.sendall(data)

    def serve() -> None:
        with contextlib.suppress(OSError):
            while True:
                ends = (server.accept()[0], socket.create_connection(("127.0.0.1", int(far.split(":")[1]))))
                for pair in (ends, ends[::-1]):
                    threading.Thread(target=pump, args=pair, daemon=True).start()

    with socket.create_server(("127.0.0.1", int(near.split(":")[1]))) as server:
        threading.Thread(target=serve, daemon=True).start()
        yield


def slow_link(folder: Path) -> None:
    """A whole batch may need longer than a transaction may take, so it is committed in parts."""
    near, far = free_addresses(2)
    listeners = {"listeners": f"PLAINTEXT://{far}", "advertised.listeners": f"PLAINTEXT://{near}"}
    with node(folder / "remote") as edge, throttled(near, far, 25_000), node(folder / "middle", listeners):
        ottla(f"produce t --linger 1000 -b {edge.address}", ("x" * 999 + "\n") * 70)
        assert ottla(f"mirror --from {edge.address} --to {near} t --exit").startswith("copied 70 records")
        markers = int(ottla(f"consume t -e --from -2 -f %o\\n -b {near}").split()[-1]) - 69
        assert markers >= 1, markers
    print("slow link: a large batch is committed in parts")


def migrate_from_kafka(folder: Path, kafka: str) -> None:
    """The guide's migration. Then `verify` must find one changed record."""
    first, second = free_addresses(2)
    lone = {"SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS": kafka, "SCHEMA_REGISTRY_LISTENERS": f"http://{first}"}
    with LoneRegistry(folder / "registry", variables=lone).launch(), node(folder / "migrated", {"ottla.http.listen": second}) as own:
        until("the registry answers", lambda: urllib.request.urlopen(f"http://{first}/subjects", timeout=LIMIT_SECONDS).status == 200)
        add_schema(folder, f"http://{first}")
        fill_shop(kafka, f"http://{first}")
        follow_guide("Migration", folder, OLD=kafka, NEW=own.address)
        assert_shop_goes_on(own.address, f"http://{second}")
        ottla(f"produce customers -K : -b {own.address}", "bob:changed\n")
        assert "differs" in ottla(f"mirror verify --from {kafka} --to {own.address} .*", code=1)
        ottla(f"topic delete jobs -b {kafka}")
        ottla(f"produce jobs -b {own.address}", "late\n")
        ottla(f"config set ottla.share.retry.backoff.ms=500 --group jobs-workers -b {own.address}")
        until("Kafka has deleted the topic", lambda: "jobs" not in ottla(f"topic list -b {kafka}"))
        ottla(f"mirror --from {own.address} --to {kafka} jobs --group jobs-workers --exit")
        assert ottla(f"queue work jobs --exit -b {kafka} -- cat") == "late"
    print("migration from Kafka: verify passes, and fails after one record has changed; a queue goes back")


def with_kafka(folder: Path, version: str) -> None:
    address, controller = free_addresses(2)
    single = {f"{topic}.replication.factor": 1 for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")}
    least = {f"{topic}.min.isr": 1 for topic in ("transaction.state.log", "share.coordinator.state.topic")}
    settings = {**voter_settings(0, [address], [controller]), **SMALL, **single, **least}
    with KafkaNode(folder / "kafka", settings, binary=kafka_jars("server", version)).launch(), node(folder / "ottla") as own:
        until("Kafka listens", lambda: socket.create_connection(("127.0.0.1", int(address.split(":")[1]))).close() is None)
        migrate_from_kafka(folder, address)
        ottla(f"topic create t -p 3 -c retention.ms=123456789 -b {address} --timeout {LIMIT_SECONDS}")
        for turn, codec in enumerate(CODECS):
            ottla(f"produce t -K : -Z -H codec={codec} -z {codec} -b {address}", lines(turn * 4000, 4000))
            abort_a_transaction(address, "t")
        read = ottla(f"consume t -g readers -n 7000 -f %k\\n -b {address}").split()
        ottla(f"mirror t -g readers --exit --from {address} --to {own.address}")
        count = assert_copied(address, own.address, "t")
        back = f"--from {own.address} --to {address} --prefix back. t -g readers"
        assert "delete that one first" in ottla(f"mirror {back} --exit", code=1)
        ottla(f"topic delete t -b {address}")
        until("Kafka has deleted the topic", lambda: not re.search(r"^t\b", ottla(f"topic list -b {address}"), re.MULTILINE))
        with Mirror(folder / "mirror", f"{back} --rate 200KB").launch() as mirror:
            assert mirror.line('created topic "back.t"')
            until("the mirror has written", lambda: ottla(f"consume back.t -e --isolation uncommitted -f x -b {address}"))
        ottla(f"mirror {back} --exit")
        assert assert_copied(own.address, address, "t", "back.t") == count
        assert "123456789" in ottla(f"topic describe back.t -o json -b {address}")
        rest = ottla(f"consume back.t -g readers -e -f %k\\n -b {address}").split()
        assert set(read + rest) == {record["key"] for record in records(own.address, "t")} and len(read + rest) == count
        print(f"Kafka {version} to Ottla and back: {count} records are equal, and a group reads each once")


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
                for check in (logins_and_nodes, guide, rights, revoked_rights, slow_link):
                    check(Path(name))
        except BaseException:
            for log in Path(name).glob("*/node.log"):
                print(f"--- {log.parent.name}\n{log.read_text(errors='replace')[-2000:]}", file=sys.stderr)
            raise


if __name__ == "__main__":
    main()

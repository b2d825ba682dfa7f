#!/usr/bin/env python3
"""Lets a broker join, one die for good and two disks fill, under load and with no command, in a cluster of the binary $OTTLA.

Prints the time of each cure and the p99 of acknowledgements, checks that no record is lost, and plots replicas and bytes.
Each log directory is a small file system of its own, so this needs root. It also needs confluent-kafka.
"""

import argparse
import collections
import contextlib
import dataclasses
import json
import os
import pathlib
import random
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable

import confluent_kafka as kafka
from confluent_kafka import admin

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
from harness import Node, free_addresses, ottla_binary

MIB = 1 << 20
DISK_BYTES = 1024 * MIB
# The partitions of each topic, and the size of its records.
TOPICS = {"orders": (12, 4000), "clicks": (12, 1000), "audit": (6, 200)}
BROKERS = range(1, 6)
JOINS, DIES, FILLS = 5, 3, 4
COLOURS = ["#0072b2", "#e69f00", "#009e73", "#cc79a7", "#d55e00"]
CURE_SECONDS_MAX = 90


@dataclasses.dataclass
class Sample:
    at: float
    replicas: dict[int, float]
    mib: dict[int, float]
    # The replicas of each topic on each broker.
    by_topic: dict[str, collections.Counter[int]]
    is_calm: bool


class Cluster:
    """Node 1 is the controller and a broker. Node 4 has two disks."""

    def __init__(self, folder: pathlib.Path, file_system: str, ending: contextlib.ExitStack) -> None:
        *self.addresses, controller, self.http = free_addresses(len(BROKERS) + 2)
        self.nodes, self.disks = {}, {}
        for node, address in zip(BROKERS, self.addresses, strict=True):
            self.disks[node] = [mounted(folder / f"disk-{node}-{at}", file_system, ending) for at in range(2 if node == FILLS else 1)]
            settings = {
                "node.id": node,
                "process.roles": "broker,controller" if node == 1 else "broker",
                "listeners": f"PLAINTEXT://{address}" + f",CONTROLLER://{controller}" * (node == 1),
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": f"1@{controller}",
                "log.dirs": ",".join(str(disk / "data") for disk in self.disks[node]),
                "min.insync.replicas": 2,
                "ottla.http.listen": self.http if node == 1 else "off",
                "ottla.balance": "on",
                "ottla.balance.interval.ms": 500,
                "ottla.balance.absent.ms": 5000,
            }
            self.nodes[node] = ending.enter_context(Node(folder / f"node-{node}", settings))
        self.client = {"bootstrap.servers": self.addresses[0], "log_level": 0}

    def sample(self) -> Sample:
        words = [ottla_binary(), "kafka-log-dirs", "--describe", "--bootstrap-server", self.addresses[0]]
        listed = subprocess.run(words, capture_output=True, text=True, check=True, timeout=30).stdout.splitlines()[-1]
        sizes = {one["broker"]: [part["size"] for disk in one["logDirs"] for part in disk["partitions"]] for one in json.loads(listed)["brokers"]}
        topics = admin.AdminClient(self.client).list_topics(timeout=10).topics
        by_topic = {name: collections.Counter(node for part in topics[name].partitions.values() for node in part.replicas) for name in TOPICS}
        is_whole = all(len(part.isrs) == len(part.replicas) == 3 for name in TOPICS for part in topics[name].partitions.values())
        with urllib.request.urlopen(f"http://{self.http}/console/cluster/balance?format=json", timeout=10) as answer:
            page = json.load(answer)
        return Sample(
            at=time.monotonic(),
            replicas={node: sum(counts[node] for counts in by_topic.values()) for node in BROKERS},
            mib={node: sum(sizes.get(node, [])) / MIB for node in BROKERS},
            by_topic=by_topic,
            is_calm=is_whole and page["has_planned"] and not page["moves_total"] and not page["waits"],
        )


def mounted(path: pathlib.Path, file_system: str, ending: contextlib.ExitStack) -> pathlib.Path:
    path.mkdir()
    source = ["-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs"]
    if file_system == "ext4":
        source = ["-o", "loop", f"{path}.img"]
        subprocess.run(["mkfs.ext4", "-q", "-m0", "-Elazy_itable_init=0", source[-1], f"{DISK_BYTES >> 10}k"], check=True, capture_output=True)
    subprocess.run(["mount", *source, path], check=True)
    ending.callback(lambda: subprocess.run(["umount", path], check=True))
    return path


def used_share(disk: pathlib.Path) -> float:
    found = os.statvfs(disk)
    return 1 - found.f_bavail / found.f_blocks


def replica_bytes(disk: pathlib.Path) -> int:
    return sum(file.stat().st_size for name in TOPICS for file in disk.glob(f"data/{name}-*/*.log"))


def is_relieved(disk: pathlib.Path) -> bool:
    return used_share(disk) < 0.8 or not replica_bytes(disk)


def fill(disk: pathlib.Path) -> None:
    """Another program takes space, until the disk is so far over 80 % that half of its replicas make the difference."""
    found = os.statvfs(disk)
    with open(disk / "ballast", "wb") as file:
        os.posix_fallocate(file.fileno(), 0, int((0.8 - used_share(disk)) * found.f_blocks * found.f_frsize) + replica_bytes(disk) // 2)


class Load:
    """An idempotent producer with acks=all. Each record has its number as key."""

    def __init__(self, cluster: Cluster) -> None:
        self.producer = kafka.Producer({**cluster.client, "enable.idempotence": True, "linger.ms": 0})
        self.random, self.sent, self.is_over = random.Random(1), 0, False
        # The place of each key. librdkafka names no offset for a retried record that a later acknowledgement has covered.
        self.acknowledged: dict[bytes, tuple[str, int, int | None]] = {}
        # The time of each acknowledgement, and the seconds that it took.
        self.waits: list[tuple[float, float]] = []

    def send(self, scale: int = 1) -> None:
        topic = self.random.choice(list(TOPICS))
        partitions, size = TOPICS[topic]
        self.producer.produce(topic, bytes(size * scale), str(self.sent), self.random.randrange(partitions), on_delivery=self.note)
        self.sent += 1

    def note(self, error: kafka.KafkaError | None, record: kafka.Message) -> None:
        if not error:
            offset = record.offset()
            self.acknowledged[record.key()] = record.topic(), record.partition(), None if offset is None or offset < 0 else offset
            self.waits.append((time.monotonic(), record.latency()))

    def preload(self, mib: int) -> None:
        scale, mean = 20, sum(size for _, size in TOPICS.values()) // len(TOPICS)
        for count in range(mib * MIB // (scale * mean)):
            self.send(scale)
            if count % 200 == 0:
                self.producer.flush()
        self.producer.flush()

    def run(self, rate: int) -> None:
        due = time.monotonic()
        while not self.is_over:
            self.send()
            due += 1 / rate
            while (left := due - time.monotonic()) > 0:
                self.producer.poll(0)
                time.sleep(min(left, 0.002))
        self.producer.flush(60)

    def p99_ms(self, begin: float, end: float) -> float:
        waits = sorted(wait for at, wait in self.waits if begin <= at <= end)
        return waits[len(waits) * 99 // 100] * 1000


def read_all(cluster: Cluster) -> dict[tuple[str, int, int], bytes]:
    consumer = kafka.Consumer({**cluster.client, "group.id": "check", "enable.auto.commit": False, "enable.partition.eof": True})
    partitions = [kafka.TopicPartition(name, at, kafka.OFFSET_BEGINNING) for name, (count, _) in TOPICS.items() for at in range(count)]
    consumer.assign(partitions)
    found, ends, deadline = {}, 0, time.monotonic() + 60
    while ends < len(partitions) and time.monotonic() < deadline:
        for record in consumer.consume(1000, 0.2):
            if record.error():
                ends += record.error().code() == kafka.KafkaError._PARTITION_EOF
            else:
                found[record.topic(), record.partition(), record.offset()] = record.key()
    consumer.close()
    return found


def plot(samples: list[Sample], events: list[tuple[float, str]]) -> str:
    first, last = samples[0].at, samples[-1].at

    def x(at: float) -> float:
        return round(50 + 800 * (at - first) / (last - first), 1)

    parts = ['<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 940 520" font-family="sans-serif" font-size="12">']
    parts.append('<rect width="940" height="520" fill="white"/>')
    for top, title, values in [(50, "replicas", [one.replicas for one in samples]), (290, "MiB", [one.mib for one in samples])]:
        most = max(max(one.values()) for one in values)
        parts.append(f'<path d="M50 {top}v200h800" fill="none" stroke="#888"/><text x="54" y="{top - 6}" font-weight="bold">{title}</text>')
        parts += [f'<text x="44" y="{top + 204 - 200 * share}" text-anchor="end">{most * share:.0f}</text>' for share in (0, 0.5, 1)]
        for node, colour in zip(BROKERS, COLOURS, strict=True):
            points = " ".join(f"{x(one.at)},{top + 200 - 200 * value[node] / most:.1f}" for one, value in zip(samples, values, strict=True))
            parts.append(f'<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="2"/>')
            parts.append(f'<text x="865" y="{top + 18 * node}" fill="{colour}">broker {node}</text>')
    for count, (at, name) in enumerate(events):
        parts.append(f'<path d="M{x(at)} 30V490" stroke="#888" stroke-dasharray="4"/><text x="{x(at)}" y="{12 + count % 2 * 14}">{name}</text>')
    parts += [f'<text x="{x(first + at)}" y="508" text-anchor="middle">{at} s</text>' for at in range(0, int(last - first) + 1, 10)]
    return "\n".join([*parts, "</svg>\n"])


def watch(cluster: Cluster, samples: list[Sample], is_done: Callable[[Sample], bool]) -> None:
    deadline = time.monotonic() + CURE_SECONDS_MAX
    while True:
        time.sleep(0.5)
        samples.append(cluster.sample())
        for number, node in cluster.nodes.items():
            if node.process and number != DIES and not node.alive():
                sys.exit(f"node {number} has ended:\n{''.join(node.log[-20:])}")
        if samples[-1].is_calm and is_done(samples[-1]):
            return
        if time.monotonic() > deadline:
            sys.exit(f"no cure within {CURE_SECONDS_MAX} s: {samples[-1]}\n{''.join(cluster.nodes[1].log[-40:])}")


def steps(cluster: Cluster) -> list[tuple[str, Callable[[], object], Callable[[Sample], bool]]]:
    """Each event with its deed and the sign of its cure."""
    one, other = cluster.disks[FILLS]
    return [
        (f"broker {JOINS} joins", cluster.nodes[JOINS].start, lambda now: now.replicas[JOINS] > 0),
        (f"broker {DIES} dies", cluster.nodes[DIES].kill, lambda now: now.replicas[DIES] == 0),
        (f"a disk of {FILLS} fills", lambda: fill(one), lambda _: is_relieved(one)),
        ("its other disk fills", lambda: fill(other), lambda _: is_relieved(other)),
    ]


def measure(cluster: Cluster, load: Load, samples: list[Sample]) -> list[tuple[float, str]]:
    began, events = time.monotonic(), []
    watch(cluster, samples, lambda now: now.at > began + 10)
    quiet = load.p99_ms(began + 2, time.monotonic())
    print(f"quiet: p99 {quiet:.1f} ms")
    for name, deed, is_cured in steps(cluster):
        before, at = samples[-1], time.monotonic()
        events.append((at, name))
        deed()
        watch(cluster, samples, is_cured)
        # The time of the moves begins with the last sample before one. The failover after a kill is no part of it.
        moved = next((one.at for one in samples if one.at > at and one.replicas != before.replicas), at)
        p99, now = load.p99_ms(max(at, moved - 1), time.monotonic()), samples[-1]
        live = [node for node in BROKERS if now.replicas[node]]
        mean = sum(now.mib[node] for node in live) / len(live)
        print(
            f"{name}: cured in {now.at - at:.1f} s; p99 {p99:.1f} ms, {p99 / quiet:.1f} times quiet; replicas {list(now.replicas.values())}, "
            f"of a topic at most {max(max(one[node] for node in live) - min(one[node] for node in live) for one in now.by_topic.values())} apart; "
            f"bytes at most {max(abs(now.mib[node] / mean - 1) for node in live):.0%} from the mean"
        )
    return events


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mib", type=int, default=300, help="records before the first event")
    parser.add_argument("--rate", type=int, default=500, help="records a second")
    parser.add_argument("--file-system", choices=["ext4", "tmpfs"], default="ext4", help="ext4 needs loop devices")
    parser.add_argument("--plot", type=pathlib.Path, default=pathlib.Path("balance.svg"))
    options = parser.parse_args()
    with contextlib.ExitStack() as ending:
        cluster = Cluster(pathlib.Path(ending.enter_context(tempfile.TemporaryDirectory())), options.file_system, ending)
        for node in BROKERS[:-1]:
            cluster.nodes[node].start()
        creator = admin.AdminClient(cluster.client)
        for made in creator.create_topics([admin.NewTopic(name, count, 3) for name, (count, _) in TOPICS.items()]).values():
            made.result(30)
        load, samples = Load(cluster), list[Sample]()
        load.preload(options.mib)
        writer = threading.Thread(target=load.run, args=[options.rate], daemon=True)
        writer.start()
        events = measure(cluster, load, samples)
        load.is_over = True
        writer.join()
        options.plot.write_text(plot(samples, events))
        found = read_all(cluster)
        places = {key: place for place, key in found.items()}
        lost = sum(key not in places or (place[2] is not None and places[key] != place) for key, place in load.acknowledged.items())
        unplaced = sum(place[2] is None for place in load.acknowledged.values())
        moves = collections.Counter(line.rsplit(": ", 1)[1].split(" bytes=")[0] for line in cluster.nodes[1].log if "the balancer moves" in line)
        print(f"moves: {dict(moves)}")
        print(f"{load.sent} records sent, {len(load.acknowledged)} acknowledged ({unplaced} without an offset), {len(found)} read, {lost} lost")
        sys.exit(0 if lost == 0 and load.sent == len(load.acknowledged) == len(found) else 1)


if __name__ == "__main__":
    main()

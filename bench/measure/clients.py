"""Runs the clients: librdkafka, Kafka's Java client, kafkajs, and the lean client `ottla-bench`."""
from __future__ import annotations

import contextlib
import json
import os
import pathlib
import re
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any

import brokers
import machine
from brokers import Cluster
from tools import HERE, Tools, output

Figures = dict[str, float]
RECORD_BYTES = 1024

# Prints the seconds that each acknowledgement took. With a fourth argument it first writes to each partition, and so connects to all leaders.
LIBRDKAFKA = """
import itertools, os, sys, threading, time, confluent_kafka
producer = confluent_kafka.Producer({"bootstrap.servers": sys.argv[1], "log_level": 0, "linger.ms": os.environ["LINGER_MS"]})
threading.Thread(target=lambda: [producer.poll(1) for _ in itertools.count()], daemon=True).start()
if sys.argv[4:]:
    for partition in producer.list_topics(sys.argv[2]).topics[sys.argv[2]].partitions:
        producer.produce(sys.argv[2], b"", partition=partition)
begin = time.monotonic()
for count in itertools.count():
    time.sleep(max(begin + count / 100 - time.monotonic(), 0))
    told = lambda error, _, sent=time.monotonic(): error or print(time.monotonic() - sent, flush=True)
    producer.produce(sys.argv[2], bytes(1024), partition=int(sys.argv[3]), on_delivery=told)
"""
KAFKAJS = """
const [brokers, topic, partition] = process.argv.slice(1)
const producer = new (require('kafkajs').Kafka)({ brokers: brokers.split(','), logLevel: 0 }).producer()
const send = () => producer.send({ topic, messages: [{ partition: Number(partition), value: Buffer.alloc(1024) }] })
producer.connect().then(() => setInterval(() => send().then(() => console.log(), () => {}), 10))
"""


class Ticker:
    """A producer with its defaults that sends 100 records a second, in a process of its own."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self.process = process
        # The time of each acknowledgement, and the seconds that it took if the client tells them.
        self.acknowledged: list[tuple[float, float]] = []
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self) -> None:
        for line in self.process.stdout or ():
            self.acknowledged.append((time.monotonic(), float(line.strip() or 0)))

    def has_record_since(self, moment: float) -> bool:
        if self.process.poll() is not None:
            raise RuntimeError(f"a producer ended with {self.process.returncode}")
        return any(at - took > moment for at, took in self.acknowledged[-1:])

    def latency(self, begin: float) -> Figures:
        """Percentiles of the records that were sent from `begin` until now."""
        end = time.monotonic()
        brokers.wait(lambda: self.has_record_since(end))
        took = sorted(took * 1e3 for at, took in self.acknowledged if begin <= at - took <= end)
        return {"p50_ms": took[len(took) // 2], "p99_ms": took[(len(took) * 99 - 1) // 100], "max_ms": took[-1], "records": len(took)}


class Clients:
    """The clients of a run, and the size of its loads as a share of the full one."""

    def __init__(self, tools: Tools, generator: pathlib.Path, folder: pathlib.Path, scale: float) -> None:
        self.tools, self.generator, self.folder, self.scale = tools, generator, folder, scale
        self.certificates = folder / "certificates"
        # The time that kafkajs computes between two awaited sends. Each such load replaces this guess.
        self.kafkajs_pause_us = 400.0
        self.jvm: subprocess.Popen[str] | None = None

    def seconds(self, full: float) -> float:
        return max(full * self.scale, min(full, 0.5))

    def count(self, full: int) -> int:
        return max(int(full * self.scale), 1)

    def lean(self, cluster: Cluster, command: str, topic: str, *words: object, seconds: float, warm_up: float = 0) -> Any:
        leader = cluster.leader(topic)
        return json.loads(output(self.generator, command, "--topic", topic, *words, "--bootstrap", leader.address, "--pid", leader.pid,
                                 "--seconds", self.seconds(seconds), "--warm-up", self.seconds(warm_up), "-o", "json"))

    def load(self, cluster: Cluster, topic: str, megabytes: int, partitions: int = 1) -> None:
        """Fills a topic as cheaply as possible."""
        self.lean(cluster, "fetch", topic, "--partitions", partitions, "--batch-bytes", 262_144,
                  "--record-bytes", RECORD_BYTES, "--consumers", 0, "--preload-mb", self.count(megabytes), seconds=0.1)

    def produce(self, cluster: Cluster, topic: str, partitions: int, count: int, size: int, *settings: str, is_tls: bool = False) -> Figures:
        # rdkafka_performance changes three defaults of the library.
        found = self.librdkafka(cluster, count, size, is_tls, "-P", "-t", topic, "-s", size,
                                "-X", "linger.ms=5", "-X", "retries=2147483647", "-X", "retry.backoff.ms=100", *settings)
        # A retry may have written a record twice.
        if not brokers.wait(lambda: (cluster.count(topic, partitions) or 0) >= count, 5):
            raise RuntimeError(f"{count} records were sent, but the topic has {cluster.count(topic, partitions)}")
        return found

    def consume(self, cluster: Cluster, topic: str, count: int, is_tls: bool = False) -> Figures:
        # With its default, librdkafka rests for a second whenever its queue is full, and the broker's speed would not show.
        return self.librdkafka(cluster, count, RECORD_BYTES, is_tls, "-C", "-t", topic, "-p", 0, "-o", "beginning",
                               "-X", "fetch.queue.backoff.ms=1")

    def librdkafka(self, cluster: Cluster, count: int, size: int, is_tls: bool, *words: object) -> Figures:
        secure = ["-b", f"127.0.0.1:{cluster.nodes[0].port + brokers.TLS}", "-X", "security.protocol=ssl",
                  "-X", f"ssl.ca.location={self.certificates / 'ca.pem'}"]
        window = cluster.window()
        # The program at times counts one sent record too few, and then ends with 1. The number of delivered ones is checked below.
        text = output(self.tools.performance, *(secure if is_tls else ["-b", cluster.addresses]), "-c", count, "-X", "log_level=3", *words,
                      exit_codes=(0, 1))
        used, gigabytes = window.end(), count * size / 1e9
        # The last such line covers all records, without the start and the end of the program.
        done, milliseconds = re.findall(r"(\d+) (?:delivered|messages \(\d+ bytes\) consumed).*? in (\d+)ms", text)[-1]
        if int(done) < count:
            raise RuntimeError(f"rdkafka_performance ended after {done} of {count} records")
        return {**per_gigabyte(used, gigabytes), "mb_per_s": gigabytes * 1e6 / max(int(milliseconds), 1),
                "wall_mb_per_s": gigabytes * 1e3 / used["seconds"]}

    def python(self, cluster: Cluster, load: str, *words: object) -> Figures:
        """Runs a load of producers.py."""
        found: Figures = json.loads(output("env", f"PYTHONPATH={self.tools.python}", sys.executable, HERE / "producers.py", load,
                                           cluster.addresses, *words))
        return found

    def java(self, cluster: Cluster, load: str, topic: str, partitions: int, number: int = 0, seconds: float = 0) -> Figures:
        """Runs a load of Loads.java."""
        # A heap that grows would stop the clients for its new pages.
        self.jvm = self.jvm or subprocess.Popen(["java", "-Xms768m", "-Xmx768m", "-XX:+AlwaysPreTouch", "-cp", self.tools.classes, "Loads"],
                                                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        print(load, cluster.addresses, topic, partitions, number, seconds, file=self.jvm.stdin, flush=True)
        self.java_line("begin")
        window = cluster.window()
        found: Figures = json.loads(self.java_line("{"))
        used = window.end()
        self.java_line("done")
        return {**found, "cpu_s_per_gb": used["cpu_s"] / found["bytes"] * 1e9} if found else {}

    def java_line(self, start: str) -> str:
        assert self.jvm and self.jvm.stdout
        line = self.jvm.stdout.readline()
        if not line.startswith(start):
            raise RuntimeError(f"the Java client failed: {line.strip()}")
        return line

    def stop_java(self) -> None:
        if self.jvm:
            self.jvm.kill()
            self.jvm.wait()
        self.jvm = None

    @contextlib.contextmanager
    def ticker(self, cluster: Cluster, topic: str, partition: int = 0, client: str = "librdkafka", linger_ms: int = 5) -> Iterator[Ticker]:
        """Yields once the producer has its first acknowledgement. `linger_ms` is for librdkafka, whose default is 5."""
        words = [cluster.addresses, topic, str(partition)]
        command = {"librdkafka": [sys.executable, "-c", LIBRDKAFKA, *words], "librdkafka_all": [sys.executable, "-c", LIBRDKAFKA, *words, "all"],
                   "java": ["java", "-cp", self.tools.classes, "Loads", *words], "kafkajs": ["node", "-e", KAFKAJS, *words]}[client]
        variables = {**os.environ, "PYTHONPATH": str(self.tools.python), "NODE_PATH": str(self.tools.node_modules), "LINGER_MS": str(linger_ms)}
        process = subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        try:
            ticker = Ticker(process)
            brokers.wait(lambda: ticker.has_record_since(0))
            yield ticker
        finally:
            process.kill()
            process.wait()

    def settle(self) -> float:
        return machine.wait_for_idle(4 * self.scale)


def per_gigabyte(used: Figures, gigabytes: float) -> Figures:
    costs = {f"{key}_per_gb": value / gigabytes for key, value in used.items() if "cpu_s" in key}
    return {**costs, **{f"{key}_per_byte": used[key] / 1e9 / gigabytes for key in ("disk_read", "disk_written")}}


def prefixed(**parts: Figures) -> Figures:
    return {f"{name}_{key}": value for name, part in parts.items() for key, value in part.items()}

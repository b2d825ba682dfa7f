#!/usr/bin/env python3
"""Groups grow from 2 to 50 members, which leave and die under load. Prints one `ok` or `not ok` line per client and protocol.

A host is a process with members of one client library. It reads the lines `join NAME` and `leave NAME`. Its members print
`NAME owns P`, `NAME drops P`, `NAME reads P FIRST NEXT` and `NAME commits P NEXT`. All hosts of a group append to one file, so
that file has the true order of events.
"""
from __future__ import annotations

import collections
import concurrent.futures
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

BOOTSTRAP = os.environ["BOOTSTRAP"]
PARTITIONS = 60
LIMIT_S = 240
PROTOCOLS = ["eager", "cooperative", "consumer"]
HOSTS = {
    "Java": ["java", "-XX:TieredStopAtLevel=1", "-Dlog4j2.configurationFile=java/log.properties", "-cp", "java/target/libs/*",
             "java/Members.java"],
    "librdkafka": [sys.executable, "python/members.py"],
    "franz-go": ["franz-go/franz-go"],
}


class Group:
    """The hosts of one group, its producer, and the state that follows from their lines."""

    def __init__(self, name: str, command: list[str], path: pathlib.Path) -> None:
        self.name, self.path = name, path
        with open(path, "ab") as out:
            self.hosts = {host: subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out, text=True) for host in "ab"}
        self.producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})
        self.members: set[str] = set()
        self.owners: dict[int, str] = {}
        self.sent, self.read, self.committed = (collections.Counter[int]() for _ in range(3))
        self.judged_bytes = 0

    def order(self, verb: str, host: str, numbers: range) -> None:
        for member in (f"{host}{number}" for number in numbers):
            print(verb, member, file=self.hosts[host].stdin, flush=True)
            self.members ^= {member}

    def kill(self, host: str) -> None:
        self.hosts[host].kill()
        self.hosts[host].wait()
        with open(self.path, "a") as out:
            print(host, "dies", -1, file=out)
        self.members = {member for member in self.members if member[0] != host}

    def judge(self, member: str, verb: str, partition: int, *offsets: int) -> None:
        if verb == "dies":
            self.owners = {index: owner for index, owner in self.owners.items() if owner[0] != member}
        elif verb == "owns":
            owner = self.owners.setdefault(partition, member)
            assert owner == member, f"{owner} and {member} own partition {partition}"
        elif verb == "drops" and self.owners.get(partition) == member:
            del self.owners[partition]
        elif verb == "reads":
            low, high = self.committed[partition], self.read[partition]
            assert low <= offsets[0] <= high, f"{member} reads partition {partition} at {offsets[0]}; {low} is committed, {high} read"
            self.read[partition] = max(high, offsets[1])
        elif verb == "commits":
            self.committed[partition] = max(self.committed[partition], offsets[0])

    def until(self, what: str, holds: Callable[[], bool]) -> None:
        end = time.monotonic() + LIMIT_S
        while not holds():
            assert time.monotonic() < end, f"never: {what}"
            for _ in range(5):
                partition = sum(self.sent.values()) % PARTITIONS
                self.producer.produce(self.name, b"record", partition=partition)
                self.sent[partition] += 1
            self.producer.poll(0)
            time.sleep(0.1)
            with open(self.path, "rb") as lines:
                lines.seek(self.judged_bytes)
                for line in lines.read().split(b"\n")[:-1]:
                    self.judged_bytes += len(line) + 1
                    member, verb, *numbers = line.decode().split()
                    self.judge(member, verb, *map(int, numbers))

    def settle(self) -> None:
        self.until(f"{len(self.members)} members share the partitions",
                   lambda: len(self.owners) == PARTITIONS and set(self.owners.values()) == self.members)
        sent = self.sent.copy()
        self.until("the records so far are committed", lambda: not sent - self.committed)

    def live(self) -> None:
        for numbers in (range(1), range(1, 5), range(5, 25)):
            self.order("join", "a", numbers)
            self.order("join", "b", numbers)
            self.settle()
        self.order("leave", "a", range(10))
        self.order("join", "b", range(25, 30))
        self.settle()
        self.kill("b")
        self.order("join", "a", range(25, 30))
        self.settle()
        self.order("leave", "a", range(10, 28))
        self.settle()


def check(client: str, protocol: str) -> bool:
    name = f"churn-{client}-{protocol}-{os.getpid()}"
    admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
    admin.create_topics([NewTopic(name, PARTITIONS)])[name].result(60)
    with tempfile.TemporaryDirectory() as folder:
        group = Group(name, [*HOSTS[client], name, protocol], pathlib.Path(folder) / "events")
        try:
            group.live()
            print(f"ok {client}, {protocol}: {sum(group.committed.values())} records committed", flush=True)
            return True
        except AssertionError as error:
            print(f"not ok {client}, {protocol}: {error}", flush=True)
            return False
        finally:
            for host in group.hosts:
                group.kill(host)


if __name__ == "__main__":
    with concurrent.futures.ThreadPoolExecutor(len(HOSTS)) as pool:
        checks = [pool.submit(check, client, protocol) for protocol in PROTOCOLS for client in HOSTS]
    sys.exit(not all(one.result() for one in checks))

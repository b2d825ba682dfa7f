"""A process with the share consumers of one client, and the events that they report.

The process prints `ready`, and reads `start NAME TOPIC KEY=VALUE...` and `stop NAME`. The value of a record tells a worker what to do: an id, and
then one step for each delivery; the last step repeats. The steps are `accept` (the default), `release`, `reject`, and three that
accept later: `slow` (50 ms), `hold` (when the worker stops) and `renew` (18 s with renewals; only Java).

A worker reports `got`, then `accept`, `release` or `reject` before it tells the broker, and `finished`, `released` or `refused`
after the broker's answer.
"""

import collections
import os
import pathlib
import subprocess
import sys
import threading
from typing import NamedTuple, Self

HERE = pathlib.Path(__file__).resolve().parent
CLIENTS = ["Java", "librdkafka"]
JAVA = [
    "java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
    f"-Dlog4j2.configurationFile={HERE.parent}/java/log.properties", "-cp", f"{HERE.parent}/java/target/libs/*",
]  # fmt: skip
ERRORS = None if os.environ.get("VERBOSE") else subprocess.DEVNULL


class Event(NamedTuple):
    kind: str
    worker: str
    partition: int
    offset: int
    deliveries: int
    time_ms: int
    # The first word of the record's value.
    id: str


class Workers:
    """Workers are called GROUP/NUMBER. Leaving the `with` block kills them."""

    def __init__(self, client: str, bootstrap: str) -> None:
        program = [*JAVA, str(HERE / "Worker.java")] if client == "Java" else [sys.executable, str(HERE / "worker.py")]
        self.client, self.bootstrap = client, bootstrap
        self.process = subprocess.Popen([*program, bootstrap], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=ERRORS, bufsize=0)
        assert self.process.stdout and self.process.stdout.readline() == b"ready\n", f"the workers of {client} did not start"
        # By group.
        self.events: dict[str, list[Event]] = collections.defaultdict(list)
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self) -> None:
        assert self.process.stdout
        with open(self.process.stdout.fileno(), closefd=False) as lines:
            for line in lines:
                kind, worker, partition, offset, deliveries, time_ms, first, *_ = line.split()
                event = Event(kind, worker, int(partition), int(offset), int(deliveries), int(time_ms), first)
                self.events[worker.split("/")[0]].append(event)

    def order(self, *words: str) -> None:
        assert self.process.stdin and self.process.poll() is None, "the process of the workers has ended"
        self.process.stdin.write(" ".join(words).encode() + b"\n")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

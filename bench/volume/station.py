"""One node on the volume, and the Java producers that load it."""

from __future__ import annotations

import contextlib
import dataclasses
import itertools
import os
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from cluster import Cluster
from figures import Side
from sides import KAFKA_VERSION
from waiting import wait_until

from harness import LIMIT_SECONDS, kafka_jars

# With the defaults, the files of one load would be removed or compacted during another.
SETTINGS = {"log.segment.delete.delay.ms": 100, "log.cleaner.backoff.ms": 100}


@dataclasses.dataclass(frozen=True)
class Traffic:
    """The fields of a line for KeyedLoad.java. The last two have the producer's defaults."""

    producers: int
    mb_per_second: int
    seconds: int
    batch_bytes: int = 16_384
    linger_ms: int = 5


@dataclasses.dataclass(frozen=True)
class Sample:
    mb: float
    seconds: float
    p99_ms: float
    # The rate of the work beside the producers.
    other_mb_per_second: float | None


@contextlib.contextmanager
def java_producers() -> Iterator[subprocess.Popen[str]]:
    jars = kafka_jars("server", KAFKA_VERSION)
    # Without a logger, the client prints nothing between the program's lines.
    classes = ":".join(map(str, [jars / f"kafka-clients-{KAFKA_VERSION}.jar", *jars.glob("slf4j-api-*.jar")]))
    words = ["java", "-cp", classes, str(Path(__file__).with_name("KeyedLoad.java"))]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


class Station:
    """The node and its files last until `ending` is closed."""

    def __init__(self, side: Side, flush: str, volume: Path, java: subprocess.Popen[str], ending: contextlib.ExitStack) -> None:
        self.java = java
        self.data = Path(ending.enter_context(tempfile.TemporaryDirectory(dir=volume)))
        folder = Path(ending.enter_context(tempfile.TemporaryDirectory()))
        self.cluster = Cluster(side, folder, {**SETTINGS, "log.dirs": self.data, "ottla.flush": flush}, None, ending, voters=1)
        self.cluster.start(1)
        self._names = (f"load{number}" for number in itertools.count())
        self._topics: list[str] = []

    def create(self, partitions: int, settings: Mapping[str, object] | None = None) -> str:
        topic = next(self._names)
        self._topics.append(topic)
        self.cluster.create(topic, [[1]] * partitions, settings)
        self.send(topic, Traffic(1, 1, 1))
        self.sync()
        return topic

    def send(self, topic: str, traffic: Traffic, other_work: Callable[[], float] | None = None) -> Sample:
        assert self.java.stdout
        watchdog = threading.Timer(traffic.seconds + 2 * LIMIT_SECONDS, self.java.kill)
        watchdog.start()
        try:
            print(self.cluster.bootstrap, topic, *dataclasses.astuple(traffic), file=self.java.stdin, flush=True)
            has_begun = self.java.stdout.readline()
            other_rate = other_work() if other_work and has_begun else None
            figures = self.java.stdout.readline().split()
        finally:
            watchdog.cancel()
        if not figures:
            raise RuntimeError("the Java producers have failed, or have not ended in time")
        mb, seconds, p99_ms = map(float, figures)
        return Sample(mb, seconds, p99_ms, other_rate)

    def segments(self, topic: str, partition: int | str = "*") -> list[Path]:
        return list(self.data.glob(f"{topic}-{partition}/*.log"))

    def size_mb(self, topic: str, partition: int | str = "*") -> float:
        total = 0
        for path in self.segments(topic, partition):
            with contextlib.suppress(FileNotFoundError):
                total += path.stat().st_size
        return total / 1e6

    def evict(self, topic: str) -> None:
        self.sync()
        for path in self.segments(topic):
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def delete_topics(self) -> None:
        for deletion in self.cluster.admin.delete_topics(self._topics, request_timeout=LIMIT_SECONDS).values():
            deletion.result()
        self._topics = []
        wait_until("the topics' folders are gone", lambda: not any(self.data.glob("load*")))
        self.sync()

    def sync(self) -> None:
        subprocess.run(["sync", "--file-system", self.data], check=True, timeout=LIMIT_SECONDS)

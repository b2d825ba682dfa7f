"""The loads of docs/benchmarks/cloud-volume.md."""

from __future__ import annotations

import subprocess
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource
from station import Sample, Station, Traffic
from waiting import wait_until

from harness import LIMIT_SECONDS

Load = Callable[[Station], Sample]

LARGE_BATCHES = {"batch_bytes": 1_000_000, "linger_ms": 10}
BACKLOG_MB = 1000
BACKLOG_PARTITIONS = 4
IMPORT_MB = 600
IMPORT_RECORD_BYTES = 10_000
# The modest producers run alone for this long.
LEAD_SECONDS = 2
# A compaction counts as complete once each partition has lost a quarter, and the topic has then kept its size for this long.
SETTLED_SECONDS = 5


def alone(partitions: int, traffic: Traffic) -> Load:
    return lambda station: station.send(station.create(partitions), traffic)


def beside(station: Station, seconds: int, mb: float, work: Callable[[], float]) -> Sample:
    """Measures modest producers beside work on `mb`, which returns the time of its end."""

    def rate() -> float:
        time.sleep(LEAD_SECONDS)
        began = time.monotonic()
        return mb / (work() - began)

    return station.send(station.create(12), Traffic(2, 5, seconds), rate)


def beside_import(station: Station) -> Sample:
    topic = station.create(6)
    lines = b"\n".rjust(IMPORT_RECORD_BYTES, b"x") * (IMPORT_MB * 1_000_000 // IMPORT_RECORD_BYTES)
    with tempfile.NamedTemporaryFile(dir="/dev/shm") as file:
        file.write(lines)
        file.flush()
        return beside(station, 12, IMPORT_MB, lambda: kcat(station, f"-P -t {topic} -l {file.name}"))


def beside_replay(station: Station) -> Sample:
    topic = backlog(station)

    def read(partition: int) -> float:
        return kcat(station, f"-C -t {topic} -p {partition} -e -q -f %o -X queued.max.messages.kbytes=1000000 -X fetch.wait.max.ms=10")

    with ThreadPoolExecutor(BACKLOG_PARTITIONS) as threads:
        return beside(station, 12, station.size_mb(topic), lambda: max(threads.map(read, range(BACKLOG_PARTITIONS))))


def beside_compaction(station: Station) -> Sample:
    topic = backlog(station)
    sizes = [(station.size_mb(topic), time.monotonic())]

    def has_settled() -> bool:
        if (size := station.size_mb(topic)) < sizes[-1][0]:
            sizes.append((size, time.monotonic()))
        largest = max(station.size_mb(topic, partition) for partition in range(BACKLOG_PARTITIONS))
        return largest < 0.75 * sizes[0][0] / BACKLOG_PARTITIONS and time.monotonic() > sizes[-1][1] + SETTLED_SECONDS

    def compact() -> float:
        policy = ConfigEntry("cleanup.policy", "compact", incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource("topic", topic, incremental_configs=[policy])
        station.cluster.admin.incremental_alter_configs([resource])[resource].result()
        wait_until("the topic is compacted", has_settled)
        return sizes[-1][1]

    return beside(station, 20, sizes[0][0], compact)


def backlog(station: Station) -> str:
    """Creates a topic whose records are only on the volume."""
    topic = station.create(BACKLOG_PARTITIONS, {"segment.bytes": 64 << 20})
    sent_mb = 0.0
    while seconds := round((BACKLOG_MB - sent_mb) / 100):
        sent_mb += station.send(topic, Traffic(1, 100, seconds, **LARGE_BATCHES)).mb
    wait_until("the records are in segments", lambda: station.size_mb(topic) >= sent_mb)
    station.evict(topic)
    return topic


def kcat(station: Station, words: str) -> float:
    """Returns the time at which kcat has ended."""
    subprocess.run(["kcat", "-b", station.cluster.bootstrap, *words.split()], stdout=subprocess.DEVNULL, check=True, timeout=LIMIT_SECONDS)
    return time.monotonic()


WARM_UP = alone(24, Traffic(2, 20, 12))
LOADS: dict[str, Load] = {
    "20-mb": alone(100, Traffic(2, 20, 20)),
    "60-mb": alone(24, Traffic(2, 60, 20)),
    # This outlasts the 30 s after which the kernel begins to write Kafka's pages.
    "90-mb": alone(24, Traffic(2, 90, 45)),
    "2000-partitions": alone(2000, Traffic(2, 5, 40)),
    "flood": alone(24, Traffic(2, 150, 12)),
    "large-flood": alone(6, Traffic(1, 150, 12, **LARGE_BATCHES)),
    "import": beside_import,
    "replay": beside_replay,
    "compaction": beside_compaction,
}

"""What a routine works with: a cluster under load, the operator's commands, and the clock of its recovery."""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

import disks
from cluster import NODES_MAX, Cluster
from figures import Figures, Side
from harness.commands import QUIET, attempt
from harness.links import SlowLinks
from ledger import ALL_PER_SECOND, Ledger
from waiting import wait_until

from harness import LIMIT_SECONDS


@dataclasses.dataclass(frozen=True)
class Network:
    """The rate of each node's link, and the sizes that go with it."""

    bytes_per_second: int
    record_bytes: int
    fetch_bytes: int


# The steady producers use 45 % of a link.
NARROW = Network(500_000, record_bytes=round(0.45 * 500_000 / ALL_PER_SECOND), fetch_bytes=49_152)
# For routines that fill disks or a store. The steady producers add next to nothing to those bytes.
WIDE = Network(16_000_000, record_bytes=100, fetch_bytes=262_144)
DISK_BYTES = 512 * disks.MIB
SETTINGS = QUIET | {
    "min.insync.replicas": 2,
    "offsets.topic.replication.factor": 3,
    "group.initial.rebalance.delay.ms": 0,
    "broker.heartbeat.interval.ms": 500,
    "broker.session.timeout.ms": 4000,
    "replica.lag.time.max.ms": 10_000,
    "replica.fetch.backoff.ms": 200,
}
# On a busy machine, a node that waits for a processor must not count as dead or slow.
SHORT_SETTINGS = SETTINGS | {"broker.session.timeout.ms": 9000, "replica.lag.time.max.ms": 30_000, "ottla.replica.delay.max.ms": 10_000}
# A rate or a median needs at least this time.
RECOVERY_SECONDS_MIN = 4
# A record counts as refused if its producer has had no answer for this long. The short form must bear a busy machine.
PATIENCE_SECONDS = 10


class Stage:
    """A routine calls `prepare`, may then change nodes, and calls `begin`. It has one block `recovery`."""

    cluster: Cluster
    ledger: Ledger

    def __init__(self, side: Side, folder: Path, is_short: bool, ending: contextlib.ExitStack) -> None:
        self.side = side
        self.folder = folder
        self.is_short = is_short
        self.ending = ending
        self.patience_seconds = LIMIT_SECONDS if is_short else PATIENCE_SECONDS
        self.settings = SHORT_SETTINGS if is_short else SETTINGS
        self.figures = Figures()
        self.disks: dict[int, Path] = {}

    def prepare(self, network: Network, settings: Mapping[str, object] | None = None, disk_bytes: int | None = None) -> Cluster:
        """Each node gets a disk in memory, so that neither the speed nor the free space of the machine's disk matters.

        If the machine allows no mounts, a routine that names no size uses plain folders.
        """
        self.network = network
        self.links = SlowLinks({} if self.is_short else dict.fromkeys(range(1, NODES_MAX + 1), network.bytes_per_second))
        settings = self.settings | {"replica.fetch.max.bytes": network.fetch_bytes} | dict(settings or {})
        self.cluster = Cluster(self.side, self.folder, settings, self.links, self.ending)
        for number, node in self.cluster.nodes.items():
            self.disks[number] = node.folder / "disk"
            if disk_bytes or disks.may_mount():
                disks.mount(self.disks[number], disk_bytes or DISK_BYTES)
            self.cluster.configure(number, {"log.dirs": self.disks[number] / "data"})
        return self.cluster

    def begin(self, nodes: int = 3) -> None:
        """Starts the nodes and the applications."""
        self.cluster.start(*range(1, nodes + 1))
        self.ledger = Ledger(self.cluster, self.network.record_bytes, self.patience_seconds)
        self.wait_until_in_sync()
        self._began = time.monotonic()

    def write_backlog(self, link_seconds: float) -> None:
        """Writes at once what a link carries in this time. This stands for a longer stop, or for an older topic."""
        total_bytes = self.network.bytes_per_second * (1 if self.is_short else link_seconds)
        with self.links.lifted():
            self.ledger.write(self.ledger.all.flow.topic, self.ledger.all.flow.partitions, total_bytes, self.network.record_bytes)

    @contextlib.contextmanager
    def recovery(self, copies_to: int | None = None) -> Iterator[None]:
        """Times the block and the wait until all replicas are in sync. The producers' rate and median wait are of this time."""
        first = time.monotonic()
        copied = self.links.limited_bytes.copy()
        yield
        self.wait_until_in_sync()
        if not self.is_short:
            self.figures.in_sync_seconds = time.monotonic() - first
            time.sleep(max(0, first + RECOVERY_SECONDS_MIN - time.monotonic()))
            if copies_to and self.links.limited_bytes[copies_to] == copied[copies_to]:
                raise RuntimeError(f"node {copies_to} has fetched nothing over its limited link")
        self._recovery = (first, time.monotonic())

    def wait_until_in_sync(self) -> None:
        wait_until("all replicas are in sync", self.cluster.is_in_sync, 0.2)

    def command(self, words: str, may_repeat: bool = False) -> bool:
        """Runs a command of the operator. A failure is a figure, and the routine goes on.

        A command that moves replicas stops while a broker is slow or its disk still seems full, and is meant to be run again. With
        `may_repeat`, it has failed only if it still does so after the time of patience.
        """
        deadline = None
        while (done := attempt(words, OTTLA_BOOTSTRAP=self.cluster.bootstrap)).returncode != 0:
            print(f"ottla {words}: {done.stdout}{done.stderr}", flush=True)
            deadline = deadline or time.monotonic() + self.patience_seconds
            if not may_repeat or time.monotonic() >= deadline:
                self.figures.failed_commands.append(f"ottla {words}: {' '.join((done.stderr or done.stdout).split())[-400:]}")
                return False
            time.sleep(1)
        return True

    def end(self) -> None:
        self.ledger.audit(self.figures)
        self.cluster.check_processes()
        if not self.is_short:
            self.ledger.note_times(self.figures, self._began, self._recovery)

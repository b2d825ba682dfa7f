"""What a row works with: a cluster with a modest client, and the measurements around its overload."""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

import disks
import floods
from cluster import Cluster
from figures import Side
from ledger import Ledger
from outcome import BUDGET_MIB, Outcome
from probes import is_ready, probing
from readers import MEMBERS, read_whole
from stage import PATIENCE_SECONDS, SETTINGS, SHORT_SETTINGS
from waiting import wait_until, within

from harness import LIMIT_SECONDS, free_addresses, raw

FLOOD_TOPIC = "flood"
# A disk takes only the memory that its files need.
DISK_BYTES = 8192 * disks.MIB
RECORD_BYTES = 100
# The modest producers send 150 records a second, so that a p99 rests on more than ten records.
PACE = 5
# Twice the session of a broker, so that missing heartbeats get it fenced.
FLOOD_SECONDS = 8
SHORT_FLOOD_SECONDS = 2
JVM_WARM_UP_SECONDS = 3
# The default timeout of a kubelet's probe.
READY_SECONDS = 1
# The short form takes only this much silence for a fault, because it must bear a busy machine.
SHORT_SILENCE_SECONDS = 30
# In a normal cluster, all partitions of the modest client acknowledge a new record in this time.
NORMAL_FLOW_SECONDS = 0.5
RECOVERY_SECONDS_MAX = 30
ELECTED = "this node is the active controller now"


class Testbed:
    """A row calls `prepare`, may then change nodes, and calls `begin`. It has one block `watching`, with its overload inside."""

    cluster: Cluster
    ledger: Ledger

    def __init__(self, side: Side, node_count: int, folder: Path, is_short: bool) -> None:
        self.side = side
        self.node_ids = range(1, node_count + 1)
        self.folder = folder
        self.is_short = is_short
        self.ending = contextlib.ExitStack()
        self.outcome = Outcome()
        self.acknowledged: floods.Acknowledged = {}
        self.flood_partitions = 0

    def prepare(self, settings: Mapping[str, object] | None = None) -> Cluster:
        count = len(self.node_ids)
        own = {
            "ottla.memory.budget": BUDGET_MIB * disks.MIB,
            "min.insync.replicas": min(2, count),
            "offsets.topic.replication.factor": count,
            "auto.leader.rebalance.enable": "false",
        }
        usual = SHORT_SETTINGS if self.is_short else SETTINGS
        self.cluster = Cluster(self.side, self.folder, {**usual, **own, **(settings or {})}, None, self.ending, count)
        for node, http in zip(self.node_ids, free_addresses(count), strict=True):
            if disks.may_mount():
                disks.mount(self.disk(node), DISK_BYTES)
            self.cluster.configure(node, {"log.dirs": self.disk(node) / "data", "ottla.http.listen": http})
        return self.cluster

    def begin(self) -> None:
        """Starts the nodes and the modest client. Its producers keep their rate during a stall, so that the p99 shows the stall."""
        self.cluster.start(*self.node_ids)
        patience_seconds = LIMIT_SECONDS if self.is_short else PATIENCE_SECONDS
        self.ledger = Ledger(self.cluster, RECORD_BYTES, patience_seconds, 1 if self.is_short else PACE, LIMIT_SECONDS)
        shares = self.ledger.group.shares
        partitions = sum(writer.flow.partitions for writer in self.ledger.writers)
        wait_until("the group is stable", lambda: len(shares) == MEMBERS and sum(shares.values()) == partitions)
        wait_until("the cluster is normal", self._is_normal)
        if self.cluster.is_kafka:
            time.sleep(JVM_WARM_UP_SECONDS)
        elif not self._logged(r"broker \d+ unfenced") or not self._logged(ELECTED):
            raise RuntimeError("the nodes' logs lack the lines by which this check counts fenced nodes and elections")
        with raw.connect(self.port(1)) as connection:
            self.controller: int = raw.quorum_leader(connection)

    def disk(self, node: int) -> Path:
        return self.cluster.nodes[node].folder / "disk"

    def port(self, node: int) -> int:
        return int(self.cluster.addresses[node].rpartition(":")[2])

    def create_flood_topic(self, replicas: list[list[int]], settings: Mapping[str, object] | None = None) -> None:
        self.cluster.create(FLOOD_TOPIC, replicas, settings)
        self.flood_partitions = len(replicas)

    @contextlib.contextmanager
    def watching(self, restarted: int | None = None) -> Iterator[None]:
        """Counts what happens in the block and until all is normal again. The node `restarted` may be fenced and not ready."""
        steady = [node for node in self.node_ids if node != restarted]
        before = self._count_events(steady)
        with probing([self.cluster.nodes[node] for node in steady], SHORT_SILENCE_SECONDS if self.is_short else READY_SECONDS, self.outcome):
            yield
        ended = time.monotonic()
        if self.is_short:
            wait_until("the cluster is normal again", self._is_normal)
        else:
            within(RECOVERY_SECONDS_MAX, self._is_normal)
            self.outcome.normal_seconds = time.monotonic() - ended
        for name, count in self._count_events(steady).items():
            setattr(self.outcome, name, count - before[name])

    def flood(self, flood: floods.Flood) -> tuple[float, float]:
        """Runs the flood that overloads the nodes. Returns the times between which it had its full strength."""
        began = time.monotonic()
        with floods.running(flood, self.acknowledged):
            strong = time.monotonic()
            time.sleep(SHORT_FLOOD_SECONDS if self.is_short else max(1, began + FLOOD_SECONDS - strong))
            self.note_overload(began)
        return strong, self._overloaded[1]

    def note_overload(self, began: float) -> None:
        """The last step while the overload lasts."""
        self.outcome.stalled = int(not self.ledger.flows_within(SHORT_SILENCE_SECONDS if self.is_short else FLOOD_SECONDS))
        self._overloaded = (began, time.monotonic())

    def end(self) -> None:
        if not self.outcome.leader_changes:
            self.ledger.at_risk = set()
        self.ledger.audit(self.outcome)
        if not self.is_short:
            first, last = self._overloaded
            notes = [note for writer in self.ledger.writers for note in writer.acknowledged.values()]
            waits_ms = sorted(1000 * (note.at - note.sent_at) for note in notes if first <= note.sent_at <= last)
            if waits_ms:
                self.outcome.p99_ms = waits_ms[len(waits_ms) * 99 // 100]
                self.outcome.longest_ms = waits_ms[-1]
        records = read_whole(FLOOD_TOPIC, self.flood_partitions, self.cluster.client) if self.flood_partitions else ()
        self.outcome.acknowledged_flood = len(self.acknowledged)
        self.outcome.lost_flood = len(self.acknowledged.keys() - {key for key, _ in records})
        self.cluster.check_processes()

    def _is_normal(self) -> bool:
        if not self.cluster.is_in_sync() or not all(is_ready(self.cluster.nodes[node], READY_SECONDS) for node in self.node_ids):
            return False
        for node in self.node_ids:
            floods.connect(self.port(node), 1)[0].close()
        return self.ledger.flows_within(SHORT_SILENCE_SECONDS if self.is_short else NORMAL_FLOW_SECONDS)

    def _count_events(self, steady: list[int]) -> dict[str, int]:
        """Totals since the start, by the name of their figure. Logs and epochs also show what polling would miss."""
        with raw.connect(self.port(steady[0])) as connection:
            epochs = sum(sum(raw.leader_epochs(connection, writer.flow.topic).values()) for writer in self.ledger.writers)
        counts = {"leader_changes": epochs, "revocations": self.ledger.group.revocations}
        if self.cluster.is_kafka:
            return counts
        return counts | {"fenced": sum(len(self._logged(f"broker {node} fenced")) for node in steady), "elections": len(self._logged(ELECTED))}

    def _logged(self, pattern: str) -> list[str]:
        return [line for node in self.node_ids for line in self.cluster.nodes[node].log if re.search(pattern, line)]

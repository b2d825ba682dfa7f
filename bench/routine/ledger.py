"""The applications of a routine, and the figures that follow from their notes."""

from __future__ import annotations

import collections
import contextlib
import statistics
import time
from collections.abc import Iterator

from cluster import Cluster
from figures import Figures
from readers import Group, read_whole
from tally import lost_and_repeated
from waiting import wait_until, within
from writer import Flow, Writer

from harness import LIMIT_SECONDS

ALL_PER_SECOND = 20
ONE_PER_SECOND = 10
ONE_RECORD_BYTES = 100
BULK_UNDER_WAY = 16


class Ledger:
    """Two steady producers, each with a topic of its own, and a group that reads both.

    `pace` multiplies their rates. Each has at most the records of `under_way_seconds` under way.
    """

    def __init__(self, cluster: Cluster, record_bytes: int, patience_seconds: float, pace: int = 1, under_way_seconds: int = 1) -> None:
        self.cluster = cluster
        self.patience_seconds = patience_seconds
        replicas = cluster.spread()
        for topic in ("orders", "clicks"):
            cluster.create(topic, replicas)
        rate_all = pace * ALL_PER_SECOND
        rate_one = pace * ONE_PER_SECOND
        self.all = Writer("all", Flow("orders", len(replicas), record_bytes, rate_all, rate_all * under_way_seconds), cluster.client)
        self.one = Writer("one", Flow("clicks", len(replicas), ONE_RECORD_BYTES, rate_one, rate_one * under_way_seconds, acks="1"), cluster.client)
        self.writers = [self.all, self.one]
        # The topics from which retention removes records, so that the audit cannot expect them.
        self.expiring: set[str] = set()
        # The records of acks=1 that may be lost. With None, all of them may.
        self.at_risk: set[int] | None = None
        self.group = Group(["orders", "clicks"], cluster.client)
        self.wait_for_flow()
        wait_until("the group reads", lambda: self.group.keys)

    def write(self, topic: str, partitions: int, total_bytes: float, record_bytes: int, bytes_per_second: float = 1e9) -> None:
        """Writes so much with acks=all, beside the steady producers."""
        flow = Flow(topic, partitions, record_bytes, bytes_per_second / record_bytes, BULK_UNDER_WAY, count=round(total_bytes / record_bytes))
        self.writers.append(Writer(f"bulk{len(self.writers)}", flow, self.cluster.client))
        self.writers[-1].finish(self.patience_seconds)

    def wait_for_flow(self) -> None:
        if not self.flows_within(LIMIT_SECONDS):
            raise TimeoutError(f"not within {LIMIT_SECONDS} s: both producers get acknowledgements")

    def flows_within(self, seconds: float) -> bool:
        """Whether each partition acknowledges a new record of its steady producer in this time."""
        turns = [(writer, range(writer.sent, writer.sent + writer.flow.partitions)) for writer in (self.all, self.one)]
        return within(seconds, lambda: all(n in writer.acknowledged for writer, turn in turns for n in turn), 0.02)

    @contextlib.contextmanager
    def change_of_leaders(self) -> Iterator[None]:
        """A routine that uses this promises that it replaces leaders only in these blocks.

        A new leader may lack the last records of acks=1, in Kafka too, so their loss is a matter of chance. That excuses the
        records that were sent until the block's end, unless the group had them at its start, which shows that they were committed.
        """
        read = self.group.keys.copy()
        yield
        self.at_risk = (self.at_risk or set()) | {number for number in range(self.one.sent) if self.one.key(number) not in read}

    def audit(self, figures: Figures) -> None:
        """Stops the producers, and compares their notes with the logs and with the group's notes."""
        for writer in (self.all, self.one):
            writer.finish(self.patience_seconds)
        figures.refused = sum(writer.refused for writer in self.writers)
        writers = {writer.name: writer for writer in self.writers if writer.flow.topic not in self.expiring}
        found = collections.defaultdict(list)
        due_to_group = set()
        for topic, partitions in {(writer.flow.topic, writer.flow.partitions) for writer in writers.values()}:
            for key, value in read_whole(topic, partitions, self.cluster.client):
                name, number = key.decode().split()
                if value != writers[name].value:
                    raise RuntimeError(f"the record {key!r} of the topic {topic} has another value than was sent")
                found[name].append(int(number))
                if topic in (self.all.flow.topic, self.one.flow.topic):
                    due_to_group.add(key)
        counts = {name: lost_and_repeated(writer.acknowledged, found[name]) for name, writer in writers.items()}
        figures.lost_one, figures.repeated_one = counts.pop(self.one.name)
        promised = set() if self.at_risk is None else self.one.acknowledged.keys() - self.at_risk
        figures.dropped_one = lost_and_repeated(promised, found[self.one.name])[0]
        figures.lost_all, figures.repeated_all = map(sum, zip(*counts.values(), strict=True))
        within(LIMIT_SECONDS, lambda: due_to_group <= self.group.keys)
        figures.unread = len(due_to_group - self.group.keys)

    def note_times(self, figures: Figures, began: float, recovery: tuple[float, float]) -> None:
        figures.rate_all, figures.p50_all_ms, figures.longest_all_ms = times(self.all, began, recovery)
        figures.rate_one, figures.p50_one_ms, figures.longest_one_ms = times(self.one, began, recovery)


def times(writer: Writer, began: float, recovery: tuple[float, float]) -> tuple[float, float, float]:
    """The rate and the median wait during the recovery, and the longest wait since `began`. Waits are in milliseconds."""
    first, last = recovery
    notes = [one for one in writer.acknowledged.values() if one.sent_at >= began]
    rate = sum(first <= one.at <= last for one in notes) / (last - first)
    # A producer without any acknowledgement has waited for the whole time.
    waits = [one.at - one.sent_at for one in notes if one.at >= first and one.sent_at <= last] or [time.monotonic() - first]
    return rate, 1000 * statistics.median(waits), 1000 * max([one.at - one.sent_at for one in notes] + waits)

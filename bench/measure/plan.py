"""All cells in the order of a run, with the nodes that they share and the time that they take."""
from __future__ import annotations

import functools
import re
from collections.abc import Callable
from typing import NamedTuple

import background
import capacity
import failover
import followers
import loads
import messaging
import retention
import scale
import sends
import throughput
from brokers import Cluster
from clients import Clients, Figures

# Sets of nodes. Each sample of the first gets a new node that is not started; the others last for all their cells.
NEW, ONE, TWO_DIRECTORIES, THREE = "new nodes", "one node", "two directories", "three nodes"
# Each table of `capacity.PROCESSORS` also has a set, which is named like it: one node, on that many processors.
# Three new nodes for each sample. These samples mostly wait, so they all run at the same time, at the end, and share their `seconds`.
WAITING = DEFAULTS, SHORT_SESSION, NAMESPACES = "three new nodes", "a short session", "network namespaces"
SOAK = "three new nodes for the soak"
# A run that is short of time leaves out the wanted steps first.
NEEDED, WANTED = range(2)
WARM_UP = "warm_up"
ROUNDS = 3
# These cells run only if `--cells` names them.
LONG = ("unbroken", "soak", "retention", "capped", "logged_in", "awaited_idle_3", "follower_slow", "follower_cut")
# Kafka and Ottla, each as it ships and with the other's promise. `tables.NAMES` explains the letters.
BOTH_PROMISES = "KOFN"
# The earlier release runs beside these variants of Ottla.
EARLIER = {"O": "P", "N": "Q"}

Measure = Callable[[Clients, Cluster], Figures]


class Step(NamedTuple):
    """One round of a cell: a sample of each variant. `seconds` is the mean time of a sample on two slow processors."""

    nodes: str
    cell: str
    measure: Measure
    variants: str
    seconds: float
    rank: int = NEEDED
    # A step that does not count is a warm-up. Kafka repeats it until its JVM is warm.
    counts: bool = True

    @property
    def total_s(self) -> float:
        """A warm-up of Kafka usually takes four rounds."""
        return self.seconds * (len(self.variants) + (0 if self.counts else 3 * self.variants.count("K")))

    @property
    def choice(self) -> str:
        """The name by which `--cells` chooses this step. One name chooses all loads of a table of capacity."""
        return self.cell.partition(": ")[0]

    @property
    def load(self) -> str:
        """Empty unless this step belongs to a table of capacity."""
        return self.cell.partition(": ")[2]


def rounds(nodes: str, cell: str, measure: Measure, variants: str, seconds: float, rank: int = NEEDED) -> list[Step]:
    """Kafka's JVM first compiles the code for this shape of load."""
    step = Step(nodes, cell, measure, variants, seconds, rank)
    return [step._replace(variants="K", counts=False), *[step] * ROUNDS]


def warm_up(nodes: str) -> Step:
    """Its time includes the start of the nodes."""
    return Step(nodes, WARM_UP, throughput.warm_up, "KON", 30 if nodes == THREE else 15, counts=False)


def send_steps(nodes: str, suffix: str, count: int, seconds: float) -> list[Step]:
    """The limit runs in turn with the brokers, so that both meet the disk in the same state."""
    awaited = Step(nodes, f"awaited{suffix}", loads.awaited, BOTH_PROMISES, seconds)
    return [awaited._replace(variants="K", counts=False),
            *[awaited, Step(nodes, awaited.cell, functools.partial(sends.limit, nodes=count, pauses=True), "L", 4),
              Step(nodes, f"lean_send{suffix}", sends.lean, "O", 4),
              Step(nodes, f"lean_send{suffix}", functools.partial(sends.limit, nodes=count, pauses=False), "L", 3)] * ROUNDS]


def capacity_steps(table: str) -> list[Step]:
    steps = [warm_up(table)]
    for load in capacity.LOADS:
        sample = Step(table, capacity.cell(table, load), functools.partial(capacity.broker, load=load), "KON", 6, WANTED)
        warming = functools.partial(capacity.broker, load=load, seconds=capacity.WARM_UP_S)
        limit = sample._replace(measure=functools.partial(capacity.limit, table=table, load=load), variants="L")
        steps.append(sample._replace(measure=warming, variants="K", seconds=8, counts=False))
        steps += ([sample, limit] if "limit" in load else [sample]) * ROUNDS
    return steps


def spread(settings: tuple[str, ...], records: int) -> Measure:
    return functools.partial(loads.produce, partitions=loads.MANY_PARTITIONS, settings=settings, records=records)


def hiccup(nodes: str, cell: str, fault: followers.Fault, variants: str, leads_quorum: bool = False) -> Step:
    return Step(nodes, cell, functools.partial(followers.hiccup, fault=fault, leads_quorum=leads_quorum), variants, 24)


STEPS = [
    Step(NEW, "start", scale.start, "KO", 20),
    *[Step(NEW, "start", scale.start, "O", 4)] * 2,
    Step(NEW, "recovery", scale.recovery, "KO", 40),
    Step(NEW, "partitions", scale.partitions, "O", 38),
    *[Step(NEW, "slow_sync", loads.slow_sync, "O", 10, WANTED)] * ROUNDS,

    warm_up(ONE),
    *rounds(ONE, "produce_1k", functools.partial(loads.produce, partitions=6), BOTH_PROMISES, 8),
    *rounds(ONE, "spread", spread(loads.SPREAD, loads.RECORDS), BOTH_PROMISES, 11),
    *rounds(ONE, "small_batches", spread(loads.SMALL_BATCHES, 300_000), BOTH_PROMISES, 10),
    *rounds(ONE, "lz4", functools.partial(loads.compressed, codec="lz4"), BOTH_PROMISES, 8),
    *rounds(ONE, "zstd", functools.partial(loads.compressed, codec="zstd"), BOTH_PROMISES, 10),
    *send_steps(ONE, "", 1, 10),
    *rounds(ONE, "pipeline", sends.pipeline, BOTH_PROMISES, 11),
    *[Step(ONE, "latency", throughput.latency, "KO", 12)] * ROUNDS,
    *rounds(ONE, "one_partition", functools.partial(loads.produce, partitions=1), "KO", 7),
    *rounds(ONE, "tls", functools.partial(loads.produce, partitions=1, is_tls=True), "KO", 8),
    *[Step(ONE, "capped", loads.capped, "KO", 35)] * ROUNDS,
    *rounds(ONE, "tls_fetch", throughput.tls_fetch, "KO", 8),
    Step(ONE, "backlog", throughput.backlog, "K", 17, counts=False),
    *[Step(ONE, "backlog", throughput.backlog, "KO", 17), Step(ONE, "limit", throughput.limit, "L", 12)] * ROUNDS,
    *rounds(ONE, "transactions", throughput.transactions, "KO", 7, WANTED),
    *rounds(ONE, "fixed_16", messaging.fixed, BOTH_PROMISES, 9, WANTED),
    *[Step(ONE, "logged_in", scale.logged_in, "KO", 31)] * ROUNDS,

    warm_up(TWO_DIRECTORIES),
    *[Step(TWO_DIRECTORIES, "compaction", background.compaction, BOTH_PROMISES, 27),
      Step(TWO_DIRECTORIES, "deletion", background.deletion, BOTH_PROMISES, 21)] * ROUNDS,
    Step(TWO_DIRECTORIES, "retention", retention.broker, BOTH_PROMISES, retention.LOAD_S),
    Step(TWO_DIRECTORIES, "retention", retention.plain, "L", retention.LOAD_S),

    warm_up(THREE),
    *rounds(THREE, "spread_3", spread(loads.SPREAD, 300_000), BOTH_PROMISES, 12),
    *send_steps(THREE, "_3", 3, 13),
    *rounds(THREE, "awaited_idle_3", loads.awaited_beside_idle, "KO", 40),
    Step(THREE, "steady", failover.steady, "KO", 22, WANTED),
    *rounds(THREE, "replicated", throughput.replicated, "KO", 9),
    *rounds(THREE, "requests_3", throughput.requests, "KO", 5),
    *[Step(THREE, "catch_up", background.catch_up, "KO", 22, WANTED)] * ROUNDS,
    Step(THREE, "unbroken", followers.unbroken, "O", followers.LOAD_S),
    hiccup(THREE, "follower_frozen", followers.frozen, "KO"),
    hiccup(THREE, "follower_frozen_quorum", followers.frozen, "KO", leads_quorum=True),
    hiccup(THREE, "follower_slow", followers.slow_disk, "O"),
    # These come last: a JVM that starts again is cold.
    Step(THREE, "kill", failover.kill_quorum_leader, "KO", 45),
    Step(THREE, "kill", failover.kill_other_leader, "KO", 45),
    Step(THREE, "kill", failover.kill_quorum_leader, "O", 10),
    Step(THREE, "kill", failover.kill_other_leader, "O", 10),

    *(step for table in capacity.PROCESSORS for step in capacity_steps(table)),

    Step(SOAK, "soak", scale.soak, "O", scale.SOAK_S),

    Step(DEFAULTS, "freeze", failover.freeze, "KO", 70),
    Step(SHORT_SESSION, "freeze_short", failover.freeze, "O", 30),
    Step(NAMESPACES, "cut", failover.cut, "KO", 70),
    hiccup(NAMESPACES, "follower_cut", followers.cut_off, "KO"),
]
CELLS = list(dict.fromkeys(step.choice for step in STEPS if step.cell != WARM_UP))


def at_once(waiting: list[Step]) -> list[list[Step]]:
    """The samples that run at the same time. A follower's hiccup is too short to be measured beside the starts of other clusters."""
    alone = [step for step in waiting if step.cell == "follower_cut"]
    return [[step for step in waiting if step not in alone], *([step._replace(variants=one)] for step in alone for one in step.variants)]


def chosen(cells: list[str], pattern: str, variants: str, is_once: bool) -> list[Step]:
    """The steps of these cells and variants, with the warm-up of the nodes that they use. `pattern` selects the loads of capacity."""
    steps = [with_variants(step, variants) for step in STEPS
             if step.choice in (*cells, WARM_UP) and (not step.load or re.search(pattern, step.load))]
    used = {(step.nodes, program(one)) for step in steps if step.counts for one in step.variants}
    steps = [step._replace(variants="".join(one for one in step.variants if (step.nodes, program(one)) in used)) for step in steps]
    if is_once:
        steps = [step for at, step in enumerate(steps) if (step.counts or step.cell == WARM_UP) and not earlier_rounds(steps, at)]
    return [step for step in steps if step.variants]


def with_variants(step: Step, variants: str) -> Step:
    """The earlier release joins every step of Ottla but those that run at the same time."""
    offered = "".join(one + ("" if step.nodes in WAITING else EARLIER.get(one, "")) for one in step.variants)
    wanted = variants if step.counts else "".join(map(program, variants))
    return step._replace(variants="".join(one for one in offered if one in wanted))


def program(variant: str) -> str:
    """The variant whose nodes serve this one. `flush.messages` is a setting of topics, so Kafka needs no further nodes for it."""
    return variant.replace("F", "K")


def earlier_rounds(steps: list[Step], at: int) -> int:
    def kind(step: Step) -> tuple[str, str, str, bool]:
        return step.nodes, step.cell, step.variants, step.counts

    return sum(kind(earlier) == kind(steps[at]) for earlier in steps[:at])

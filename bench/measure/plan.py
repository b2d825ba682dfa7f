"""All cells in the order of a run, with the nodes that they share and the time that they take."""
from __future__ import annotations

import functools
from collections.abc import Callable
from typing import NamedTuple

import background
import disk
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
# Three new nodes for each sample. These samples mostly wait, so they all run at the same time, at the end, and share their `seconds`.
WAITING = DEFAULTS, SHORT_SESSION, NAMESPACES = "three new nodes", "a short session", "network namespaces"
SOAK = "three new nodes for the soak"
# A run that is short of time leaves out the steps of the last rank first.
NEEDED, WANTED, SPARE = range(3)
WARM_UP = "warm_up"
# Rounds of a cell that measures latency or compares the cost of bytes.
ROUNDS = 5
LOAD_ROUNDS = 3
# These cells run only if `--cells` names them.
LONG = ("unbroken", "soak", "retention", "capped")


class Step(NamedTuple):
    """One round of a cell: a sample of each variant. `seconds` is the time of all of them on two processors."""

    nodes: str
    cell: str
    measure: Callable[[Clients, Cluster], Figures]
    variants: str
    seconds: float
    rank: int = NEEDED
    # The figures of a step that only warms a JVM do not count.
    counts: bool = True


def messaging_steps(nodes: str, suffix: str) -> list[Step]:
    fixed = {count: functools.partial(messaging.fixed, partitions=count) for count in (1, 16, 100)}
    return [Step(nodes, f"highest{suffix}", messaging.highest, "K", 13, WANTED, counts=False),
            Step(nodes, f"fixed_16{suffix}", fixed[16], "KO", 17, WANTED, counts=False),
            *[Step(nodes, f"fixed_16{suffix}", fixed[16], "KFO", 26, WANTED)] * ROUNDS,
            Step(nodes, f"highest{suffix}", messaging.highest, "KFO", 32, WANTED),
            Step(nodes, f"drain{suffix}", messaging.drain, "KFO", 28, WANTED),
            *[Step(nodes, f"fixed_1{suffix}", fixed[1], "KFO", 26, WANTED),
              Step(nodes, f"fixed_100{suffix}", fixed[100], "KFO", 29, WANTED)] * ROUNDS]


def load_steps(nodes: str, cell: str, measure: Callable[[Clients, Cluster], Figures], seconds: float) -> list[Step]:
    """Kafka's first round does not count: its JVM compiles the code for this shape of load."""
    return [Step(nodes, cell, measure, "K", seconds / 2, counts=False), *[Step(nodes, cell, measure, "KO", seconds)] * LOAD_ROUNDS]


def send_steps(nodes: str, suffix: str, count: int) -> list[Step]:
    return [Step(nodes, f"awaited{suffix}", functools.partial(sends.limit, nodes=count, pause_us=sends.KAFKAJS_PAUSE_US), "L", 5),
            Step(nodes, f"lean_send{suffix}", sends.lean, "O", 4),
            Step(nodes, f"lean_send{suffix}", functools.partial(sends.limit, nodes=count, pause_us=0), "L", 4)] * LOAD_ROUNDS


def hiccup(nodes: str, cell: str, fault: followers.Fault, variants: str, leads_quorum: bool = False) -> Step:
    return Step(nodes, cell, functools.partial(followers.hiccup, fault=fault, leads_quorum=leads_quorum), variants, 28 * len(variants))


STEPS = [
    Step(NEW, "start", scale.start, "KO", 18),
    *[Step(NEW, "start", scale.start, "O", 4)] * 2,
    Step(NEW, "recovery", scale.recovery, "KO", 70),
    *[Step(NEW, "partitions", scale.partitions, "O", 40)] * ROUNDS,
    *[Step(NEW, "disk", disk.alone, "L", 45)] * LOAD_ROUNDS,
    *[Step(NEW, "slow_sync", loads.slow_sync, "O", 12)] * LOAD_ROUNDS,

    Step(ONE, WARM_UP, throughput.warm_up, "KO", 30),
    Step(ONE, WARM_UP, throughput.warm_up, "K", 10),
    *load_steps(ONE, "one_partition", functools.partial(loads.produce, partitions=1), 14),
    *load_steps(ONE, "produce_1k", functools.partial(loads.produce, partitions=6), 14),
    *load_steps(ONE, "followed", loads.followed, 18),
    *load_steps(ONE, "spread", functools.partial(loads.produce, partitions=loads.MANY_PARTITIONS, settings=loads.SPREAD), 18),
    *load_steps(ONE, "small_batches", functools.partial(loads.produce, partitions=loads.MANY_PARTITIONS, settings=loads.SMALL_BATCHES), 22),
    *load_steps(ONE, "lz4", functools.partial(loads.compressed, codec="lz4"), 16),
    *load_steps(ONE, "zstd", functools.partial(loads.compressed, codec="zstd"), 20),
    *load_steps(ONE, "awaited", loads.awaited, 20),
    *send_steps(ONE, "", 1),
    *load_steps(ONE, "tls", functools.partial(loads.produce, partitions=1, is_tls=True), 16),
    *[Step(ONE, "capped", loads.capped, "KO", 70)] * LOAD_ROUNDS,
    *[Step(ONE, "backlog", throughput.backlog, "KO", 34), Step(ONE, "limit", throughput.limit, "L", 12)] * ROUNDS,
    *[Step(ONE, "produce_100", throughput.produce_100, "KO", 10),
      Step(ONE, "requests", throughput.requests, "KO", 8), Step(ONE, "latency", throughput.latency, "KO", 23)] * ROUNDS,
    *[Step(ONE, cell, measure, variants, seconds, counts=variants == "KO")
      for cell, measure, seconds in (("tls_fetch", throughput.tls_fetch, 18), ("transactions", throughput.transactions, 16),
                                     ("fan_out", throughput.fan_out, 16))
      for variants in ("K", *["KO"] * ROUNDS)],
    *messaging_steps(ONE, ""),
    *[Step(ONE, "logged_in", scale.logged_in, "KO", 62)] * ROUNDS,

    Step(TWO_DIRECTORIES, WARM_UP, throughput.warm_up, "KO", 30),
    *[Step(TWO_DIRECTORIES, "quiet", background.quiet, "KO", 26),
      Step(TWO_DIRECTORIES, "compaction", background.compaction, "KO", 55),
      Step(TWO_DIRECTORIES, "cold_read", background.cold_read, "KO", 36),
      Step(TWO_DIRECTORIES, "move", background.move, "KO", 42),
      Step(TWO_DIRECTORIES, "deletion", background.deletion, "KO", 38)] * ROUNDS,
    Step(TWO_DIRECTORIES, "retention", retention.broker, "KO", 2 * retention.LOAD_S),
    Step(TWO_DIRECTORIES, "retention", retention.plain, "L", retention.LOAD_S),

    Step(THREE, WARM_UP, throughput.warm_up, "KO", 50),
    *[Step(THREE, WARM_UP, throughput.warm_up, "K", 10)] * 2,
    *load_steps(THREE, "spread_3", functools.partial(loads.produce, partitions=loads.MANY_PARTITIONS, settings=loads.SPREAD, records=600_000), 26),
    *load_steps(THREE, "awaited_3", loads.awaited, 45),
    *send_steps(THREE, "_3", 3),
    Step(THREE, "steady", failover.steady, "KO", 32),
    *[Step(THREE, "replicated", throughput.replicated, "KO", 15), Step(THREE, "requests_3", throughput.requests, "KO", 8),
      Step(THREE, "quiet_3", background.quiet, "KO", 25), Step(THREE, "catch_up", background.catch_up, "KO", 38)] * ROUNDS,
    *messaging_steps(THREE, "_3"),
    Step(THREE, "steady", failover.steady, "KO", 32, SPARE),
    Step(THREE, "unbroken", followers.unbroken, "O", followers.LOAD_S),
    hiccup(THREE, "follower_frozen", followers.frozen, "KO"),
    hiccup(THREE, "follower_frozen_quorum", followers.frozen, "KO", leads_quorum=True),
    hiccup(THREE, "follower_slow", followers.slow_disk, "O"),
    # These come last: a JVM that starts again is cold.
    Step(THREE, "after_election", followers.read_after_election, "KO", 70),
    Step(THREE, "kill", failover.kill_quorum_leader, "KO", 45),
    Step(THREE, "kill", failover.kill_other_leader, "KO", 45),
    Step(THREE, "kill", failover.kill_quorum_leader, "O", 10),
    Step(THREE, "kill", failover.kill_other_leader, "O", 10),

    Step(SOAK, "soak", scale.soak, "O", scale.SOAK_S),

    Step(DEFAULTS, "freeze", failover.freeze, "KO", 120),
    Step(SHORT_SESSION, "freeze_short", failover.freeze, "O", 30),
    Step(NAMESPACES, "cut", failover.cut, "KO", 120),
    hiccup(NAMESPACES, "follower_cut", followers.cut_off, "KO"),
]
CELLS = list(dict.fromkeys(step.cell for step in STEPS if step.cell != WARM_UP))


def at_once(waiting: list[Step]) -> list[list[Step]]:
    """The samples that run at the same time. A follower's hiccup is too short to be measured beside the starts of other clusters."""
    alone = [step for step in waiting if step.cell == "follower_cut"]
    return [[step for step in waiting if step not in alone], *([step._replace(variants=one)] for step in alone for one in step.variants)]


def chosen(cells: list[str], variants: str, is_once: bool) -> list[Step]:
    """The steps of these cells and variants, with the warm-up of their nodes."""
    nodes = {step.nodes for step in STEPS if step.cell in cells}
    steps = [step._replace(variants="".join(one for one in step.variants if one in variants))
             for step in STEPS if step.cell in cells or (step.cell == WARM_UP and step.nodes in nodes)]
    if is_once:
        names = [(step.nodes, step.cell) if step.counts else None for step in steps]
        steps = [step for at, step in enumerate(steps) if step.counts and names.index(names[at]) == at]
    return [step for step in steps if step.variants]

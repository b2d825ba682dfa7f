"""The project's goals for speed. A run prints them, and the docs do not."""
from __future__ import annotations

import math
import operator
from collections.abc import Iterator

from failover import CLIENTS, KILL_CLIENTS
from tables import Results, number

# Ottla's figure divided by Kafka's.
AT_MOST = {"produce_1k.cpu_s_per_gb": 0.15, "produce_100.cpu_s_per_gb": 0.15, "backlog.cached_cpu_s_per_gb": 0.4,
           "backlog.cold_cpu_s_per_gb": 0.4, "backlog.both_cpu_s_per_gb": 0.5, "tls.produce_cpu_s_per_gb": 0.6,
           "lz4.cpu_s_per_gb": 0.5, "zstd.cpu_s_per_gb": 0.5, "replicated.cpu_s_per_gb": 0.3,
           "tls.fetch_cpu_s_per_gb": 0.4, **{f"{cell}.{client}_s": 1 / 3 for cell in ("freeze", "cut") for client in CLIENTS}}
NOT_BELOW = {**dict.fromkeys(["produce_1k.mb_per_s", "produce_100.mb_per_s", "backlog.produce_mb_per_s", "backlog.cached_mb_per_s",
                              "backlog.cold_mb_per_s", "after_election.mb_per_s"], 1.0), "replicated.mb_per_s": 1.1}
# A p99 of Ottla, and the one of which it may be three times as much.
STEADY = {**{f"{cell}.p99_ms": "quiet.p99_ms" for cell in ("compaction", "cold_read", "move", "deletion")}, "catch_up.p99_ms": "quiet_3.p99_ms",
          **{f"{cell}.many_p99_ms": f"{cell}.few_p99_ms" for cell in ("logged_in", "partitions")}}
# Ottla's figure in its worst round.
WORST = {**{f"kill.{client}_s": 0.5 for client in KILL_CLIENTS}, "steady.leader_changes": 0, "unbroken.isr_changes": 0,
         **{f"follower_{fault}.longest_s": 0.5 for fault in ("frozen", "cut", "slow")}, "follower_frozen_quorum.longest_s": 3}
LINGER_MS = 5


def verdicts(results: Results) -> Iterator[str]:
    of = results.median
    for name, least in NOT_BELOW.items():
        yield from verdict(f"{name} / Kafka's", of(name) / of(name, "K"), ">=", least)
    limit = of("backlog.produce_cpu_s_per_gb", "L") + of("backlog.cached_cpu_s_per_gb", "L")
    yield from verdict("backlog.both_cpu_s_per_gb / the limit's", of("backlog.both_cpu_s_per_gb") / limit, "<=", 1.4)
    for key in "mib", "files":
        yield from verdict(f"soak.{key} at the end / after two thirds", of(f"soak.{key}_6") / of(f"soak.{key}_4"), "<=", 1.1)
    for name, goal in AT_MOST.items():
        ottla = results.figure(name, "O")
        yield from verdict(f"{name} / Kafka's", math.inf if ottla and ottla.is_cut else of(name) / of(name, "K"), "<=", goal)
    for name, calm in STEADY.items():
        strict = (of(name) - LINGER_MS) / max(of(calm) - LINGER_MS, 0.1)
        yield from verdict(f"{name} / {calm}", of(name) / of(calm), "<=", 3, f" ({number(strict)} without the client's linger)")
    for name, goal in WORST.items():
        found = results.figure(name, "O")
        yield from verdict(f"{name}, worst round", found.most if found else math.nan, "<=", goal)


def verdict(what: str, value: float, relation: str, goal: float, remark: str = "") -> Iterator[str]:
    if not math.isnan(value):
        is_met = {"<=": operator.le, ">=": operator.ge}[relation](value, goal)
        yield f"{'met' if is_met else 'MISSED':<7}{what}: {'unknown' if math.isinf(value) else number(value)}{remark}, goal {relation} {number(goal)}"

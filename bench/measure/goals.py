"""The project's goals for speed. A run prints them, and the docs do not."""
from __future__ import annotations

import math
import operator
from collections.abc import Iterator

from failover import CLIENTS, KILL_CLIENTS
from tables import Results, number

# Ottla's figure divided by Kafka's.
AT_MOST = {"one_partition.cpu_s_per_gb": 0.3, "produce_1k.cpu_s_per_gb": 0.35, "followed.cpu_s_per_gb": 0.2, "spread.cpu_s_per_gb": 0.5,
           "small_batches.cpu_s_per_gb": 0.3, "lz4.cpu_s_per_gb": 0.75, "awaited.cpu_us": 0.45, "spread_3.cpu_s_per_gb": 0.3,
           "awaited_3.cpu_us": 0.2, "tls.cpu_s_per_gb": 0.6, "produce_100.cpu_s_per_gb": 0.15, "backlog.cached_cpu_s_per_gb": 0.4,
           "backlog.cold_cpu_s_per_gb": 0.4, "backlog.both_cpu_s_per_gb": 0.5, "zstd.cpu_s_per_gb": 0.5, "replicated.cpu_s_per_gb": 0.3,
           "tls_fetch.cpu_s_per_gb": 0.4, **{f"{cell}.{client}_s": 1 / 3 for cell in ("freeze", "cut") for client in CLIENTS}}
NOT_BELOW = {"one_partition.mb_per_s": 1.0, "produce_1k.mb_per_s": 1.05, "followed.mb_per_s": 1.4, "spread.mb_per_s": 1.05,
             "small_batches.mb_per_s": 1.2, "lz4.mb_per_s": 1.0, "awaited.per_s": 0.85, "spread_3.mb_per_s": 1.2, "awaited_3.per_s": 2.0,
             "tls.mb_per_s": 1.0, "replicated.mb_per_s": 1.1,
             **dict.fromkeys(["produce_100.mb_per_s", "backlog.produce_mb_per_s", "backlog.cached_mb_per_s", "backlog.cold_mb_per_s",
                              "after_election.mb_per_s"], 1.0)}
# A p99 of Ottla that may be twice that of a plain program.
NEAR_THE_DISK = ["retention.light_p99_ms", "compaction.p99_ms", "deletion.p99_ms"]
# A p99 of Ottla, and the one of which it may be three times as much.
STEADY = {**{f"{cell}.p99_ms": "quiet.p99_ms" for cell in ("compaction", "cold_read", "move", "deletion")}, "catch_up.p99_ms": "quiet_3.p99_ms",
          **{f"{cell}.many_p99_ms": f"{cell}.few_p99_ms" for cell in ("logged_in", "partitions")}}
# Ottla's figure in its worst round.
WORST = {**{f"kill.{client}_s": 0.5 for client in KILL_CLIENTS}, "steady.leader_changes": 0, "unbroken.isr_changes": 0,
         **{f"follower_{fault}.longest_s": 0.5 for fault in ("frozen", "cut", "slow")}, "follower_frozen_quorum.longest_s": 3}


def verdicts(results: Results) -> Iterator[str]:
    of = results.median
    for name, least in NOT_BELOW.items():
        yield from verdict(f"{name} / Kafka's", of(name) / of(name, "K"), ">=", least)
    limit = of("backlog.produce_cpu_s_per_gb", "L") + of("backlog.cached_cpu_s_per_gb", "L")
    yield from verdict("backlog.both_cpu_s_per_gb / the limit's", of("backlog.both_cpu_s_per_gb") / limit, "<=", 1.4)
    for name in "awaited.cpu_us", "awaited_3.cpu_us", "lean_send.send_us", "lean_send_3.send_us":
        yield from verdict(f"{name} / the limit's", of(name) / of(name, "L"), "<=", 1.5)
    for key in "mib", "files":
        yield from verdict(f"soak.{key} at the end / after two thirds", of(f"soak.{key}_6") / of(f"soak.{key}_4"), "<=", 1.1)
    for name, goal in AT_MOST.items():
        ottla = results.figure(name, "O")
        yield from verdict(f"{name} / Kafka's", math.inf if ottla and ottla.is_cut else of(name) / of(name, "K"), "<=", goal)
    for name, calm in STEADY.items():
        yield from verdict(f"{name} / {calm}", of(name) / of(calm), "<=", 3)
    for name in NEAR_THE_DISK:
        yield from verdict(f"{name} / a plain program's", of(name) / of(name, "L"), "<=", 2)
    for cell in "produce_1k", "spread":
        yield from verdict(f"{cell}.serial_cpu_s_per_gb", of(f"{cell}.serial_cpu_s_per_gb"), "<=", 0.15)
    for key in "one_ms", "same_bytes_ms":
        yield from verdict(f"slow_sync.many_ms / slow_sync.{key}", of("slow_sync.many_ms") / of(f"slow_sync.{key}"), "<=", 2)
    for name, goal in WORST.items():
        found = results.figure(name, "O")
        yield from verdict(f"{name}, worst round", found.most if found else math.nan, "<=", goal)


def verdict(what: str, value: float, relation: str, goal: float) -> Iterator[str]:
    if not math.isnan(value):
        is_met = {"<=": operator.le, ">=": operator.ge}[relation](value, goal)
        yield f"{'met' if is_met else 'MISSED':<7}{what}: {'unknown' if math.isinf(value) else number(value)}, goal {relation} {number(goal)}"

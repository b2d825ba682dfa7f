"""The project's goals for speed. A run prints them, and the docs do not."""
from __future__ import annotations

import math
import operator
import statistics
from collections.abc import Iterator

import capacity
import rules
from failover import CLIENTS, KILL_CLIENTS
from results import Results, number, ratio_text
from tables import TABLES

# Ottla's figure divided by Kafka's.
AT_MOST = {"one_partition.cpu_s_per_gb": 0.3, "produce_1k.cpu_s_per_gb": 0.35, "spread.cpu_s_per_gb": 0.5, "spread_3.cpu_s_per_gb": 0.3,
           "lz4.machine_cpu_s_per_gb": 0.75, "zstd.machine_cpu_s_per_gb": 0.75, "tls.cpu_s_per_gb": 0.6, "backlog.cached_cpu_s_per_gb": 0.4,
           "backlog.cold_cpu_s_per_gb": 0.4, "backlog.both_cpu_s_per_gb": 0.5, "replicated.cpu_s_per_gb": 0.3,
           "tls_fetch.cpu_s_per_gb": 0.4, **{f"{cell}.{client}_s": 1 / 3 for cell in ("freeze", "cut") for client in CLIENTS}}
NOT_BELOW = {"produce_1k.mb_per_s": 1.05, "spread.mb_per_s": 1.05, "spread_3.mb_per_s": 1.2, "replicated.mb_per_s": 1.1,
             **dict.fromkeys(["one_partition.mb_per_s", "lz4.mb_per_s", "zstd.mb_per_s", "tls.mb_per_s", "backlog.produce_mb_per_s",
                              "backlog.cached_mb_per_s", "backlog.cold_mb_per_s"], 1.0)}
# Figures of one send that may be 1.5 times those of its limit.
NEAR_THE_LIMIT = ("awaited.cpu_us", "awaited_3.cpu_us", "lean_send.send_us", "lean_send_3.send_us")
# A p99 of Ottla, and the one of which it may be three times as much.
STEADY = {f"{cell}.many_p99_ms": f"{cell}.few_p99_ms" for cell in ("logged_in", "partitions")}
# Ottla's figure by itself.
CEILINGS = {"produce_1k.serial_cpu_s_per_gb": 0.15, "spread.serial_cpu_s_per_gb": 0.15, "small_batches.serial_cpu_s_per_gb": 0.4,
            "replicated.peak_mib": 408}
# Ottla's figure in its worst round.
WORST = {**{f"kill.{client}_s": 0.5 for client in KILL_CLIENTS}, "steady.leader_changes": 0, "unbroken.isr_changes": 0,
         **{f"follower_{fault}.longest_s": 0.5 for fault in ("frozen", "cut", "slow")}, "follower_frozen_quorum.longest_s": 3}
RELATIONS = {"<=": operator.le, ">=": operator.ge}


def verdicts(results: Results) -> Iterator[str]:
    of = results.median
    for name, least in NOT_BELOW.items():
        yield from verdict(f"{name} / Kafka's", of(name) / of(name, "K"), ">=", least)
    limit = of("backlog.produce_cpu_s_per_gb", "L") + of("backlog.cached_cpu_s_per_gb", "L")
    yield from verdict("backlog.both_cpu_s_per_gb / the limit's", of("backlog.both_cpu_s_per_gb") / limit, "<=", 1.4)
    for name in NEAR_THE_LIMIT:
        yield from verdict(f"{name} / the limit's", of(name) / of(name, "L"), "<=", 1.5)
    for key in "mib", "files":
        yield from verdict(f"soak.{key} at the end / after two thirds", of(f"soak.{key}_6") / of(f"soak.{key}_4"), "<=", 1.1)
    for name, goal in AT_MOST.items():
        ottla = results.figure(name, "O")
        yield from verdict(f"{name} / Kafka's", math.inf if ottla and ottla.is_cut else of(name) / of(name, "K"), "<=", goal)
    for name, calm in STEADY.items():
        yield from verdict(f"{name} / {calm}", of(name) / of(calm), "<=", 3)
    for name, goal in CEILINGS.items():
        yield from verdict(name, of(name), "<=", goal)
    name = "small_batches.mb_per_s"
    yield from verdict(f"{name} / that with ottla.flush=none", of(name) / of(name, "N"), ">=", 0.8)
    yield from at_kafkas_promise(results)
    yield from at_capacity(results)
    for key in "one_ms", "same_bytes_ms":
        yield from verdict(f"slow_sync.many_ms / slow_sync.{key}", of("slow_sync.many_ms") / of(f"slow_sync.{key}"), "<=", 2)
    for name, goal in WORST.items():
        found = results.figure(name, "O")
        yield from verdict(f"{name}, worst round", found.most if found and not found.is_stalled else math.nan, "<=", goal)


def at_kafkas_promise(results: Results) -> Iterator[str]:
    """With `ottla.flush=none`, Ottla must be ahead in every published row. A level row misses this goal."""
    for name in (name for variants, rows in TABLES.values() if "N" in variants for name in rows.values()):
        comparison = results.comparison(name, "NK")
        if comparison and not (comparison.ottla.is_stalled or comparison.other.is_stalled):
            yield line(rules.verdict(comparison) == "ahead", f"{name} with ottla.flush=none / Kafka's: {ratio_text(comparison)}, goal ahead")


def at_capacity(results: Results) -> Iterator[str]:
    """Twice Kafka's rate on one processor, and half of its CPU on two. A load with a limit needs only 0.8 of the limit's rate."""
    of = results.median
    for table, key, relation, goal in ("one_processor", "per_s", ">=", 2), ("two_processors", "cpu_us", "<=", 0.5):
        ratios = capacity_ratios(results, table, key)
        for load in capacity.LOADS:
            cell = capacity.cell(table, load)
            # A run without Kafka is still judged by the limit.
            ratio = ratios.get(cell, math.nan)
            beside_kafka = list(verdict(f"{cell}.{key} / Kafka's", ratio, relation, goal))
            beside_limit = list(verdict(f"{cell}.per_s / the limit's", of(f"{cell}.per_s") / of(f"{cell}.per_s", "L"), ">=", 0.8))
            yield from beside_kafka if RELATIONS[relation](ratio, goal) else beside_limit or beside_kafka
        if len(ratios) == len(capacity.LOADS):
            yield from verdict(f"{table}, the median of {key} / Kafka's", statistics.median(ratios.values()), relation, goal)


def capacity_ratios(results: Results, table: str, key: str) -> dict[str, float]:
    """Ottla's median divided by Kafka's, for each cell of this table that has both."""
    cells = (capacity.cell(table, load) for load in capacity.LOADS)
    ratios = {cell: results.median(f"{cell}.{key}") / results.median(f"{cell}.{key}", "K") for cell in cells}
    return {cell: ratio for cell, ratio in ratios.items() if not math.isnan(ratio)}


def verdict(what: str, value: float, relation: str, goal: float) -> Iterator[str]:
    if not math.isnan(value):
        is_met = RELATIONS[relation](value, goal)
        yield line(is_met, f"{what}: {'unknown' if math.isinf(value) else number(value)}, goal {relation} {number(goal)}")


def line(is_met: bool, text: str) -> str:
    return f"{'met' if is_met else 'MISSED':<7}{text}"

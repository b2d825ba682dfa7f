"""The rules that decide which figures count, and what they say. Nothing here reads a clock or a file."""
from __future__ import annotations

import math
import statistics
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Literal, NamedTuple

# The disk has stalled if one synced write of a probe takes longer.
STALL_MS = 50
# In these cells a node does nothing but acknowledge a few records, so their own p99 is a probe too.
QUIET_CELLS = ("latency",)
# A JVM is warm when neither of its last two rounds has saved this share of the CPU of the best round before them. One round would not
# suffice, because the compiler's own work or a busy host can hide a gain.
WARM_SAVING = 0.1
WARM_UP_ROUNDS_MAX = 8
# A single round shows no spread, so it decides only a difference of at least this factor.
SINGLE_ROUND_FACTOR = 2

Verdict = Literal["ahead", "behind", "level", "one round", "unknown"]


class Figure(NamedTuple):
    """A figure over the rounds of its cell. If it is cut, the run stopped waiting, and the true one is larger."""

    median: float
    least: float
    most: float
    rounds: int
    is_cut: bool = False
    is_stalled: bool = False


class Comparison(NamedTuple):
    """Ottla's figure of the row `name`, which is `cell.key`, beside that of another side."""

    name: str
    ottla: Figure
    other: Figure


def figure(samples: Sequence[Mapping[str, Any]], key: str) -> Figure | None:
    """Sums up the samples of one cell and one variant. Failed samples have no values."""
    rounds = [one for one in samples if key in one.get("values", ())]
    if not rounds:
        return None
    values = [one["values"][key] for one in rounds]
    cut = sum(one["values"].get(f"{key}_is_cut", 0) for one in rounds)
    return Figure(statistics.median(values), min(values), max(values), len(values), is_cut=2 * cut >= len(values),
                  is_stalled=any(has_stalled(one["cell"], one) for one in rounds))


def has_stalled(cell: str, sample: Mapping[str, Any]) -> bool:
    quiet_p99_ms = sample.get("values", {}).get("p99_ms", 0) if cell in QUIET_CELLS else 0
    return bool(max(sample.get("probe_ms", 0), quiet_p99_ms) > STALL_MS)


def ratio(comparison: Comparison) -> float:
    return comparison.ottla.median / comparison.other.median if comparison.other.median else math.inf


def shortfall(comparison: Comparison) -> float:
    """The factor by which Ottla is worse. More is better only for a rate."""
    quotient = ratio(comparison)
    if not comparison.name.endswith("per_s"):
        return quotient
    return 1 / quotient if quotient else math.inf


def verdict(comparison: Comparison) -> Verdict:
    """One side is ahead only if its worst round is better than the best round of the other side."""
    _, ottla, other = comparison
    is_lower = ottla.most < other.least
    is_higher = ottla.least > other.most
    if ottla.is_stalled or other.is_stalled:
        return "unknown"
    # The true value of a cut figure is larger, so it can only be shown to be the higher one.
    if (ottla.is_cut and not is_higher) or (other.is_cut and not is_lower):
        return "unknown"
    if not (is_lower or is_higher):
        return "level"
    if min(ottla.rounds, other.rounds) == 1 and 1 / SINGLE_ROUND_FACTOR < ratio(comparison) < SINGLE_ROUND_FACTOR:
        return "one round"
    return "behind" if shortfall(comparison) > 1 else "ahead"


def worst_losses(comparisons: Iterable[Comparison], count: int) -> list[str]:
    """The names of the rows in which Ottla is furthest behind. A cell gets one place, because its rows show the same loss."""
    by_cell: dict[str, str] = {}
    for loss in sorted((one for one in comparisons if verdict(one) == "behind"), key=shortfall, reverse=True):
        by_cell.setdefault(loss.name.split(".")[0], loss.name)
    return list(by_cell.values())[:count]


def is_warm(costs: Sequence[float]) -> bool:
    """`costs` has the CPU for the same work in each round so far."""
    return len(costs) >= 3 and min(costs[-2:]) > (1 - WARM_SAVING) * min(costs[:-2])


def needs_warm_up(costs: Sequence[float]) -> bool:
    return not is_warm(costs) and len(costs) < WARM_UP_ROUNDS_MAX

"""Decides whether a row has passed. docs/benchmarks/overload.md repeats these limits."""

from __future__ import annotations

import dataclasses

from outcome import BUDGET_MIB, Outcome
from verdict import faults

# For what the budget does not count: metadata, connections, stacks, and memory that the allocator has not yet returned.
OVERHEAD_MIB = 128
NORMAL_SECONDS_MAX = 10
RATE_SHARE_MIN = 0.8
P99_SLACK_MS = 20


@dataclasses.dataclass(frozen=True)
class Promises:
    """The promises that only some rows make."""

    keeps_rate: bool = False
    keeps_leaders: bool = True
    keeps_controller: bool = True
    waits_like_kafka: bool = True


def broken_promises(own: Outcome, promises: Promises, is_short: bool) -> list[str]:
    """The faults that need no comparison."""
    limits = {"lost_flood": 0, "fenced": 0, "revocations": 0, "stalled": 0, "unready": 0, "memory_mib": BUDGET_MIB + OVERHEAD_MIB}
    if promises.keeps_leaders:
        limits |= {"leader_changes": 0, "lost_one": 0}
    if not is_short:
        limits["normal_seconds"] = NORMAL_SECONDS_MAX
        if promises.keeps_controller:
            limits["elections"] = 0
    found = faults(own)
    for name, limit in limits.items():
        figure = getattr(own, name)
        if figure is None and not own.error:
            found.append(f"{name} is unknown")
        elif figure is not None and figure > limit:
            found.append(f"{name} is {round(figure, 1):,}, and the limit is {limit}")
    if promises.keeps_rate and not is_short and not own.error:
        if not own.rate_below or own.rate_beyond is None:
            found.append("rate_beyond is unknown, or there is no rate below the limit")
        elif own.rate_beyond < RATE_SHARE_MIN * own.rate_below:
            found.append(f"rate_beyond is {own.rate_beyond:.1f} MB/s, less than {RATE_SHARE_MIN} of the {own.rate_below:.1f} below the limit")
    return found


def longer_waits(own: Outcome, kafka: Outcome) -> list[str]:
    if kafka.error:
        return [f"there is no comparison with Kafka, which did not run to its end: {kafka.error}"]
    if own.p99_ms is None or kafka.p99_ms is None:
        return ["p99_ms is unknown here or on Kafka"]
    if own.p99_ms > kafka.p99_ms + P99_SLACK_MS:
        return [f"p99_ms is {own.p99_ms:,.0f}; Kafka has {kafka.p99_ms:,.0f}, which allows {kafka.p99_ms + P99_SLACK_MS:,.0f}"]
    return []

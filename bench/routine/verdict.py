"""Decides whether a routine has passed. docs/benchmarks/features.md repeats these margins."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

from figures import Figures


@dataclasses.dataclass(frozen=True)
class Margin:
    """This build may reach `factor` times the release's figure, plus `slack`. With a factor below 1, that is a lower limit."""

    factor: float
    slack: float

    def limit(self, released: float) -> float:
        return self.factor * released + self.slack

    def allows(self, own: float, released: float) -> bool:
        return own >= self.limit(released) if self.factor < 1 else own <= self.limit(released)


# These counts must be 0, whatever a release does.
NEVER = ("lost_all", "dropped_one", "repeated_all", "unread", "refused")
MARGINS = {
    # With acks=1, a change of the leader may lose or repeat the records that are under way: at most 10, for each of three changes.
    "lost_one": Margin(1, 30),
    "repeated_one": Margin(1, 30),
    "rate_all": Margin(0.8, 0),
    "rate_one": Margin(0.8, 0),
    "p50_all_ms": Margin(2, 200),
    "p50_one_ms": Margin(2, 200),
    "longest_all_ms": Margin(2, 3000),
    "longest_one_ms": Margin(2, 3000),
    "in_sync_seconds": Margin(1.5, 5),
    "store_bytes": Margin(1.5, 1_000_000),
    "store_requests": Margin(1.5, 50),
}


def faults(own: Figures) -> list[str]:
    """The faults that need no comparison, and do not depend on time."""
    found = [f"the command failed: {command}" for command in own.failed_commands]
    for name in NEVER:
        count = getattr(own, name)
        if count:
            found.append(f"{name} is {count}, and must be 0")
        elif count is None and not own.error:
            found.append(f"{name} is unknown")
    return found + ([f"it did not run to its end: {own.error}"] if own.error else [])


def regressions(own: Figures, releases: Mapping[str, Figures]) -> list[str]:
    """The figures in which this build is clearly worse than one of the releases.

    A release that has a fault in this routine sets no limit, because it did less work: a refused decommission ends at once, and a
    partition is back sooner if it does not wait for the node with its last records.
    """
    found = []
    for release, theirs in releases.items():
        if theirs.error:
            found.append(f"there is no comparison with {release}, which did not run to its end: {theirs.error}")
        elif not own.error and not faults(theirs):
            found += beyond_margins(own, release, theirs)
    return found


def beyond_margins(own: Figures, release: str, theirs: Figures) -> list[str]:
    found = []
    for name, margin in MARGINS.items():
        figure = getattr(own, name)
        released = getattr(theirs, name)
        if figure is None and released is None and name.startswith("store_"):
            continue
        if figure is None or released is None:
            found.append(f"{name} is unknown on this build or on {release}")
        elif not margin.allows(figure, released):
            found.append(f"{name} is {figure:,.0f}; {release} has {released:,.0f}, which allows {margin.limit(released):,.0f}")
    return found

"""What one row measures on one cluster."""

from __future__ import annotations

import dataclasses

from figures import Figures

BUDGET_MIB = 256


@dataclasses.dataclass
class Outcome(Figures):
    """The ledger's counts, and the figures of an overload. `None` is a figure that was not measured."""

    # Why this machine cannot run the row. `error` then says so too.
    unavailable: str | None = None
    # The flood's acknowledged records, and those of them that the log lacks.
    acknowledged_flood: int = 0
    lost_flood: int | None = None
    # Times that the controller fenced a node which the row had not stopped.
    fenced: int | None = None
    # Times that a member of the group lost its partitions.
    revocations: int | None = None
    # New leader epochs of the modest client's partitions, and of the metadata quorum.
    leader_changes: int | None = None
    elections: int | None = None
    # 1 if the overload kept a partition from taking writes, or a restarted node from returning, for as long as the row waited.
    stalled: int | None = None
    # Requests for /readyz that failed or took too long.
    unready: int | None = None
    # The largest anonymous resident memory of a node.
    memory_mib: float | None = None
    # The modest producers' waits for an acknowledgement during the overload.
    p99_ms: float | None = None
    longest_ms: float | None = None
    # The MB a second that the flood's producers get just below the limit, and beyond it.
    rate_below: float | None = None
    rate_beyond: float | None = None
    # From the end of the overload until all is normal, or until the row gave up.
    normal_seconds: float | None = None

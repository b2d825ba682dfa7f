"""What is measured, and on which software."""

from __future__ import annotations

import dataclasses
from typing import TypeVar


@dataclasses.dataclass(frozen=True)
class Side:
    """One software under test. Apache Kafka has `jars`, and `binary` then only supplies the operator's commands."""

    name: str
    binary: str
    jars: str | None = None


@dataclasses.dataclass
class Figures:
    """The result of one routine on one side. `None` is a figure that was not measured.

    Names with `_all` are of the idempotent producers with acks=all, and names with `_one` of the producer with acks=1.
    """

    # Why the routine could not be run or audited to its end.
    error: str | None = None
    failed_commands: list[str] = dataclasses.field(default_factory=list)
    # Acknowledged records that the log lacks.
    lost_all: int | None = None
    lost_one: int | None = None
    # The part of `lost_one` that no change of a leader explains. Only the full stop can tell, and elsewhere it is 0.
    dropped_one: int | None = None
    # Further copies of records in the log.
    repeated_all: int | None = None
    repeated_one: int | None = None
    # Records in the log that the consumer group has not got.
    unread: int | None = None
    # Records that got an error, or no acknowledgement.
    refused: int | None = None
    # Records a second, and the median wait for an acknowledgement, while the cluster recovers.
    rate_all: float | None = None
    rate_one: float | None = None
    p50_all_ms: float | None = None
    p50_one_ms: float | None = None
    # The longest wait for an acknowledgement in the whole routine.
    longest_all_ms: float | None = None
    longest_one_ms: float | None = None
    in_sync_seconds: float | None = None
    store_bytes: int | None = None
    store_requests: int | None = None


AnyFigures = TypeVar("AnyFigures", bound=Figures)

"""The list of routines."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

import capacity
import restarts
import stores
from stage import Stage


@dataclasses.dataclass(frozen=True)
class Routine:
    steps: Callable[[Stage], None]
    is_in_kafka: bool = True
    needs_mounts: bool = False


ROUTINES = {
    "rolling-restart": Routine(restarts.rolling_restart),
    "full-stop": Routine(restarts.full_stop),
    "killed-node": Routine(restarts.killed_node),
    "replaced-disk": Routine(restarts.replaced_disk),
    "added-disk": Routine(capacity.added_disk, needs_mounts=True),
    "added-node": Routine(capacity.added_node),
    "decommission": Routine(capacity.decommission),
    "lowered-retention": Routine(capacity.lowered_retention, needs_mounts=True),
    "restore-points": Routine(stores.restore_points, is_in_kafka=False),
    "small-local-limit": Routine(stores.small_local_limit, is_in_kafka=False),
}

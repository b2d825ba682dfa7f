"""Waits with a limit."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable

from confluent_kafka import KafkaException

from harness import LIMIT_SECONDS


def within(seconds: float, is_reached: Callable[[], object], pause: float = 0.1) -> bool:
    """Repeats a question, also after errors of the cluster, and returns whether the answer became yes."""
    deadline = time.monotonic() + seconds
    while True:
        with contextlib.suppress(KafkaException):
            if is_reached():
                return True
        if time.monotonic() > deadline:
            return False
        time.sleep(pause)


def wait_until(goal: str, is_reached: Callable[[], object], pause: float = 0.1) -> None:
    if not within(LIMIT_SECONDS, is_reached, pause):
        raise TimeoutError(f"not within {LIMIT_SECONDS} s: {goal}")

"""Fixtures for pytest, which loads this module by itself."""

from collections.abc import Iterator

import pytest

from . import Broker


@pytest.fixture
def ottla_broker() -> Iterator[Broker]:
    """An empty broker for one test. The report of a failed test shows its log."""
    with Broker() as broker:
        yield broker
    print(broker.log())

"""Shows that the verdict can fail. `python3 bench/overload/test_promises.py` runs it."""

import sys
import unittest
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "routine"))

from outcome import Outcome
from promises import Promises, broken_promises, longer_waits
from verdict import NEVER

# For each figure, the last value that passes, and one that fails.
COUNTS = dict.fromkeys([*NEVER, "lost_one", "lost_flood", "fenced", "revocations", "leader_changes", "stalled", "unready"], (0, 1))
SHORT_EDGES = COUNTS | {"memory_mib": (384, 385)}
EDGES = SHORT_EDGES | {"elections": (0, 1), "normal_seconds": (10, 10.1), "rate_beyond": (80, 79)}
PASSING = {name: edge[0] for name, edge in EDGES.items()}
FAILING = {name: edge[1] for name, edge in EDGES.items()}
ALL = Promises(keeps_rate=True)


def failed(figures, promises=ALL, is_short=False):
    return {text.split()[0] for text in broken_promises(Outcome(rate_below=100, **figures), promises, is_short)}


class Verdict(unittest.TestCase):
    def test_each_figure_fails_just_beyond_its_limit_or_if_it_is_unknown(self):
        self.assertEqual(failed(PASSING), set())
        for name, failing in FAILING.items():
            self.assertEqual(failed(PASSING | {name: failing}), {name})
            self.assertEqual(failed(PASSING | {name: None}), {name})

    def test_the_short_form_judges_only_counts_and_memory(self):
        self.assertEqual(failed(FAILING, is_short=True), SHORT_EDGES.keys())

    def test_a_row_is_excused_only_from_what_it_does_not_promise(self):
        few = Promises(keeps_leaders=False, keeps_controller=False)
        self.assertEqual(EDGES.keys() - failed(FAILING, few), {"leader_changes", "lost_one", "elections", "rate_beyond"})

    def test_a_row_that_ends_early_fails_with_what_it_has_counted(self):
        found = broken_promises(Outcome(error="no leader", fenced=2), ALL, is_short=False)
        self.assertEqual(found, ["it did not run to its end: no leader", "fenced is 2, and the limit is 0"])

    def test_waits_need_a_figure_of_kafka_and_may_be_20_ms_longer(self):
        self.assertEqual(longer_waits(Outcome(p99_ms=50), Outcome(p99_ms=30)), [])
        for kafka in (Outcome(p99_ms=29), Outcome(), Outcome(p99_ms=30, error="no node")):
            self.assertEqual(len(longer_waits(Outcome(p99_ms=50), kafka)), 1)


if __name__ == "__main__":
    unittest.main()

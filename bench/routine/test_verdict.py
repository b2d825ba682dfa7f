"""Shows that the verdict and the ledger's count can fail. `python3 bench/routine/test_verdict.py` runs it."""

import dataclasses
import unittest

from figures import Figures
from tally import lost_and_repeated
from verdict import MARGINS, NEVER, faults, regressions

GOOD = Figures(
    lost_all=0, lost_one=0, dropped_one=0, repeated_all=0, repeated_one=0, unread=0, refused=0, rate_all=40, rate_one=20,
    p50_all_ms=15, p50_one_ms=3, longest_all_ms=400, longest_one_ms=300, in_sync_seconds=16, store_bytes=2_000_000, store_requests=100,
)
# For each figure, the last value that passes beside GOOD, and one that fails.
EDGES = {
    "lost_one": (30, 31), "repeated_one": (30, 31), "rate_all": (32, 31), "rate_one": (16, 15), "p50_all_ms": (230, 231),
    "p50_one_ms": (206, 207), "longest_all_ms": (3800, 3801), "longest_one_ms": (3600, 3601), "in_sync_seconds": (29, 30),
    "store_bytes": (4_000_000, 4_000_001), "store_requests": (200, 201),
}


def good_but(**changes):
    return dataclasses.replace(GOOD, **changes)


def judged(own, release=GOOD):
    return faults(own) + regressions(own, {"0.4.0": release})


class Verdict(unittest.TestCase):
    def test_each_figure_fails_just_beyond_its_margin(self):
        self.assertEqual(EDGES.keys(), MARGINS.keys())
        for name, (passing, failing) in EDGES.items():
            self.assertEqual(judged(good_but(**{name: passing})), [])
            self.assertEqual([text.split()[0] for text in judged(good_but(**{name: failing}))], [name])

    def test_one_bad_record_fails_even_if_the_release_has_more(self):
        for name in NEVER:
            self.assertEqual(judged(good_but(**{name: 1}), good_but(**{name: 9})), [f"{name} is 1, and must be 0"])

    def test_a_failed_command_fails(self):
        self.assertEqual(judged(good_but(failed_commands=["no room"])), ["the command failed: no room"])

    def test_what_was_not_measured_fails(self):
        for name in [*NEVER, *MARGINS]:
            self.assertEqual([text.split()[:3] for text in judged(good_but(**{name: None}))], [[name, "is", "unknown"]])
        self.assertEqual(judged(Figures(error="no cluster")), ["it did not run to its end: no cluster"])
        self.assertEqual(len(judged(GOOD, Figures(error="no cluster"))), 1)

    def test_a_release_with_a_fault_sets_no_limit_but_the_other_release_does(self):
        releases = {"0.5.0": good_but(failed_commands=["no room"], in_sync_seconds=0), "0.4.0": GOOD}
        self.assertEqual(regressions(GOOD, releases), [])
        self.assertEqual(regressions(good_but(in_sync_seconds=30), releases), ["in_sync_seconds is 30; 0.4.0 has 16, which allows 29"])

    def test_the_tally_counts_only_acknowledged_records_as_lost(self):
        self.assertEqual(lost_and_repeated(acknowledged=[0, 1, 2], found=[0, 2, 2, 2, 3]), (1, 2))


if __name__ == "__main__":
    unittest.main()

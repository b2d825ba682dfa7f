"""Shows what the rules of the published figures decide. `python3 bench/measure/test_rules.py` runs it."""

import unittest

import rules
from rules import Comparison, Figure


def rounds(*values: float, is_cut: bool = False) -> Figure:
    found = rules.figure([{"cell": "load", "values": {"x": value, "x_is_cut": is_cut}} for value in values], "x")
    assert found
    return found


class Figures(unittest.TestCase):
    def test_a_figure_is_the_median_and_the_range_of_the_rounds_that_did_not_fail(self) -> None:
        samples: list[dict[str, object]] = [{"cell": "load", "values": {"x": value}} for value in (9, 1, 2)]
        self.assertEqual(rules.figure([*samples, {"cell": "load", "failed": "no leader"}], "x"), Figure(2, 1, 9, 3))
        self.assertIsNone(rules.figure(samples, "y"))

    def test_one_stalled_round_marks_the_figure(self) -> None:
        for probe_ms, is_stalled in (50, False), (51, True):
            samples = [{"cell": "load", "values": {"x": 1}, "probe_ms": one} for one in (1, probe_ms, 1)]
            self.assertEqual(rules.figure(samples, "x"), Figure(1, 1, 1, 3, is_stalled=is_stalled))

    def test_a_long_wait_is_a_stall_on_a_quiet_node_and_a_result_beside_work(self) -> None:
        sample = {"values": {"p99_ms": 145}, "probe_ms": 1}
        self.assertTrue(rules.has_stalled("latency", sample))
        self.assertFalse(rules.has_stalled("deletion", sample))


class Verdicts(unittest.TestCase):
    def test_each_row_of_the_table(self) -> None:
        table = {
            "a higher rate in every round": ("a.mb_per_s", rounds(11, 12, 13), rounds(8, 9, 10), "ahead"),
            "a lower rate in every round": ("a.per_s", rounds(8, 9, 10), rounds(11, 12, 13), "behind"),
            "less CPU in every round": ("a.cpu_s_per_gb", rounds(8, 9, 10), rounds(11, 12, 13), "ahead"),
            "a longer wait in every round": ("a.p99_ms", rounds(11, 12, 13), rounds(8, 9, 10), "behind"),
            "one round disagrees": ("a.per_s", rounds(9, 50, 60), rounds(8, 9, 10), "level"),
            "the ranges touch": ("a.per_s", rounds(10, 11), rounds(9, 10), "level"),
            "both are zero": ("a.changes", rounds(0), rounds(0), "level"),
            "only the other is zero": ("a.changes", rounds(1), rounds(0), "behind"),
            "a rate of zero": ("a.per_s", rounds(0, 0), rounds(1, 2), "behind"),
            "a small difference in a single round": ("a.gap_s", rounds(19), rounds(9, 10, 11), "one round"),
            "a large difference in a single round": ("a.gap_s", rounds(20), rounds(10), "behind"),
            "a cut figure is the higher one": ("a.gap_s", rounds(70, 70, is_cut=True), rounds(50, 51), "behind"),
            "a cut figure is the lower one": ("a.gap_s", rounds(70, 70, is_cut=True), rounds(150, 151), "unknown"),
            "both are cut": ("a.gap_s", rounds(71, 71, is_cut=True), rounds(70, 70, is_cut=True), "unknown"),
            "the other side met a stall": ("a.p99_ms", rounds(1, 2), rounds(128, 142)._replace(is_stalled=True), "unknown"),
        }
        for case, (name, ottla, other, expected) in table.items():
            with self.subTest(case):
                self.assertEqual(rules.verdict(Comparison(name, ottla, other)), expected)

    def test_the_worst_losses_are_certain_and_from_different_cells(self) -> None:
        other = rounds(10, 10)
        rows = {"mild.cpu_us": rounds(12, 12), "slow.per_s": rounds(2, 2), "work.p50_ms": rounds(300, 300), "work.p99_ms": rounds(500, 500),
                "quick.per_s": rounds(900, 900), "noisy.p99_ms": rounds(5, 900, 900),
                "stalled.p99_ms": rounds(900, 900)._replace(is_stalled=True)}
        comparisons = [Comparison(name, ottla, other) for name, ottla in rows.items()]
        self.assertEqual(rules.worst_losses(comparisons, 2), ["work.p99_ms", "slow.per_s"])
        self.assertEqual(rules.worst_losses(comparisons, 9), ["work.p99_ms", "slow.per_s", "mild.cpu_us"])


class WarmUp(unittest.TestCase):
    def test_it_ends_with_two_rounds_that_save_under_a_tenth(self) -> None:
        for costs, goes_on in (([], True), ([100, 91], True), ([100, 110, 89], True), ([100, 95, 91], False), ([100, 50, 60], True),
                               ([100, 50, 60, 46], False)):
            self.assertEqual(rules.needs_warm_up(costs), goes_on, costs)

    def test_it_ends_at_its_bound_without_being_warm(self) -> None:
        costs = [0.5**number for number in range(rules.WARM_UP_ROUNDS_MAX)]
        self.assertTrue(rules.needs_warm_up(costs[:-1]))
        self.assertFalse(rules.needs_warm_up(costs))
        self.assertFalse(rules.is_warm(costs))


if __name__ == "__main__":
    unittest.main()

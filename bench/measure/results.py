"""The raw data of a run, and the figures in it."""
from __future__ import annotations

import json
import math
import sys
from typing import Any

import rules
from rules import Comparison, Figure


class Results:
    def __init__(self, data: dict[str, Any]) -> None:
        self.about, self.samples = data["about"], data["samples"]

    def figure(self, name: str, variant: str) -> Figure | None:
        """`name` is `cell.key`. The limit has a cell of its own, with the keys of `backlog`. Ottla checks every cold read."""
        cell, key = (name.replace("backlog.", "limit.") if variant == "L" else name.replace(".checked_", ".cold_")).split(".")
        return rules.figure([one for one in self.samples if (one["cell"], one["variant"]) == (cell, variant)], key)

    def comparison(self, name: str, pair: str) -> Comparison | None:
        """`pair` has the letters of two variants, Ottla's first."""
        ottla, other = (self.figure(name, variant) for variant in pair)
        return Comparison(name, ottla, other) if ottla and other else None

    def series(self, cell: str, variant: str) -> dict[int, float]:
        """The figures `series_N` of the cell's first round."""
        rounds = (one["values"] for one in self.samples if (one["cell"], one["variant"]) == (cell, variant) and "values" in one)
        return {int(key.removeprefix("series_")): value for key, value in next(rounds, {}).items() if key.startswith("series_")}

    def median(self, name: str, variant: str = "O") -> float:
        """Not a number if it was not measured, or if the disk stalled."""
        found = self.figure(name, variant)
        return found.median if found and not found.is_stalled else math.nan


def joined(parts: list[dict[str, Any]]) -> dict[str, Any]:
    """The raw data of several commands. A cell that a part of another commit has measured again loses its earlier samples."""
    newest = parts[-1]["about"]
    if any(part["about"]["scale"] != newest["scale"] for part in parts):
        sys.exit("the files differ in `scale`, so their figures cannot stand together. Nothing was written.")
    samples: list[dict[str, Any]] = []
    for part in parts:
        added = [{"commit": part["about"]["commit"], "date": part["about"]["date"], **one} for one in part["samples"]]
        commits = {one["cell"]: one["commit"] for one in added}
        samples = [one for one in samples if commits.get(one["cell"], one["commit"]) == one["commit"]] + added
    for key in "machine", "versions":
        if any(part["about"][key] != newest[key] for part in parts):
            sys.exit(f"the files differ in `{key}`, so their figures cannot stand together. Nothing was written.")
    repeated = sum(part["about"]["repeated_rounds"] for part in parts if part["about"]["commit"] == newest["commit"])
    return {"about": {**newest, "repeated_rounds": repeated}, "samples": samples}


def as_text(data: dict[str, Any]) -> str:
    """Raw data as JSON, with a line for each sample."""
    lines = ",\n".join(map(json.dumps, data["samples"]))
    return f'{{"about": {json.dumps(data["about"])},\n"samples": [\n{lines}\n]}}\n'


def number(value: float) -> str:
    """Three digits, but at most two after the point."""
    if 0 < value < 0.01:
        return f"{value:.1g}"
    return f"{value:,.{0 if value >= 99.95 or value == int(value) else 1 if value >= 9.995 else 2}f}"


def figure_text(figure: Figure, with_range: bool = True) -> str:
    if figure.is_cut:
        return f"more than {math.floor(figure.median)}"
    least, most = number(figure.least), number(figure.most)
    return number(figure.median) + (f" ({least}-{most})" if with_range and least != most else "")


def ratio_text(comparison: Comparison) -> str:
    verdict = rules.verdict(comparison)
    if verdict not in ("ahead", "behind") or not comparison.other.median:
        return verdict
    bound = "more than " if comparison.ottla.is_cut else "less than " if comparison.other.is_cut else ""
    return bound + number(rules.ratio(comparison))

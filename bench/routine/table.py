"""The figures of all sides as a table in Markdown."""

from __future__ import annotations

from collections.abc import Mapping

from figures import Figures

# Two figures in a cell are those of acks=all and of acks=1.
COUNTS = {"lost": ["lost_all", "lost_one"], "repeated": ["repeated_all", "repeated_one"], "unread": ["unread"], "refused": ["refused"]}
TIMES = {
    "records/s": ["rate_all", "rate_one"],
    "p50, ms": ["p50_all_ms", "p50_one_ms"],
    "longest, ms": ["longest_all_ms", "longest_one_ms"],
    "in sync, s": ["in_sync_seconds"],
}
STORE = {"store, bytes": ["store_bytes"], "requests": ["store_requests"]}


def table(results: Mapping[str, Mapping[str, Figures]], is_short: bool) -> str:
    """`results` has the figures by routine, and then by side."""
    columns = COUNTS if is_short else COUNTS | TIMES | STORE
    lines = [row(["routine", "side", *columns, "remark"]), "|--|--|" + "--:|" * len(columns) + "--|"]
    for routine, sides in results.items():
        for at, (side, figures) in enumerate(sides.items()):
            cells = [" / ".join(cell(figures, name) for name in names) for names in columns.values()]
            lines.append(row(["" if at else routine, side, *cells, remark(figures)]))
    return "\n".join([*lines, "", "Two figures in a cell are those of acks=all and of acks=1. A question mark is an unknown figure."])


def cell(figures: Figures, name: str) -> str:
    value = getattr(figures, name)
    if value is None:
        return "" if name.startswith("store_") else "?"
    return f"{value:.1f}" if name.endswith("_seconds") else f"{value:,.0f}"


def remark(figures: Figures) -> str:
    remarks = {
        "did not run to its end": figures.error,
        "a command failed": figures.failed_commands,
        f"the start dropped {figures.dropped_one} records": figures.dropped_one,
    }
    return "; ".join(text for text, applies in remarks.items() if applies)


def row(cells: list[str]) -> str:
    return f"| {' | '.join(cells)} |"

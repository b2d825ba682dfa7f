"""Writes the figures of a run into the docs. A page has `<!-- figures: NAME -->` before each place, and `<!-- end -->` after it."""
from __future__ import annotations

import collections
import math
import re
import statistics
import sys
import textwrap
from collections.abc import Iterable, Mapping

import followers
import goals
import rules
import svg
from results import Results, figure_text, number, ratio_text
from rules import Comparison
from tables import (
    BESIDE_THE_LIMIT,
    CAPACITY,
    HEADLINES,
    KAFKA_PAIRS,
    LOADS,
    NAMES,
    PAIRS,
    PLOTS,
    SHORT_NAMES,
    TABLES,
)
from tools import ROOT

PAGE, SIZING = ROOT / "docs/benchmarks/README.md", ROOT / "docs/benchmarks/sizing.md"
# The load of the sizing page, beside 1 GB/s.
REPLICAS, REQUESTS_PER_S, PARTITIONS, NODES = 3, 20_000, 10_000, 6
# The README's table has at most so many rows, and so many of them are Ottla's worst losses.
HEADLINE_ROWS, LOSSES = 8, 2
WIDTH = 140
FOLLOWER_TITLE = "Wait for an acknowledgement while a follower is frozen (less is better)"


def publish(results: Results, raw_data: str) -> None:
    files = {PAGE.with_name("run.json"): raw_data}
    figures = {"summary": paragraphs(capacity_summary(results), headlines(results, "KOFN"), tally(results)), "about": about(results), **tables(results)}
    for name, (title, picture) in plots(results).items():
        figures[f"plot_{name}"] = f"![{title}]({name}.svg)" if picture else ""
        if picture:
            files[PAGE.with_name(f"{name}.svg")] = picture
    readme = {"headlines": paragraphs(capacity_summary(results), headlines(results, "KON"))}
    for page, places in (PAGE, figures), (SIZING, sizing(results)), (ROOT / "README.md", readme):
        text = page.read_text()
        for name, content in places.items():
            found = re.search(f"<!-- figures: {name} -->\n(.*?)<!-- end -->", text, re.DOTALL)
            if not found:
                sys.exit(f"{page} lacks the lines <!-- figures: {name} --> and <!-- end -->. Nothing was written.")
            text = text[:found.start(1)] + (f"\n{content}\n\n" if content else "") + text[found.end(1):]
        files[page] = text
    for path, text in files.items():
        path.write_text(text)


def tables(results: Results) -> dict[str, str]:
    return {name: figure_table(results, variants, rows) for name, (variants, rows) in TABLES.items()}


def beside_earlier(results: Results) -> str:
    rows = {name: label for _, rows in TABLES.values() for label, name in rows.items() if any(results.figure(name, one) for one in "PQ")}
    return figure_table(results, "POQN", {label: name for name, label in rows.items()})


def figure_table(results: Results, variants: str, rows: Mapping[str, str], with_range: bool = True) -> str:
    """Leaves out the rows without a result, and the columns that are empty then. Without any row there is no table."""
    pairs = [pair for pair in PAIRS if set(pair) <= set(variants)] + (["OL"] if variants in (BESIDE_THE_LIMIT, CAPACITY) else [])
    head = ["measure", *(NAMES[one] for one in variants), *(f"{SHORT_NAMES[ottla]} / {SHORT_NAMES[other]}" for ottla, other in map(list, pairs))]
    lines = []
    for label, name in rows.items():
        if has_result(results, variants, name):
            figures = (results.figure(name, variant) for variant in variants)
            comparisons = (results.comparison(name, pair) for pair in pairs)
            lines.append([label, *(figure_text(one, with_range) if one else "" for one in figures),
                          *(ratio_text(one) if one else "" for one in comparisons)])
    filled = [at for at in range(len(head)) if any(line[at] for line in lines)]
    return table([head[at] for at in filled], ([line[at] for at in filled] for line in lines)) if lines else ""


def has_result(results: Results, variants: str, name: str) -> bool:
    if variants == BESIDE_THE_LIMIT and not results.figure(name, "L"):
        return False
    figures = [one for variant in variants if (one := results.figure(name, variant))]
    return bool(figures) and not any(one.is_stalled for one in figures)


def published_comparisons(results: Results, pair: str) -> list[Comparison]:
    return [one for variants, rows in TABLES.values() if set(pair) <= set(variants) for name in rows.values()
            if has_result(results, variants, name) and (one := results.comparison(name, pair))]


def headlines(results: Results, variants: str) -> str:
    labels = {name: label for _, rows in TABLES.values() for label, name in rows.items()}
    comparisons = [one for pair in KAFKA_PAIRS if set(pair) <= set(variants) for one in published_comparisons(results, pair)]
    losses = rules.worst_losses(comparisons, LOSSES)
    others = [name for name in HEADLINES if name not in losses and has_result(results, "KOFN", name)][:HEADLINE_ROWS - len(losses)]
    rows = {**{labels[name]: name for name in others}, **{f"**among the worst:** {labels[name]}": name for name in losses}}
    return figure_table(results, variants, rows, with_range=False)


def capacity_summary(results: Results) -> str:
    """Counts the ratios of the medians, also those that the tables call level."""
    lines = []
    if rates := goals.capacity_ratios(results, "one_processor", "per_s").values():
        lines.append(f"- On one processor, the median of {len(rates)} loads has **{number(statistics.median(rates))} times Kafka's rate**. "
                     f"{sum(rate >= 2 for rate in rates)} have twice its rate or more, and {sum(rate < 1 for rate in rates)} have less than Kafka.")
    if costs := goals.capacity_ratios(results, "two_processors", "cpu_us").values():
        lines.append(f"- On two processors, the median of {len(costs)} loads takes **{number(statistics.median(costs))} of Kafka's CPU**. "
                     f"{sum(cost <= 0.5 for cost in costs)} take half or less, and {sum(cost > 1 for cost in costs)} take more than Kafka.")
    return "\n".join(lines)


def paragraphs(*texts: str) -> str:
    return "\n\n".join(filter(None, texts))


def tally(results: Results) -> str:
    lines = []
    for pair in KAFKA_PAIRS:
        counts = collections.Counter(map(rules.verdict, published_comparisons(results, pair)))
        if counts:
            undecided = counts.total() - counts["ahead"] - counts["behind"]
            lines.append(f"- Beside {SHORT_NAMES[pair[1]]}, {SHORT_NAMES[pair[0]]} is ahead in {counts['ahead']} rows of this page, "
                         f"behind in {counts['behind']}, and level or undecided in {undecided}.")
    return "\n".join(lines)


def plots(results: Results) -> dict[str, tuple[str, str]]:
    """The title and the picture of each plot. The picture is empty if the run has no result for it."""
    found = {}
    for name, (title, variants, rows) in PLOTS.items():
        groups = {label: {variant: one for variant in variants if (one := results.figure(key, variant))}
                  for label, key in rows.items() if has_result(results, "KOFN", key)}
        found[name] = title, svg.bars(title, groups) if groups else ""
    lines = {variant: {slot * followers.SLOT_S - followers.BEFORE_S: ms for slot, ms in results.series("follower_frozen", variant).items()}
             for variant in "KO"}
    is_drawn = has_result(results, "KO", "follower_frozen.longest_s")
    return {**found, "follower": (FOLLOWER_TITLE, svg.over_time(FOLLOWER_TITLE, lines, followers.FAULT_S) if is_drawn else "")}


def about(results: Results) -> str:
    run = results.about
    lines = [f"Measured at commit {run['commit']} on {run['date']}, on {run['machine']}.", f"{run['versions']}. Raw data: [run.json](run.json)."]
    for commit in dict.fromkeys(one["commit"] for one in results.samples if one["commit"] != run["commit"]):
        lines.append(f"From the earlier commit {commit}: {cells(one for one in results.samples if one['commit'] == commit)}.")
    return textwrap.fill(" ".join([*lines, *caveats(results), *run.get("remarks", ())]), WIDTH, break_on_hyphens=False)


def caveats(results: Results) -> list[str]:
    lines = []
    if results.about["scale"] != 1:
        lines.append("**This was a quick run: its loads were far smaller than the rows say.**")
    if repeated := results.about["repeated_rounds"]:
        lines.append(f"Rounds that were taken again because the disk had stalled: {repeated}.")
    if stalled := cells(one for one in results.samples if rules.has_stalled(one["cell"], one)):
        lines.append(f"No result, because the disk stalled: {stalled}.")
    if cold := cells(one for one in results.samples if "warm_up" in one and not rules.is_warm(one["warm_up"])):
        lines.append(f"Kafka was still gaining when its warm-up ended, which flatters Ottla: {cold}.")
    # A step that was left out for lack of time has no duration.
    if failed := dict.fromkeys(f"`{one['cell']}` of {SHORT_NAMES[one['variant']]}" for one in results.samples if "failed" in one and "took_s" in one):
        lines.append(f"These samples failed: {', '.join(failed)}.")
    return lines


def cells(samples: Iterable[Mapping[str, object]]) -> str:
    return ", ".join(dict.fromkeys(f"`{one['cell']}`" for one in samples))


def table(head: list[str], rows: Iterable[list[str]]) -> str:
    return "\n".join([f"| {' | '.join(head)} |", "|--|" + "--:|" * (len(head) - 1), *(f"| {' | '.join(row)} |" for row in rows)])


def number_table(head: list[str], rows: Mapping[str, list[float]]) -> str:
    """Leaves out the rows that need a figure that the run lacks."""
    lines = [[name, *map(number, values)] for name, values in rows.items() if not any(map(math.isnan, values))]
    return table(head, lines) if lines else ""


def sizing(results: Results) -> dict[str, str]:
    of = results.median
    leader, follower, read = of("replicated.leader_cpu_s_per_gb"), of("replicated.follower_cpu_s_per_gb"), of("backlog.cached_cpu_s_per_gb")
    tls_in, tls_out = max(of("tls.cpu_s_per_gb") - of("one_partition.cpu_s_per_gb"), 0), max(of("tls_fetch.cpu_s_per_gb") - read, 0)
    request, partition = of("requests_3.cpu_us"), of("partitions.idle_bytes")
    node_mib = of("replicated.peak_mib") / REPLICAS
    # The example's requests have 50 KB. That is too little for a direct append, so their records are written like small batches.
    written, written_large = of("small_batches.written_per_byte"), of("produce_1k.written_per_byte")
    costs = {"a GB at its leader, with sending it to two followers: CPU-s": leader, "a GB at a follower: CPU-s": follower,
             "a GB to a consumer, from the page cache: CPU-s": read, "a GB to a consumer, from the disk: CPU-s": of("backlog.cold_cpu_s_per_gb"),
             "TLS adds to a GB that a node receives: CPU-s": tls_in, "TLS adds to a GB that a node sends: CPU-s": tls_out,
             "a produce request, on all three replicas together: CPU-µs": request, "an idle partition: bytes of memory": partition,
             "bytes that a node writes for a byte of small batches": written, "the same for large batches": written_large,
             "most memory under load, the mean of three nodes: MiB": node_mib}
    parts = {"leaders": leader, "two followers": (REPLICAS - 1) * follower, "one group of consumers": read,
             f"{REQUESTS_PER_S:,} produce requests a second": REQUESTS_PER_S * request / 1e6}
    plain = sum(parts.values())
    # Each byte arrives at three nodes, and leaves for two followers and a consumer.
    secure = plain + REPLICAS * (tls_in + tls_out)
    needs = {**{f"busy processors: {name}": value for name, value in parts.items()},
             "**processors, half of them idle**": 2 * plain, "**the same with TLS for clients and replicas**": 2 * secure,
             "writes to disks: MB/s": 1000 * REPLICAS * written, "the same with large batches: MB/s": 1000 * REPLICAS * written_large,
             "disk space for a day: TB": REPLICAS * 86.4,
             "network, in each direction: Gbit/s": REPLICAS * 8,
             f"memory of the processes, with {PARTITIONS:,} partitions: MiB": NODES * node_mib + REPLICAS * PARTITIONS * partition / (1 << 20),
             "page cache for consumers that lag by a minute: GB": REPLICAS * 60}
    serial = {LOADS[cell]: of(f"{cell}.serial_cpu_s_per_gb") for cell in ("produce_1k", "spread", "small_batches")}
    ceilings = {name: [cost, 1 / cost] for name, cost in serial.items() if cost}
    return {"ceiling": number_table(["load", "serial CPU-s/GB", "ceiling, GB/s"], ceilings),
            "costs": f"Measured on {results.about['machine']}. [The benchmarks](README.md) name the commit.\n\n"
                     + number_table(["cost", "Ottla"], {name: [value] for name, value in costs.items()}),
            "needs": number_table(["calculated", "the cluster", f"each of {NODES} nodes"],
                                  {name: [value, value / NODES] for name, value in needs.items()})}

"""Writes the figures of a run into the docs. A page has `<!-- figures: NAME -->` before each place, and `<!-- end -->` after it."""
from __future__ import annotations

import re
import sys
import textwrap
from collections.abc import Iterable

import followers
import svg
from tables import HEADLINES, LESS_IS_BETTER, LOADS, MORE_IS_BETTER, NAMES, PLOTS, TABLES, Figure, Results, number
from tools import ROOT

PAGE, SIZING = ROOT / "docs/benchmarks/README.md", ROOT / "docs/benchmarks/sizing.md"
# The load of the sizing page, beside 1 GB/s.
REPLICAS, REQUESTS_PER_S, PARTITIONS, NODES = 3, 20_000, 10_000, 6
WIDTH = 140
FOLLOWER_TITLE = "Wait for an acknowledgement while a follower is frozen (less is better)"


def publish(results: Results, raw_data: str) -> None:
    files, plots = {PAGE.with_name("run.json"): raw_data}, {}
    for name, (title, rows) in PLOTS.items():
        groups = {label: {variant: one for variant in "KO" if (one := results.figure(key, variant))} for label, key in rows.items()}
        files[PAGE.with_name(f"{name}.svg")] = svg.bars(title, {label: group for label, group in groups.items() if group})
        plots[f"plot_{name}"] = f"![{title}]({name}.svg)"
    files[PAGE.with_name("follower.svg")] = follower_plot(results)
    plots["plot_follower"] = f"![{FOLLOWER_TITLE}](follower.svg)"
    for page, places in (PAGE, {"about": about(results), **tables(results), **plots}), (SIZING, sizing(results)), (ROOT / "README.md", headlines(results)):
        text = page.read_text()
        for name, figures in places.items():
            found = re.search(f"<!-- figures: {name} -->\n(.*?)<!-- end -->", text, re.DOTALL)
            if not found:
                sys.exit(f"{page} lacks the lines <!-- figures: {name} --> and <!-- end -->. Nothing was written.")
            text = f"{text[:found.start(1)]}\n{figures or 'Not measured.'}\n\n{text[found.end(1):]}"
        files[page] = text
    for path, text in files.items():
        path.write_text(text)


def headlines(results: Results) -> dict[str, str]:
    of = results.median
    rows = ([label, number(of(name)), number(of(name, "K"))] for label, name in HEADLINES.items())
    behind = [*(label for name, label in MORE_IS_BETTER.items() if of(name) < of(name, "K")),
              *(label for name, label in LESS_IS_BETTER.items() if of(name) > of(name, "K"))]
    remark = "\n\n" + textwrap.fill(f"Kafka is still ahead in: {'; '.join(behind)}.", WIDTH) if behind else ""
    return {"headlines": table(["", "Ottla", "Kafka"], rows) + remark}


def follower_plot(results: Results) -> str:
    lines = {variant: {slot * followers.SLOT_S - followers.BEFORE_S: ms for slot, ms in results.series("follower_frozen", variant).items()}
             for variant in "KO"}
    return svg.over_time(FOLLOWER_TITLE, lines, followers.FAULT_S)


def about(results: Results) -> str:
    run = results.about
    lines = [f"Measured at commit {run['commit']} on {run['date']}, on {run['machine']}.", f"{run['versions']}. Raw data: [run.json](run.json)."]
    for commit in dict.fromkeys(one["commit"] for one in results.samples if one["commit"] != run["commit"]):
        cells = dict.fromkeys(f"`{one['cell']}`" for one in results.samples if one["commit"] == commit)
        lines.append(textwrap.fill(f"These cells are from the earlier commit {commit}: {', '.join(cells)}.", WIDTH))
    if "repeated_rounds" in run:
        lines.append(f"{run['repeated_rounds']} rounds were taken again for both brokers, because the disk had stalled.")
    if run["scale"] != 1:
        lines.append("**This was a quick run: its loads were far smaller than the rows say.**")
    # A step that was left out for lack of time has no duration.
    if failed := [f"`{one['cell']}` of {NAMES[one['variant']]}" for one in results.samples if "failed" in one and "took_s" in one]:
        lines.append(f"These samples failed: {', '.join(failed)}.")
    return "\n".join(lines)


def tables(results: Results) -> dict[str, str]:
    found = {}
    for name, (variants, rows) in TABLES.items():
        short = {"K": "Kafka", "F": "flushing Kafka", "L": "limit"}
        names = NAMES
        if name == "disk":
            # Stalls of the disk decide these figures, so they are not a limit.
            names = {**NAMES, "L": "a plain program"}
            short["L"] = "plain program"
        head = ["measure", *(names[variant] for variant in variants), *(f"Ottla / {short[variant]}" for variant in variants[:-1])]
        figures = {label: [results.figure(key, variant) for variant in variants] for label, key in rows.items()}
        lines = [[label, *(str(one or "-") for one in row), *(ratio(row[-1], other) for other in row[:-1])] for label, row in figures.items()]
        found[name] = table(head, lines) if any(map(any, figures.values())) else ""
    return found


def ratio(ottla: Figure | None, other: Figure | None) -> str:
    if not ottla or not other or not other.median or (ottla.is_cut and other.is_cut):
        return "-"
    return ("more than " if ottla.is_cut else "less than " if other.is_cut else "") + number(ottla.median / other.median)


def table(head: list[str], rows: Iterable[list[str]]) -> str:
    return "\n".join([f"| {' | '.join(head)} |", "|--|" + "--:|" * (len(head) - 1), *(f"| {' | '.join(row)} |" for row in rows)])


def sizing(results: Results) -> dict[str, str]:
    of = results.median
    leader, follower, read = of("replicated.leader_cpu_s_per_gb"), of("replicated.follower_cpu_s_per_gb"), of("backlog.cached_cpu_s_per_gb")
    tls_in, tls_out = max(of("tls.cpu_s_per_gb") - of("one_partition.cpu_s_per_gb"), 0), max(of("tls_fetch.cpu_s_per_gb") - read, 0)
    request, partition = of("requests_3.cpu_us"), of("partitions.idle_bytes")
    written, node_mib = of("replicated.disk_written_per_byte") / REPLICAS, of("replicated.peak_mib") / REPLICAS
    costs = {"a GB at its leader, with sending it to two followers: CPU-s": leader, "a GB at a follower: CPU-s": follower,
             "a GB to a consumer, from the page cache: CPU-s": read, "a GB to a consumer, from the disk: CPU-s": of("backlog.cold_cpu_s_per_gb"),
             "TLS adds to a GB that a node receives: CPU-s": tls_in, "TLS adds to a GB that a node sends: CPU-s": tls_out,
             "a produce request, on all three replicas together: CPU-µs": request, "an idle partition: bytes of memory": partition,
             "bytes that a replica writes for a byte of records": written, "most memory under load, the mean of three nodes: MiB": node_mib}
    parts = {"leaders": leader, "two followers": (REPLICAS - 1) * follower, "one group of consumers": read,
             f"{REQUESTS_PER_S:,} produce requests a second": REQUESTS_PER_S * request / 1e6}
    plain = sum(parts.values())
    # Each byte arrives at three nodes, and leaves for two followers and a consumer.
    secure = plain + REPLICAS * (tls_in + tls_out)
    needs = {**{f"busy processors: {name}": value for name, value in parts.items()},
             "**processors, half of them idle**": 2 * plain, "**the same with TLS for clients and replicas**": 2 * secure,
             "writes to disks: MB/s": 1000 * REPLICAS * written, "disk space for a day: TB": REPLICAS * 86.4,
             "network, in each direction: Gbit/s": REPLICAS * 8,
             f"memory of the processes, with {PARTITIONS:,} partitions: MiB": NODES * node_mib + REPLICAS * PARTITIONS * partition / (1 << 20),
             "page cache for consumers that lag by a minute: GB": REPLICAS * 60}
    serial = {LOADS[cell]: of(f"{cell}.serial_cpu_s_per_gb") for cell in ("produce_1k", "followed", "spread", "small_batches")}
    return {"ceiling": table(["load", "serial CPU-s/GB", "ceiling, GB/s"], ([name, number(cost), number(1 / cost)] for name, cost in serial.items())),
            "costs": f"Measured on {results.about['machine']}. [The benchmarks](README.md) name the commit.\n\n"
                     + table(["cost", "Ottla"], ([name, number(value)] for name, value in costs.items())),
            "needs": table(["calculated", "the cluster", f"each of {NODES} nodes"],
                           ([name, number(value), number(value / NODES)] for name, value in needs.items()))}

"""The rows of the published tables, and the figures of a run that they show."""
from __future__ import annotations

import json
import math
import statistics
import sys
from typing import Any, NamedTuple

NAMES = {"K": "Kafka", "F": "Kafka, `flush.messages=1`", "L": "the limit", "O": "Ottla"}


class Figure(NamedTuple):
    """A figure over the rounds of its cell. If it is cut, the run stopped waiting, and the true one is larger."""

    median: float
    least: float
    most: float
    is_cut: bool

    def __str__(self) -> str:
        if self.is_cut:
            return f"more than {math.floor(self.median)}"
        return number(self.median) + ("" if number(self.least) == number(self.most) else f" ({number(self.least)}-{number(self.most)})")


class Results:
    def __init__(self, data: dict[str, Any]) -> None:
        self.about, self.samples = data["about"], data["samples"]

    def figure(self, name: str, variant: str) -> Figure | None:
        """`name` is `cell.key`. The limit has a cell of its own, with the keys of `backlog`. Ottla checks every cold read."""
        cell, key = (name.replace("backlog.", "limit.") if variant == "L" else name.replace(".checked_", ".cold_")).split(".")
        if variant == "L" and key == "p99_ms":
            cell, key = "disk", f"{cell}_{key}"
        rounds = [one["values"] for one in self.samples if (one["cell"], one["variant"]) == (cell, variant) and key in one.get("values", ())]
        values = [one[key] for one in rounds]
        cut = sum(one.get(f"{key}_is_cut", 0) for one in rounds)
        return Figure(statistics.median(values), min(values), max(values), 2 * cut >= len(values)) if values else None

    def series(self, cell: str, variant: str) -> dict[int, float]:
        """The figures `series_N` of the cell's first round."""
        rounds = (one["values"] for one in self.samples if (one["cell"], one["variant"]) == (cell, variant) and "values" in one)
        return {int(key.removeprefix("series_")): value for key, value in next(rounds, {}).items() if key.startswith("series_")}

    def median(self, name: str, variant: str = "O") -> float:
        """Not a number if it was not measured."""
        found = self.figure(name, variant)
        return found.median if found else math.nan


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
    if math.isnan(value):
        return "-"
    if 0 < value < 0.01:
        return f"{value:.1g}"
    return f"{value:,.{0 if value >= 99.95 or value == int(value) else 1 if value >= 9.995 else 2}f}"


def speed(what: str, name: str) -> dict[str, str]:
    return {f"{what}: MB/s": f"{name}mb_per_s", f"{what}: CPU-s/GB": f"{name}cpu_s_per_gb"}


def beside(what: str, cell: str) -> dict[str, str]:
    return {f"{what}: p99 ms": f"{cell}.p99_ms", f"{what}: duration, s": f"{cell}.work_s"}


def gaps(what: str, cell: str) -> dict[str, str]:
    return {f"{what}: another leader after, s": f"{cell}.leader_s",
            **{f"{what}: gap for {client}, s": f"{cell}.{client.lower()}_s" for client in ("librdkafka", "Java", "kafkajs")}}


def messaging(rate: str, backlog: str, suffix: str) -> dict[str, str]:
    rows = {}
    for count, name in (1, "1 partition"), (16, "16 partitions"), (100, "100 partitions"):
        for what, key in ("acknowledgement, p99 ms", "ack_p99_ms"), ("end to end, p50 ms", "p50_ms"), ("end to end, p99 ms", "p99_ms"):
            rows[f"{rate}/s, {name}: {what}"] = f"fixed_{count}{suffix}.{key}"
    return {**rows, f"{rate}/s, 16 partitions: MB/s received": f"fixed_16{suffix}.mb_per_s",
            f"{rate}/s, 16 partitions: CPU-s/GB": f"fixed_16{suffix}.cpu_s_per_gb", **speed("highest rate", f"highest{suffix}."),
            f"a backlog of {backlog} drains: MB/s": f"drain{suffix}.mb_per_s", "acknowledgement meanwhile, p99 ms": f"drain{suffix}.ack_p99_ms"}


# The usual shapes of a produce load, by their cells. Those of kafkajs have figures for a send, the others for their bytes.
LOADS = {"one_partition": "1 partition", "produce_1k": "6 partitions", "followed": "the same, while a consumer follows",
         "spread": "64 partitions, `sticky.partitioning.linger.ms=0`", "small_batches": "the same, idempotent, `batch.size=16384`",
         "lz4": "lz4, 6 partitions", "zstd": "zstd, 6 partitions", "tls": "TLS, 1 partition", "spread_3": "three replicas, 64 partitions"}
SENDS = {"awaited": "kafkajs, one awaited send after another", "awaited_3": "the same with three replicas"}


def load_rows(unit: str, key: str, send_unit: str, send_key: str) -> dict[str, str]:
    return {**{f"{name}: {unit}": f"{cell}.{key}" for cell, name in LOADS.items()},
            **{f"{name}: {send_unit}": f"{cell}.{send_key}" for cell, name in SENDS.items()}}


BACKLOG = {**speed("write a backlog of 2 GB", "backlog.produce_"), **speed("read it, cached", "backlog.cached_"),
           **speed("read it, cold", "backlog.cold_")}
# The name of a table's marker, its variants, and its rows. Ottla comes last, and is divided by each of the others.
TABLES: dict[str, tuple[str, dict[str, str]]] = {
    "load_rates": ("KO", load_rows("MB/s", "mb_per_s", "sends/s", "per_s")),
    "load_cpu": ("KO", load_rows("CPU-s/GB", "cpu_s_per_gb", "CPU-µs", "cpu_us")),
    "load_machine_cpu": ("KO", load_rows("CPU-s/GB", "machine_cpu_s_per_gb", "CPU-µs", "machine_cpu_us")),
    "written": ("KO", {
        "large batches: bytes written for each byte": "produce_1k.written_per_byte",
        "batches of 16 KiB: bytes written for each byte": "small_batches.written_per_byte",
        **{f"125 MB/s volume, {name}: {what}": f"capped.{part}_{key}" for part, name in (("large", "large batches"), ("small", "batches of 16 KiB"))
           for what, key in (("MB/s acknowledged", "mb_per_s"), ("MB/s until all is on the disk", "synced_mb_per_s"))}}),
    "slow_sync": ("O", {"1 partition with 130 KiB: ms": "slow_sync.one_ms", "32 partitions with 130 KiB each: ms": "slow_sync.many_ms",
                        "1 partition with as many bytes as those 32: ms": "slow_sync.same_bytes_ms"}),
    "throughput": ("KO", {
        **speed("produce 100 B", "produce_100."), **BACKLOG,
        "write and first read together: CPU-s/GB": "backlog.both_cpu_s_per_gb",
        **speed("fetch through TLS", "tls_fetch."),
        **speed("ten consumers of one topic", "fan_out."), "transactions of one producer: commits/s": "transactions.per_s",
        "transactions: p99 ms": "transactions.p99_ms", "transactions: CPU-µs for each": "transactions.cpu_us",
        "one small record a request: requests/s": "requests.per_s", "one small record a request: CPU-µs": "requests.cpu_us"}),
    "limit": ("LO", {**BACKLOG, **speed("read it, cold, and check it", "backlog.checked_")}),
    "send_limit": ("LO", {f"one send to {name}: {what}": f"{cell}{suffix}.{key}" for name, suffix in (("one node", ""), ("three replicas", "_3"))
                          for what, cell, key in (("CPU-µs", "awaited", "cpu_us"), ("µs", "lean_send", "send_us"))}),
    "background": ("KO", {
        "a quiet node, a client that does not linger: p50 ms": "latency.p50_ms",
        "a quiet node, a client that does not linger: p99 ms": "latency.p99_ms", "a quiet node: p99 ms": "quiet.p99_ms",
        "100 MB/s with retention: p99 ms": "retention.light_p99_ms",
        **beside("compaction of 1.5 GB", "compaction"), **beside("cold read of 2 GB", "cold_read"),
        **beside("move of 1.5 GB to another directory", "move"), **beside("deletion of 3 GB", "deletion"),
        "three quiet nodes: p99 ms": "quiet_3.p99_ms", **beside("a replica catches up on 1.5 GB", "catch_up")}),
    "disk": ("LO", {"no other work: p99 ms": "quiet.p99_ms", "100 MB/s with retention: p99 ms": "retention.light_p99_ms",
                    "compaction of 1.5 GB: p99 ms": "compaction.p99_ms", "cold read of 2 GB: p99 ms": "cold_read.p99_ms",
                    "deletion of 3 GB: p99 ms": "deletion.p99_ms"}),
    "failover": ("KO", {
        **gaps("`kill -9`", "kill"), "`kill -9`: gap for librdkafka with connections to all nodes, s": "kill.librdkafka_all_s",
        **gaps("frozen", "freeze"), **gaps("frozen, session of 2 s", "freeze_short"), **gaps("cut off", "cut"),
        "changes of leaders under full load": "steady.leader_changes"}),
    "followers": ("KO", {
        "a frozen follower: longest wait, s": "follower_frozen.longest_s", "it also leads the quorum: s": "follower_frozen_quorum.longest_s",
        "a follower is cut off: s": "follower_cut.longest_s", "its disk takes 200 ms for a write: s": "follower_slow.longest_s",
        "a backlog read after a change of leader: MB/s": "after_election.mb_per_s",
        "changes of the ISR in ten minutes of full load": "unbroken.isr_changes"}),
    "scale": ("KO", {
        "100 logged-in clients: p99 ms": "logged_in.few_p99_ms", "10,000 logged-in clients: p99 ms": "logged_in.many_p99_ms",
        "100 partitions, all busy: p99 ms": "partitions.few_p99_ms", "100,000 partitions, 1,000 busy: p99 ms": "partitions.many_p99_ms",
        "100,000 idle partitions: bytes of memory for each": "partitions.idle_bytes",
        "100,000 idle partitions: % of one processor": "partitions.idle_cpu_percent"}),
    "start": ("KO", {
        "start in an empty folder to the first acknowledged record: ms": "start.ms",
        "`kill -9` with 3 GB in 100 partitions, to an acknowledged record in each: s": "recovery.seconds",
        "memory while idle: MiB": "start.idle_mib", "most memory under load: MiB": "backlog.peak_mib",
        **{f"three nodes, after {5 * part} minutes of the soak: {what}": f"soak.{key}_{part}"
           for what, key in (("MiB", "mib"), ("open files", "files")) for part in (2, 4, 6)}}),
    "three": ("KO", {
        **speed("produce 1 KiB", "replicated."), "of that, the leader": "replicated.leader_cpu_s_per_gb",
        "of that, each follower": "replicated.follower_cpu_s_per_gb", "one small record a request: requests/s": "requests_3.per_s",
        "one small record a request: CPU-µs": "requests_3.cpu_us", "most memory of all three: MiB": "replicated.peak_mib"}),
    "messaging": ("KFO", messaging("50,000", "1 GB", "")),
    "messaging_3": ("KFO", messaging("10,000", "0.5 GB", "_3")),
}
# The rows of the project's README.
HEADLINES = {"produce records of 1 KiB with librdkafka, MB/s": "produce_1k.mb_per_s", "CPU of the broker for that, s/GB": "produce_1k.cpu_s_per_gb",
             "kafkajs awaits each send to three replicas, sends/s": "awaited_3.per_s",
             "pause of librdkafka after `kill -9` of a leader, s": "kill.librdkafka_s",
             "start to the first acknowledged record, ms": "start.ms", "memory while idle, MiB": "start.idle_mib"}
# The README names each of these in which Kafka's median is better.
MORE_IS_BETTER = {"one_partition.mb_per_s": "the rate of one partition", "produce_1k.mb_per_s": "the rate of six partitions",
                  "followed.mb_per_s": "the rate beside a consumer", "spread.mb_per_s": "the rate of 64 partitions",
                  "small_batches.mb_per_s": "the rate of small batches", "lz4.mb_per_s": "the rate with lz4", "zstd.mb_per_s": "the rate with zstd",
                  "tls.mb_per_s": "the rate with TLS", "spread_3.mb_per_s": "the rate with three replicas",
                  "awaited.per_s": "single awaited sends to one node", "awaited_3.per_s": "single awaited sends to three replicas",
                  "produce_100.mb_per_s": "the rate of 100-byte records", "backlog.produce_mb_per_s": "the rate of a 2 GB backlog",
                  "capped.large_mb_per_s": "a burst beyond the disk's limit",
                  "capped.small_synced_mb_per_s": "small batches on a capped volume", "highest.mb_per_s": "the highest rate of the Java client"}
LESS_IS_BETTER = {"lz4.machine_cpu_s_per_gb": "the whole machine's CPU with lz4", "zstd.machine_cpu_s_per_gb": "that with zstd",
                  "small_batches.written_per_byte": "disk writes for small batches", "backlog.cold_cpu_s_per_gb": "the CPU of a cold read",
                  "latency.p99_ms": "the latency of a quiet node", "retention.light_p99_ms": "the latency beside a heavy producer",
                  **{f"{cell}.p99_ms": f"the latency beside {name}" for cell, name in
                     (("compaction", "compaction"), ("cold_read", "a cold read"), ("move", "a move"), ("deletion", "a deletion"))},
                  "freeze.librdkafka_s": "the pause after a leader has frozen", "cut.librdkafka_s": "the pause after a leader is cut off"}
# The name of a plot, its title, and its groups of bars.
PLOTS = {
    "cpu": ("CPU seconds of the broker for a GB (less is better)", {
        "produce 1 KiB": "produce_1k.cpu_s_per_gb", "produce 100 B": "produce_100.cpu_s_per_gb",
        "read a backlog, cached": "backlog.cached_cpu_s_per_gb", "read a backlog, cold": "backlog.cold_cpu_s_per_gb",
        "produce through TLS": "tls.cpu_s_per_gb", "fetch through TLS": "tls_fetch.cpu_s_per_gb",
        "produce to three replicas": "replicated.cpu_s_per_gb"}),
    "latency": ("p99 of an acknowledgement at 100 records a second, in ms (less is better)", {
        "a quiet node": "quiet.p99_ms", "compaction": "compaction.p99_ms", "cold read": "cold_read.p99_ms", "move": "move.p99_ms",
        "deletion": "deletion.p99_ms"}),
    "gaps": ("Longest gap between two acknowledgements, in seconds (less is better)", {
        f"{what} leader, {client}": f"{cell}.{client.lower()}_s"
        for what, cell in (("killed", "kill"), ("frozen", "freeze")) for client in ("librdkafka", "Java", "kafkajs")}),
}

"""Measures three nodes of Ottla beside three of Apache Kafka: the cost of replication, and the latency of a record.

Both clusters run at the same time, but only one is under load. Topics have three replicas and min.insync.replicas=2; every
producer waits for acks=all. CPU is the sum of all three processes.
"""
import subprocess

import brokers
import exactly_once
import failover
import machine
from brokers import NODES

CELLS = ["replicated_1k", "replicated_64k", "replicated_latency_100", "replicated_latency_1000", "after_load", "transact", "copy",
         "kill_quorum_leader", "kill_other_leader"]


def replicated_1k(bench, cluster):
    topic, partitions, count, size = bench.topic("rdk"), 6, int(500_000 * bench.scale), 1024
    cluster.topic(topic, partitions)
    try:
        before = cluster.count(topic, partitions)
        window = machine.Window(*cluster.pids)
        done = subprocess.run([bench.librdkafka, "-b", cluster.addresses, "-c", str(count), "-X", "log_level=3", "-P", "-t", topic,
                               "-s", str(size), "-a", "-1"], capture_output=True, text=True, timeout=600)
        used = window.end()
        if done.returncode:
            raise RuntimeError(f"rdkafka_performance: {(done.stdout + done.stderr)[-300:]}")
        there = cluster.count(topic, partitions)
        if there is None or there - before != count:
            raise RuntimeError(f"{count} records were sent, but the topic grew from {before} to {there}")
    finally:
        cluster.drop(topic)
    return costs(used, count * size)


def replicated_64k(bench, cluster):
    topic = bench.topic("lean")
    leader = cluster.topic(topic, 1)
    try:
        return lean_load(bench, cluster, leader, topic)
    finally:
        cluster.drop(topic)


def lean_load(bench, cluster, leader, topic):
    window = machine.Window(*cluster.pids)
    found = bench.lean(leader, "produce", "--topic", topic, "--partitions", "1", "--batch-bytes", "65536", "--record-bytes", "1000",
                       seconds=bench.seconds(6), warm_up=0)
    used = window.end()
    return {**costs(used, found["measured"]["bytes"]), "verified": found.get("verified")}


def costs(used, size):
    gigabytes = size / 1e9
    return {"cpu_s_per_gb": used["broker_cpu_s"] / gigabytes, "mb_per_s": gigabytes * 1e3 / used["seconds"],
            "client_cpu_s_per_gb": used["client_cpu_s"] / gigabytes, "system_cpu_s_per_gb": used["system_cpu_s"] / gigabytes,
            "foreign_share": used["foreign_share"], "stolen_share": used["stolen_share"]}


def latency(bench, cluster, rate):
    topic = bench.topic("latency")
    leader = cluster.topic(topic, 1)
    try:
        return latency_at(bench, cluster, leader, topic, rate, warm_up=2)
    finally:
        cluster.drop(topic)


def latency_at(bench, cluster, leader, topic, rate, warm_up):
    window, seconds = machine.Window(*cluster.pids), bench.seconds(10)
    found = bench.lean(leader, "latency", "--topic", topic, "--rate", str(rate), "--record-bytes", "1024", seconds=seconds, warm_up=warm_up)
    used = window.end()
    done = found["acknowledged"]
    return {"p50_ms": done["p50_us"] / 1e3, "p99_ms": done["p99_us"] / 1e3, "p999_ms": done["p999_us"] / 1e3,
            "max_ms": done["max_us"] / 1e3, "cpu_us_per_record": used["broker_cpu_s"] / (rate * (seconds + warm_up)) * 1e6,
            "foreign_share": used["foreign_share"], "stolen_share": used["stolen_share"]}


def replicated_latency_100(bench, cluster):
    return latency(bench, cluster, 100)


def replicated_latency_1000(bench, cluster):
    return latency(bench, cluster, 1_000)


def after_load(bench, cluster):
    """The latency of a record at 100/s from the moment at which a heavy load ends. The records of the load stay."""
    loaded, topic = bench.topic("lean"), bench.topic("latency")
    leaders = cluster.topic(loaded, 1), cluster.topic(topic, 1)
    try:
        lean_load(bench, cluster, leaders[0], loaded)
        return latency_at(bench, cluster, leaders[1], topic, 100, warm_up=0)
    finally:
        cluster.drop(loaded)
        cluster.drop(topic)


def transact(bench, cluster):
    return exactly_once.transactions(bench, cluster, "transact")


def copy(bench, cluster):
    return exactly_once.transactions(bench, cluster, "copy")


def kill_quorum_leader(bench, cluster):
    return failover.kill(bench, cluster, leads_quorum=True)


def kill_other_leader(bench, cluster):
    return failover.kill(bench, cluster, leads_quorum=False)


def warm_up(bench, cluster, seconds):
    """Runs a first load, which creates the log's files. Kafka gets a longer one, so that the JVM compiles its hot code."""
    for words in (["--batch-bytes", "65536"], ["--batch-bytes", "100"]):
        topic = bench.topic("warm")
        leader = cluster.topic(topic, 1)
        bench.lean(leader, "produce", "--topic", topic, "--partitions", "1", *words, seconds=seconds * bench.scale / 2, warm_up=0)
        cluster.drop(topic)


def make(run, variant, index, folders=None):
    """Creates the nodes of one program, with ten ports of their own, in these folders or in new ones."""
    first = run.flags.port + 10 * index
    folders = folders or [run.folder / f"cluster-{variant}/{id}" for id in range(1, NODES + 1)]
    ports = [first + 2 * at for at in range(NODES)]
    return brokers.Cluster([run.node(variant, folder, port, brokers.voter(port, ports)) for folder, port in zip(folders, ports)])


def run(run):
    wanted = [cell for cell in CELLS if cell in run.flags.cells]
    if not wanted:
        return
    running = {variant: make(run, variant, index) for index, variant in enumerate(run.flags.variants)}
    try:
        for variant, cluster in running.items():
            cluster.start()
            warm_up(run.bench, cluster, 15 if variant == "K" else 5)
        for cell in wanted:
            for number in range(run.flags.rounds):
                order = run.flags.variants if number % 2 == 0 else run.flags.variants[::-1]
                for variant in order:
                    run.take(cell, variant, number, lambda: globals()[cell](run.bench, running[variant]))
        for variant, cluster in running.items():
            held = [node.held() for node in cluster.nodes]
            run.data["samples"].append({"cell": "replicated_load", "variant": variant, "round": 0, "values": {
                "rss_mib": sum(one["rss"] for one in held) / 1048576, "peak_mib": sum(one["peak"] for one in held) / 1048576}})
    finally:
        for cluster in running.values():
            cluster.remove()

#!/usr/bin/env python3
"""Measures the scrapes of a large cluster of the binary $OTTLA, and the latency of a producer without and with them."""
import argparse
import concurrent.futures
import statistics
import time

from nodes import Nodes, get, series

PER_TOPIC = 1000
PATHS = ["/metrics", "/metrics/cluster"]


def measure(address: str, path: str) -> None:
    times = []
    for _ in range(5):
        began = time.monotonic()
        page = get(address, path)
        times.append(time.monotonic() - began)
    lines = page.count(b"\n")
    print(f"{path}: median {statistics.median(times):.3f} s, worst {max(times):.3f} s, {lines} lines, {len(page) / 1e6:.1f} MB")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--partitions", type=int, default=100_000)
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--seconds", type=int, default=10, help="length of each run of the producer")
    flags = parser.parse_args()
    with Nodes() as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        cluster.start(flags.nodes)
        address = cluster.http[0]
        for first in range(0, flags.partitions, PER_TOPIC):
            cluster.ottla(f"topic create topic-{first} -r 1 -p {min(PER_TOPIC, flags.partitions - first)}")
            cluster.ottla(f"group seek group-{first} --to beginning -t topic-{first}")
        # Every partition has a committed offset, and one group is behind.
        cluster.ottla("perf produce topic-0 -n 20000")
        for path in [*PATHS, "/metrics?partitions=false"]:
            measure(address, path)
        print("lags without a time:", series(address, "/metrics/cluster?partitions=false")["ottla_cluster_lags_without_time"])
        cluster.ottla("topic create latency -p 1 -r 1")
        latency = f"perf latency latency -s {flags.seconds}"
        print("without scrapes:", cluster.ottla(latency), sep="\n")
        running = pool.submit(cluster.ottla, latency)
        while concurrent.futures.wait([running], 1).not_done:
            for path in PATHS:
                get(address, path)
        print("with a pause of 1 s between scrapes of both pages:", running.result(), sep="\n")


if __name__ == "__main__":
    main()

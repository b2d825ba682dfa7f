#!/usr/bin/env python3
"""Measures the time from sending a record to receiving it, with Apache Kafka's Java clients. Needs Java 17 and Maven.

usage: python3 bench/measure/java_latency.py HOST:PORT [--client VERSION] [NAME=VALUE]...

Runs JavaLatency.java against a running broker; its first lines explain the words. Consumers before 4.0 leave out of a fetch the
partitions whose records they still hold. To see how a broker treats them, use --client 3.9.1 busy=1 rate=2000.
"""
from __future__ import annotations

import argparse
import json
import pathlib
import subprocess
import sys
import typing

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
from harness import kafka_jars

PROGRAM = pathlib.Path(__file__).resolve().with_name("JavaLatency.java")
# The newest client, and the newest of those that leave out partitions.
CLIENT, OLD_CLIENT = "4.4.0", "3.9.1"
LIMIT_S = 300
# A heap that grows would stop the clients for its new pages.
HEAP = ("-Xms512m", "-Xmx512m", "-XX:+AlwaysPreTouch")


def measure(address: str, *words: str, client: str = CLIENT) -> dict[str, float]:
    """Runs the program once against the broker at `address`. `words` are its arguments, each NAME=VALUE."""
    libs = kafka_jars("clients", client)
    done = subprocess.run(["java", *HEAP, "-cp", f"{libs}/*", str(PROGRAM), f"bootstrap={address}", *words],
                          capture_output=True, text=True, timeout=LIMIT_S)
    if done.returncode:
        raise RuntimeError(done.stderr.strip() or f"the Java program ended with {done.returncode}")
    return typing.cast("dict[str, float]", json.loads(done.stdout))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("address", metavar="HOST:PORT")
    parser.add_argument("--client", default=CLIENT, metavar="VERSION", help=f"version of the Java clients ({CLIENT})")
    parser.add_argument("words", nargs="*", metavar="NAME=VALUE")
    flags = parser.parse_args()
    print(json.dumps(measure(flags.address, *flags.words, client=flags.client)))


if __name__ == "__main__":
    main()

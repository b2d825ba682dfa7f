"""Times `ottla apply --dry-run` for two files, of which one is ten times as large: on an empty node, and after the file is applied.

usage: python3 bench/apply/plan.py BINARY [TOPICS]
"""

import os
import statistics
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "harness" / "python"))

from harness.commands import ottla

from harness import Node

SETTINGS = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS", "ottla.http.listen": "off"}
ACLS_PER_TOPIC = 5
RUNS = 3


def median_seconds(words: str) -> float:
    seconds = []
    for _ in range(RUNS):
        began = time.monotonic()
        ottla(words)
        seconds.append(time.monotonic() - began)
    return statistics.median(seconds)


def measure(count: int) -> None:
    topics = "".join(f"  t{number}: {{partitions: 1, config: {{retention.ms: 30d}}}}\n" for number in range(count))
    acls = "".join(f"  - {{user: u{user}, allow: read, topic: t{number}}}\n" for number in range(count) for user in range(ACLS_PER_TOPIC))
    with tempfile.TemporaryDirectory() as folder, Node(folder, SETTINGS).start() as node:
        file = Path(folder, "kafka.yaml")
        file.write_text(f"topics:\n{topics}acls:\n{acls}")
        command = f"apply {file} -b {node.address}"
        print(f"{count} topics, {count * ACLS_PER_TOPIC} ACLs: all new {median_seconds(f'{command} --dry-run'):.2f} s", flush=True)
        ottla(command)
        print(f"{count} topics, {count * ACLS_PER_TOPIC} ACLs: none new {median_seconds(f'{command} --dry-run --exit-code'):.2f} s", flush=True)


if __name__ == "__main__":
    os.environ["OTTLA"] = sys.argv[1]
    for factor in (1, 10):
        measure(factor * int(sys.argv[2] if len(sys.argv) > 2 else 2000))

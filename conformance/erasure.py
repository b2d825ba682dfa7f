"""Erases a person's data as docs/guide/erasure.md says, and searches the files of every copy for it.

usage: conformance/python/.venv/bin/python conformance/erasure.py BINARY

guides.py runs that page on one node, and stops the node before the search. This check has three replicas, a tier and a mirror too, and
its nodes keep running, so it waits some minutes for their write-ahead logs. No batch is compressed, because that would hide the marker.
"""

from __future__ import annotations

import contextlib
import json
import secrets
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import duckdb

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness" / "python"))

from harness.node import LIMIT_SECONDS, Node, free_addresses, until, voter_settings

MARKER = "ann@example.com"
# Another person's record, which every copy of `users` must keep.
BYSTANDER = "bob@example.com"
PROMISED_SECONDS = 600
NODES = ["node-1", "node-2", "node-3"]
TIERED = ["-c", "remote.storage.enable=true", "-c", "local.retention.ms=1000"]


class Site:
    """A cluster of three nodes and its standby. All their files, and those of the other copies, are in one folder."""

    def __init__(self, binary: Path, folder: Path, ending: contextlib.ExitStack) -> None:
        self.binary, self.folder = binary, folder
        brokers, controllers = free_addresses(3), free_addresses(3)
        settings = {
            "default.replication.factor": 3,
            "log.dirs": "data",
            "ottla.http.listen": "off",
            "ottla.tier.url": folder / "tier",
            "ottla.replica.delay.max.ms": 10_000,
        }
        nodes = [Node(folder / name, voter_settings(at, brokers, controllers) | settings, binary=binary) for at, name in enumerate(NODES)]
        for node in nodes:
            ending.enter_context(node.launch())
        self.primary = ",".join(brokers)
        self.standby = ending.enter_context(Node(folder / "standby", {"ottla.http.listen": "off"}, binary=binary).start()).address
        for node in nodes:
            assert node.line(r"^  cluster "), "".join(node.log[-20:])

    def ottla(self, *words: str, text: str = "") -> str:
        variables = {"OTTLA_BOOTSTRAP": self.primary, "XDG_CONFIG_HOME": str(self.folder)}
        line = [str(self.binary), *words]
        done = subprocess.run(line, cwd=self.folder, env=variables, input=text, capture_output=True, text=True, timeout=LIMIT_SECONDS, check=False)
        assert done.returncode == 0, f"ottla {' '.join(words)}:\n{done.stdout}{done.stderr}"
        return done.stdout

    def mirror(self) -> None:
        self.ottla("mirror", "--from", self.primary, "--to", self.standby, ".*", "--exit")

    def files_with(self, text: str, below: str = "") -> list[str]:
        found = []
        for path in (self.folder / below).rglob("*"):
            # The nodes remove files during the search.
            with contextlib.suppress(FileNotFoundError, IsADirectoryError):
                if text.encode() in content(path):
                    found.append(str(path.relative_to(self.folder)))
        return sorted(found)


def main(binary: Path) -> None:
    with contextlib.ExitStack() as ending:
        site = Site(binary, Path(ending.enter_context(tempfile.TemporaryDirectory())), ending)
        spread(site)
        erase(site)
        began = time.monotonic()
        while left := site.files_with(MARKER):
            assert time.monotonic() - began < PROMISED_SECONDS, f"these files still have the marker: {left}"
            time.sleep(5)
        for place in [*NODES, "standby", "backups"]:
            assert site.files_with(BYSTANDER, place), f"{place} has lost another person's record"
        print(f"ok: no file has the marker {time.monotonic() - began:.0f} s after the last step")


def spread(site: Site) -> None:
    """Gets the marker into every copy, and shows that the search finds it there."""
    site.ottla("topic", "create", "users", "-c", "cleanup.policy=compact")
    site.ottla("produce", "users", "-K", "=", text=f'u17={json.dumps({"email": MARKER})}\nu18={json.dumps({"email": BYSTANDER})}\n')
    for topic in ["clicks", "visits"]:
        site.ottla("topic", "create", topic, *TIERED)
        site.ottla("produce", topic, text=f"{MARKER}\n")
    site.ottla("produce", "mails", text=f"{MARKER}\n")
    site.ottla("queue", "work", "mails", "--exit", "--", "/bin/sh", "-c", "exit 65")
    assert site.ottla("consume", "dlq.mails", "-n", "1") == f"{MARKER}\n"
    until("the tier has both topics", lambda: len(site.files_with(MARKER, "tier")) >= 2)
    site.mirror()
    site.ottla("backup", "create", "backups")
    (site.folder / "lake.key").write_text(secrets.token_hex(32))
    site.ottla("lake", "users", "--to", "hashed", "--hash", "email", "--hash-key-file", "lake.key", "--exit")
    site.ottla("lake", "users", "--to", "omitted", "--omit", "email", "--exit")
    site.ottla("lake", "users", "--to", "plain", "--exit")
    for place in [*NODES, "standby", "tier", "backups", "plain"]:
        assert site.files_with(MARKER, place), f"the search does not find the marker in {place}"
    for place in ["hashed", "omitted"]:
        assert site.files_with("u17", place) and not site.files_with(MARKER, place), f"the table in {place} is not masked"


def erase(site: Site) -> None:
    site.ottla("topic", "alter", "users", "-c", "max.compaction.lag.ms=1000")
    site.ottla("produce", "users", "-K", "=", "--null", text="u17=\n")
    site.ottla("topic", "empty", "mails", "dlq.mails", "clicks")
    site.ottla("topic", "delete", "visits")

    # The mirror carries the tombstone and the deadline, but neither of the other two removals.
    site.mirror()
    for topic in ["mails", "dlq.mails", "clicks", "visits"]:
        assert site.ottla("consume", topic, "--exit", "-b", site.standby) == f"{MARKER}\n", f"the standby has lost {topic}"
    site.ottla("topic", "empty", "mails", "dlq.mails", "clicks", "-b", site.standby)
    site.ottla("topic", "delete", "visits", "-b", site.standby)

    until("the cleaner has run", lambda: MARKER not in site.ottla("consume", "users", "--exit"))
    site.ottla("backup", "create", "backups", "--full", "--keep", "1s", "--shorten")

    # A tombstone removes no row, so a table without masks must go.
    site.ottla("lake", "users", "--to", "plain", "--exit")
    assert site.files_with(MARKER, "plain"), "the table has lost a row"
    shutil.rmtree(site.folder / "plain")


def content(path: Path) -> bytes:
    """The bytes of a file. Parquet is compressed, so its rows are added as text."""
    rows = duckdb.sql("SELECT line::text FROM read_parquet(?) line", params=[str(path)]).fetchall() if path.suffix == ".parquet" else []
    return path.read_bytes() + str(rows).encode()


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve())

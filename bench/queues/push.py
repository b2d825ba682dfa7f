#!/usr/bin/env python3
"""Measures the records that `ottla queue push` of the binary $OTTLA signs and posts in a CPU-second. Node.js is the receiver."""

import os
import pathlib
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
from harness.commands import QUIET, ottla

from harness import Node, ottla_binary

RECORDS = 50_000
RECEIVER = """require('http').createServer((request, response) => request.resume().on('end', () => response.end()))
  .listen(0, '127.0.0.1', function () { console.log(this.address().port) })"""


def measure(node: Node, port: int, jobs: int) -> str:
    words = f"queue push alerts http://127.0.0.1:{port}/ -g push-{jobs} -j {jobs} -n {RECORDS} --secret-file {node.folder}/key"
    began = time.monotonic()
    with subprocess.Popen([ottla_binary(), *words.split(), "-b", node.address], stderr=subprocess.PIPE, text=True) as pusher:
        assert pusher.stderr
        messages = pusher.stderr.read()
        _, status, usage = os.wait4(pusher.pid, 0)
    assert status == 0 and f"{RECORDS} accepted, 0 released" in messages, messages
    return f"| {jobs} | {RECORDS / (usage.ru_utime + usage.ru_stime):,.0f} | {RECORDS / (time.monotonic() - began):,.0f} |"


def main() -> None:
    with (
        tempfile.TemporaryDirectory() as folder,
        Node(folder, QUIET).start() as node,
        subprocess.Popen(["node", "-e", RECEIVER], stdout=subprocess.PIPE, text=True) as receiver,
    ):
        try:
            assert receiver.stdout
            port = int(receiver.stdout.readline())
            (node.folder / "key").write_text("whsec_b3R0bGEgc2lnbnMgZWFjaCByZXF1ZXN0IQ==\n")
            ottla(f"topic create alerts -p 1 -b {node.address}")
            ottla(f"produce alerts -b {node.address}", f'{{"level":"high","text":"{"x" * 74}"}}\n' * RECORDS)
            print("| `-j` | records a CPU-second of the command (goal 5,000) | records a second |\n|--|--|--|")
            for jobs in (8, 64):
                print(measure(node, port, jobs), flush=True)
        finally:
            receiver.kill()


if __name__ == "__main__":
    main()

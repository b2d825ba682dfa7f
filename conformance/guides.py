"""Runs the code of the guides for applications against a node, and compares its output with theirs.

usage: python3 conformance/guides.py BINARY

A block that begins with "```js NAME" or "```sh NAME" is saved as NAME. In a block that begins with "```console", each
line after "$ " is run, and must print the lines below it. "```console eventually" repeats a command until it does.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(REPOSITORY / "harness" / "python"))

from harness import Node, free_addresses

PAGES = ["first-application", "groups", "transactions", "retention", "acknowledgements", "upgrades", "queues"]
BLOCK = re.compile(r"^```(\w+) ?(\S*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
COMMAND = re.compile(r"^\$ (.*)\n((?:(?!\$ ).*\n)*)", re.MULTILINE)
SECONDS_MAX = 90
SETTINGS = {"log.cleaner.backoff.ms": 200}


def check(command: str, expected: str, repeats: bool, folder: Path, variables: dict[str, str]) -> None:
    deadline = time.monotonic() + SECONDS_MAX
    while True:
        # `timeout` ends the whole process group, with any node that the command has started.
        line = ["timeout", str(SECONDS_MAX), "bash", "-o", "pipefail", "-c", command]
        done = subprocess.run(line, cwd=folder, env=variables, capture_output=True, text=True, check=False)
        if (done.returncode, done.stdout) == (0, expected):
            return
        if not repeats or time.monotonic() > deadline:
            sys.exit(f"$ {command}\nexpected:\n{expected}got, with exit code {done.returncode}:\n{done.stdout}{done.stderr}")
        time.sleep(0.2)


def run_page(page: str, folder: Path, variables: dict[str, str]) -> None:
    commands = 0
    for language, word, text in BLOCK.findall((REPOSITORY / "docs" / "guide" / f"{page}.md").read_text()):
        if language == "console":
            for command, expected in COMMAND.findall(text):
                check(command, expected, word == "eventually", folder, variables)
                commands += 1
        elif word:
            (folder / word).write_text(text)
    if commands == 0:
        sys.exit(f"{page}.md has no command to run")
    print(f"ok {page}: {commands} commands", flush=True)


def main(binary: Path) -> None:
    kafkajs = REPOSITORY / "conformance" / "kafkajs"
    if not (kafkajs / "node_modules" / "kafkajs").exists():
        subprocess.run(["npm", "ci", "--silent"], cwd=kafkajs, check=True)
    http, application = free_addresses(2)
    settings = SETTINGS | {"ottla.http.listen": http}
    with tempfile.TemporaryDirectory() as name, Node(f"{name}/node", settings, binary=binary).start() as node:
        folder = Path(name)
        (folder / "node_modules").symlink_to(kafkajs / "node_modules")
        (folder / "ottla").symlink_to(binary)
        variables = os.environ | {
            "PATH": f"{folder}{os.pathsep}{os.environ['PATH']}",
            "KAFKA_BROKERS": node.address,
            "OTTLA_BOOTSTRAP": node.address,
            "OTTLA_URL": f"http://{http}",
            "PORT": application.split(":")[1],
        }
        for page in PAGES:
            run_page(page, folder, variables)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve())

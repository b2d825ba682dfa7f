"""Runs the commands of the guides, and compares their output with the guides'.

usage: python3 conformance/guides.py BINARY [PAGE...]

Each page in PAGES gets a node and a folder, which has the files of the first application.

    ```js NAME            the block is saved as NAME; so is one of any other language
    ```console            each line after "$ " is run. It must succeed, and print the lines below it
    ```console eventually   a command is repeated until it does
    ```console fails      the commands must fail, and standard error counts as output

In the output, "…" stands for any text within a line, and alone in its line for any lines. A command that ends with "&" runs
until the page ends, and the next one waits for its output. "$ NAME=VALUE", also with "export", holds for the rest of the page.
The ports 9092 and 9404 of localhost stand for the page's node. 9094 and 9192 to 9194 stand for free ones.
"""

from __future__ import annotations

import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(REPOSITORY / "harness" / "python"))

from harness.node import PORT_MARKS, Node, free_port

GUIDES = REPOSITORY / "docs" / "guide"
KAFKAJS = REPOSITORY / "conformance" / "kafkajs"
# The pages that need other packages of Node.js.
PACKAGES = {"schema-commands": REPOSITORY / "conformance" / "schemas"}
PAGES = """retention transactions queues first-application groups acknowledgements acls logins commands cluster configuration
backup balance http monitoring production quotas schemas schema-commands scripts secure slow streams tables
tiered-storage tls upgrades webhooks live-state apply lake"""
BLOCK = re.compile(r"^```(\w+) ?([^\n]*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
# A command goes on in the next line after a backslash, and within quotes.
COMMAND = re.compile(r"""^\$ ((?:'[^']*'|"[^"]*"|\\\n|.)*)\n((?:(?!\$ ).*\n)*)""", re.MULTILINE)
ASSIGNMENT = re.compile(r"export .*|\w+=(\$\(.*\)|\S)*")
PORT = re.compile(r"(localhost:|127\.0\.0\.1:|--port )(9092|9404|9094|919[234])\b")
SECONDS_MAX = 90
# A page waits much of its time.
PAGES_AT_ONCE = 2
SETTINGS = {"log.cleaner.backoff.ms": 200}
# On a busy machine a follower would leave the ISR at times, and the checks compare it.
DELAY_MAX_MS = "10000"


class Mismatch(Exception):
    """A command has not done what its page says."""


class Terminal:
    """The folder, the variables and the running commands of one page."""

    def __init__(self, folder: Path, variables: dict[str, str], ports: dict[str, int], ending: contextlib.ExitStack) -> None:
        self.folder, self.variables, self.ports, self.ending = folder, variables, ports, ending

    def with_ports(self, text: str) -> str:
        return PORT.sub(lambda found: f"{found[1]}{self.port(found[2])}", text)

    def port(self, written: str) -> int:
        if written not in self.ports:
            first = free_ports_of_a_cluster()
            self.ports |= {str(9192 + node): first + node for node in range(3)}
        return self.ports[written]

    def save(self, page: str) -> None:
        for language, name, text in BLOCK.findall(page):
            if name and language != "console":
                (self.folder / name).write_text(self.with_ports(text))

    def enter(self, command: str, expected: str, marks: list[str]) -> None:
        command, pattern = self.with_ports(command), self.pattern(expected)
        if ASSIGNMENT.fullmatch(command):
            line = ["bash", "-aec", f"{command}; env -0 -u SHLVL -u _"]
            printed = subprocess.check_output(line, cwd=self.folder, env=self.variables, text=True, timeout=SECONDS_MAX)
            self.variables = dict(entry.split("=", 1) for entry in printed.split("\0")[:-1])
        elif command.endswith("&"):
            self.start(command.removesuffix("&"), expected, pattern)
        else:
            self.check(command, expected, pattern, marks)

    def pattern(self, expected: str) -> re.Pattern[str]:
        text = self.with_ports(expected)
        lines = [r"(?:.*\n)*?" if line == "…" else re.escape(line).replace("…", ".*") + "\n" for line in text.splitlines()]
        # Columns are as wide as their values.
        is_exact = text == expected and "…" not in text
        return re.compile("".join(lines) if is_exact else re.sub(r"(\\ )+", " +", "".join(lines)))

    def check(self, command: str, expected: str, pattern: re.Pattern[str], marks: list[str]) -> None:
        deadline, fails = time.monotonic() + SECONDS_MAX, "fails" in marks
        while True:
            # `timeout` ends the whole process group, with any node that the command has started.
            line = ["timeout", str(SECONDS_MAX), "bash", "-o", "pipefail", "-c", command]
            errors = subprocess.STDOUT if fails else subprocess.PIPE
            done = subprocess.run(
                line, cwd=self.folder, env=self.variables, input="", stdout=subprocess.PIPE, stderr=errors, text=True, check=False
            )
            # The answers that curl prints end without a line break.
            if (done.returncode != 0) == fails and pattern.fullmatch(re.sub(r"(?<=[^\n])\Z", "\n", done.stdout)):
                return
            if "eventually" not in marks or time.monotonic() > deadline:
                got = f"{done.stdout}{done.stderr or ''}"
                raise Mismatch(f"$ {command}\nexpected:\n{expected}got, with exit code {done.returncode}:\n{got}")
            time.sleep(0.2)

    def start(self, command: str, expected: str, pattern: re.Pattern[str]) -> None:
        logs = Path(tempfile.mkdtemp(dir=self.folder))
        output, errors = logs / "output", logs / "errors"
        # The usual HTTP port is left to other tests.
        variables = self.variables | {"OTTLA_HTTP_LISTEN": "off"}
        # `cluster start` gives its nodes no variables.
        line = ["bash", "-c", command.replace("cluster start", f"cluster start --set ottla.replica.delay.max.ms={DELAY_MAX_MS}")]
        with output.open("w") as out, errors.open("w") as err:
            process = subprocess.Popen(
                line, cwd=self.folder, env=variables, stdin=subprocess.DEVNULL, stdout=out, stderr=err, start_new_session=True
            )
        self.ending.callback(end, process)
        deadline = time.monotonic() + SECONDS_MAX
        while not pattern.match(got := output.read_text()):
            if process.poll() is not None or time.monotonic() > deadline:
                raise Mismatch(f"$ {command}&\nexpected:\n{expected}got:\n{got}{errors.read_text()}")
            time.sleep(0.02)


def end(process: subprocess.Popen[bytes]) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def free_ports_of_a_cluster() -> int:
    """A first port for `ottla cluster start`: three brokers follow it, their controllers are 100 higher, and HTTP 312."""
    while True:
        first = free_port()
        with contextlib.suppress(OSError):
            for port in [first + 2, first + 100, first + 102, first + 312, first + 314]:
                PORT_MARKS.append(mark := socket.socket(type=socket.SOCK_DGRAM))
                mark.bind(("127.0.0.1", port + 1))
                socket.create_server(("127.0.0.1", port)).close()
            return first


def run_page(binary: Path, name: str) -> bool:
    page, began = (GUIDES / f"{name}.md").read_text(), time.monotonic()
    with contextlib.ExitStack() as ending:
        # The nodes of a killed `cluster start` may still write for a moment.
        folder = Path(ending.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        settings = SETTINGS | {"ottla.http.listen": f"127.0.0.1:{(http := free_port())}"}
        node = ending.enter_context(Node(folder / "node", settings, binary=binary).start())
        (folder / "node_modules").symlink_to(PACKAGES.get(name, KAFKAJS) / "node_modules")
        (folder / "ottla").symlink_to(binary)
        variables = {key: value for key, value in os.environ.items() if not key.startswith(("KAFKA_", "OTTLA_"))} | {
            "PATH": f"{folder}{os.pathsep}{os.environ['PATH']}",
            "OTTLA_BOOTSTRAP": node.address,
            "OTTLA_REGISTRY": f"http://127.0.0.1:{http}",
            "NODE_URL": f"http://127.0.0.1:{http}",
            "PORT": str(free_port()),
            "XDG_CONFIG_HOME": str(folder),
            "OTTLA_REPLICA_DELAY_MAX_MS": DELAY_MAX_MS,
        }
        if "$ duckdb" in page:
            add_duckdb(folder, variables)
        ports = {"9092": int(node.address.split(":")[1]), "9404": http, "9094": free_port()}
        terminal = Terminal(folder, variables, ports, ending)
        terminal.save((GUIDES / "first-application.md").read_text())
        try:
            commands = run_blocks(terminal, page)
        except Mismatch as mismatch:
            print(f"FAILED {name}: {mismatch}", flush=True)
            return False
    print(f"ok {name}: {commands} commands in {time.monotonic() - began:.1f} s", flush=True)
    return True


def add_duckdb(folder: Path, variables: dict[str, str]) -> None:
    """`cargo xtask conformance` installs DuckDB and its extensions with the Python clients, so that it downloads nothing here."""
    packages = REPOSITORY / "conformance" / "python" / ".venv"
    (folder / "duckdb").symlink_to(packages / "bin" / "duckdb")
    variables["HOME"] = str(folder)
    statements = "".join(f"INSTALL '{path}';" for path in packages.glob("lib/*/site-packages/duckdb_extension_*/**/*.duckdb_extension"))
    subprocess.run([folder / "duckdb", "-c", statements], env=variables, check=True)


def run_blocks(terminal: Terminal, page: str) -> int:
    commands = 0
    for block in BLOCK.finditer(page):
        terminal.save(block[0])
        for command, expected in COMMAND.findall(block[3]) if block[1] == "console" else []:
            terminal.enter(command, expected, block[2].split())
            commands += 1
    if commands == 0:
        raise Mismatch("the page has no command to run")
    return commands


def main(binary: Path, names: list[str]) -> bool:
    for packages in [KAFKAJS, *PACKAGES.values()]:
        if not (packages / "node_modules" / "kafkajs").exists():
            subprocess.run(["npm", "ci", "--silent"], cwd=packages, check=True)
    with ThreadPoolExecutor(PAGES_AT_ONCE) as threads:
        results = list(threads.map(lambda name: run_page(binary, name), names or PAGES.split()))
    return all(results)


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    sys.exit(0 if main(Path(sys.argv[1]).resolve(), sys.argv[2:]) else 1)

"""Runs the commands of the guides, and compares their output with the guides'.

usage: python3 conformance/guides.py BINARY [PAGE...]

Each page in PAGES gets a node and an empty folder. A page is one of docs/guide, or is named as in reference/acknowledgements.

    ```js NAME            the block is saved as NAME; so is one of any other language
    ```diff NAME          the block changes NAME. Its lines without "+" must stand there once
    ```console            each line after "$ " is run. It must succeed, and print the lines below it
    ```console eventually   a command is repeated until it does
    ```console fails      the commands must fail, and standard error counts as output
    ```console terminal=N   the command runs on in that terminal. Later blocks of the terminal have its further output, and a
                          last line "^C" stops it. With `any-order`, the lines of the block may come in any order

In the output, "…" stands for any text within a line, and alone in its line for any lines. A command that ends with "&" runs
until the page ends, and the next one waits for its output. "$ NAME=VALUE", also with "export", holds for the rest of the page.
The ports 9092 and 9404 of localhost stand for the page's node. 9094 stands for a free one, and so do those of a cluster:
9192 to 9194 for its brokers, 9292 to 9294 for its controllers, and 9504 to 9506 for HTTP.
A link to a page below <http://localhost:9404/console/> must answer at the end.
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
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(REPOSITORY / "harness" / "python"))

from harness.node import PORT_MARKS, Node, free_port

DOCS = REPOSITORY / "docs"
KAFKAJS = REPOSITORY / "conformance" / "kafkajs"
# The pages that need other packages of Node.js.
PACKAGES = {"schema-commands": REPOSITORY / "conformance" / "schemas"}
PAGES = """first-application retention queues groups acls logins commands cluster configuration
backup balance http monitoring production quotas schemas schema-commands scripts secure slow streams tables
tiered-storage tls upgrades webhooks live-state apply lake erasure reference/acknowledgements reference/retention"""
# The pages that begin with programs of conformance/kafkajs, and must show them as they are.
PROGRAMS = {"first-application": ["producer.js", "consumer.js"]}
BLOCK = re.compile(r"^```(\w+) ?([^\n]*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
# A command goes on in the next line after a backslash, and within quotes.
COMMAND = re.compile(r"""^\$ ((?:'[^']*'|"[^"]*"|\\\n|.)*)\n((?:(?!\$ ).*\n)*)""", re.MULTILINE)
ASSIGNMENT = re.compile(r"export .*|\w+=(\$\(.*\)|\S)*")
PORT = re.compile(r"(localhost:|127\.0\.0\.1:|--port )(9092|9404|9094|9[12]9[234]|950[456])\b")
CONSOLE_LINK = re.compile(r"<(http://localhost:9404/console/[^>]+)>")
SECONDS_MAX = 90
# A page waits much of its time.
PAGES_AT_ONCE = 2
SETTINGS = {"log.cleaner.backoff.ms": 200}
# On a busy machine a follower would leave the ISR at times, and the checks compare it.
DELAY_MAX_MS = "10000"


class Mismatch(Exception):
    """A command has not done what its page says."""


class Running:
    """A command that runs beside the later ones, and how much of its standard output the page has shown."""

    def __init__(self, command: str, process: subprocess.Popen[bytes], output: Path, errors: Path) -> None:
        self.command, self.process, self.output, self.errors = command, process, output, errors
        self.shown = 0

    def expect(self, expected: str, pattern: re.Pattern[str], is_ordered: bool) -> None:
        deadline = time.monotonic() + SECONDS_MAX
        while True:
            has_ended, got = self.process.poll() is not None, self.unread()
            if pattern.fullmatch(got) if is_ordered else sorted(got.splitlines(True)) == sorted(expected.splitlines(True)):
                self.shown += len(got)
                return
            if has_ended or time.monotonic() > deadline:
                raise self.mismatch(expected)
            time.sleep(0.02)

    def interrupt(self) -> None:
        if self.process.poll() is not None:
            raise self.mismatch("a command that runs until Ctrl-C\n")
        os.killpg(self.process.pid, signal.SIGINT)
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(SECONDS_MAX)
        if self.process.returncode not in (0, -signal.SIGINT) or self.unread():
            raise self.mismatch("an end at Ctrl-C, without further output\n")

    def unread(self) -> str:
        return self.output.read_text()[self.shown :]

    def mismatch(self, expected: str) -> Mismatch:
        got = f"{self.unread()}{self.errors.read_text()}"
        return Mismatch(f"$ {self.command}\nexpected:\n{expected}got, with exit code {self.process.poll()}:\n{got}")


class Terminal:
    """The folder, the variables and the running commands of one page."""

    def __init__(self, folder: Path, variables: dict[str, str], ports: dict[str, int], ending: contextlib.ExitStack) -> None:
        self.folder, self.variables, self.ports, self.ending = folder, variables, ports, ending
        self.running: dict[str, Running] = {}
        self.has_own_http_port = False

    def with_ports(self, text: str) -> str:
        return PORT.sub(lambda found: f"{found[1]}{self.port(found[2])}", text)

    def port(self, written: str) -> int:
        if written not in self.ports:
            first = free_ports_of_a_cluster()
            self.ports |= {str(9192 + kind + node): first + kind + node for kind in (0, 100, 312) for node in range(3)}
        return self.ports[written]

    def save(self, language: str, name: str, text: str) -> None:
        file, text = self.folder / name, self.with_ports(text)
        file.write_text(patched(file.read_text(), text) if language == "diff" else text)
        self.has_own_http_port |= "ottla.http.listen=" in text

    def enter_in(self, terminal: str, block: str, marks: list[str]) -> None:
        expected = block.removesuffix("^C\n")
        if found := COMMAND.fullmatch(expected):
            if terminal in self.running:
                raise Mismatch(f"$ {found[1]}\n{terminal} still runs {self.running[terminal].command}")
            self.running[terminal], expected = self.spawn(self.with_ports(found[1])), found[2]
        elif terminal not in self.running:
            raise Mismatch(f"nothing runs in {terminal} that could print:\n{block}")
        self.running[terminal].expect(expected, self.pattern(expected), "any-order" not in marks)
        if block.endswith("^C\n"):
            self.running.pop(terminal).interrupt()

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
        started, deadline = self.spawn(command), time.monotonic() + SECONDS_MAX
        while not pattern.match(started.unread()):
            if started.process.poll() is not None or time.monotonic() > deadline:
                raise started.mismatch(expected)
            time.sleep(0.02)

    def spawn(self, command: str) -> Running:
        logs = Path(tempfile.mkdtemp(dir=self.folder))
        output, errors = logs / "output", logs / "errors"
        # The usual HTTP port is left to other tests. The variable would also override a port in the page's file.
        variables = self.variables | ({} if self.has_own_http_port else {"OTTLA_HTTP_LISTEN": "off"})
        # `cluster start` gives its nodes no variables.
        line = ["bash", "-c", command.replace("cluster start", f"cluster start --set ottla.replica.delay.max.ms={DELAY_MAX_MS}")]
        with output.open("w") as out, errors.open("w") as err:
            process = subprocess.Popen(
                line, cwd=self.folder, env=variables, stdin=subprocess.DEVNULL, stdout=out, stderr=err, start_new_session=True
            )
        self.ending.callback(end, process)
        return Running(command, process, output, errors)

    def visit(self, link: str) -> None:
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            without_proxy.open(self.with_ports(link), timeout=SECONDS_MAX).close()
        except urllib.error.URLError as error:
            raise Mismatch(f"{link}: {error}") from error


def patched(text: str, diff: str) -> str:
    lines = diff.splitlines()
    before, after = ("".join(f"\n{line[1:]}" for line in lines if not line.startswith(sign)) + "\n" for sign in "+-")
    if f"\n{text}".count(before) != 1:
        raise Mismatch(f"these lines do not stand once in the file:{before}")
    return f"\n{text}".replace(before, after)[1:]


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
    page, began = (DOCS / ("" if "/" in name else "guide") / f"{name}.md").read_text(), time.monotonic()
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
        try:
            for program in PROGRAMS.get(name, []):
                if f"```js {program}\n{(KAFKAJS / program).read_text()}```" not in page:
                    raise Mismatch(f"the page does not show conformance/kafkajs/{program} as it is")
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
    for language, words, text in BLOCK.findall(page):
        marks = words.split()
        if language != "console":
            if words:
                terminal.save(language, words, text)
            continue
        entries = COMMAND.findall(text)
        commands += len(entries)
        if other := next((mark for mark in marks if mark.startswith("terminal=")), None):
            terminal.enter_in(other, text, marks)
        else:
            for command, expected in entries:
                terminal.enter(command, expected, marks)
    for link in CONSOLE_LINK.findall(page):
        terminal.visit(link)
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

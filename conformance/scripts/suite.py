#!/usr/bin/env python3
"""Compares Ottla's scripts with a recording of Kafka's own tools and of kcat: standard output and exit code.

    suite.py OTTLA [FILE...]                       replays the files of cases/
    suite.py OTTLA [FILE...] --record CLASSPATH    runs the originals, and writes their answers into the files

Each file gets a new Ottla cluster, unless --bootstrap names a running one. The lines of a file:

    nodes N [DIRS]  size of the cluster, and data directories of each node
    file NAME TEXT  writes a file; \\n is a line end, $D the folder of the data directories
    beside …        runs `ottla …` until the file ends, with one line on its standard input
    until TEXT: …   repeats `ottla …` until its output contains the text
    streams GROUP N lets N threads join a streams group that reads `orders`; with 0 its threads leave
    $ SCRIPT ARGS   a case; @ is --bootstrap-server with the address, $B the address, $C that of a controller
    < TEXT          a line of its standard input
    only REGEX      compares only the lines that match
    mask REGEX      does not compare the text that matches
    sorted          does not compare the order of lines
    stricter        Ottla exits with 1, where Kafka reports a failure only in its output (ADR 20)
    |TEXT|          a line of recorded output
    exit N          the recorded exit code
"""

import argparse
import base64
import collections
import contextlib
import dataclasses
import difflib
import io
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
from harness.streams import StreamsThread, settle
from harness.wire import Connection, encode, read_varint

from harness import Node, free_addresses, until, voter_settings

HERE = pathlib.Path(__file__).resolve().parent
CLASSES = {
    "acls": "AclCommand",
    "broker-api-versions": "BrokerApiVersionsCommand",
    "cluster": "ClusterTool",
    "configs": "ConfigCommand",
    "console-consumer": "consumer.ConsoleConsumer",
    "console-producer": "ConsoleProducer",
    "console-share-consumer": "consumer.ConsoleShareConsumer",
    "consumer-groups": "consumer.group.ConsumerGroupCommand",
    "consumer-perf-test": "ConsumerPerformance",
    "delete-records": "DeleteRecordsCommand",
    "features": "FeatureCommand",
    "get-offsets": "GetOffsetShell",
    "groups": "GroupsCommand",
    "leader-election": "LeaderElectionCommand",
    "log-dirs": "LogDirsCommand",
    "metadata-quorum": "MetadataQuorumCommand",
    "producer-perf-test": "ProducerPerformance",
    "reassign-partitions": "reassign.ReassignPartitionsCommand",
    "share-groups": "consumer.group.ShareGroupCommand",
    "streams-groups": "streams.StreamsGroupCommand",
    "topics": "TopicCommand",
    "transactions": "TransactionsCommand",
}
# Texts that differ from run to run, and two kinds that Ottla does not print: deprecation notices and stack traces.
MASKS = [
    (r"(?m)^(Warning: --|Option --| `metadata` ).* deprecated.*\n", ""),
    (r"(?<=TopicId: )[\w-]{22}", "ID"),
    (r"(?<=127\.0\.0\.1 )\d{5}", "PORT#"),
    (r"(?<=127\.0\.0\.1:)\d{5}", "PORT#"),
    (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "#" * 36),
    (r"\b1[7-9]\d{11}\b", "#" * 13),
    (r"(?m)^(\tat |\t\.\.\. \d+ more|Caused by: |(java|org|joptsimple)\.[\w.]+Exception\b).*\n", ""),
]
SECONDS_MAX = 90


@dataclasses.dataclass
class Step:
    line: str
    details: list[str] = dataclasses.field(default_factory=list)
    recorded: list[str] = dataclasses.field(default_factory=list)

    def values(self, word: str) -> list[str]:
        return [line[len(word) + 1 :] for line in self.details if line.split(" ")[0] == word]

    def answer(self, code: int, output: str) -> list[str]:
        for pattern, text in MASKS + [(mask, "#") for mask in self.values("mask")]:
            output = re.sub(pattern, text, output)
        *whole, rest = output.split("\n")
        lines = [f"|{line}|" for line in whole] + ([f"|{rest}|no line end"] if rest else [])
        lines = [line for line in lines if all(re.search(only, line[1:]) for only in self.values("only"))]
        return [*(sorted(lines) if self.values("sorted") else lines), f"exit {code}"]


def read(path: pathlib.Path) -> list[Step]:
    steps: list[Step] = []
    for line in path.read_text().splitlines():
        if line.startswith(("|", "exit ")):
            steps[-1].recorded.append(line)
        elif line.startswith(("<", "only ", "mask ", "sorted", "stricter")):
            steps[-1].details.append(line)
        else:
            steps.append(Step(line))
    return steps


@contextlib.contextmanager
def running(command: list[str], **options: Any) -> Iterator["subprocess.Popen[str]"]:
    with subprocess.Popen(command, text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def applied_offset(address: str) -> int:
    """The last record of the metadata log that a broker has applied. ApiVersions has it as the epoch of the features."""
    connection = Connection(int(address.rpartition(":")[2]))
    with connection.socket:
        answer = io.BytesIO(connection.exchange(18, 3, b"\0" + encode("ss", ["suite", "1"]))[2:])
    # The versions of each API, and the throttle time.
    answer.read(7 * (read_varint(answer) - 1) + 4)
    tagged = {read_varint(answer): answer.read(read_varint(answer)) for _ in range(read_varint(answer))}
    return int.from_bytes(tagged[1])


@dataclasses.dataclass
class Run:
    flags: argparse.Namespace
    folder: pathlib.Path
    java: "subprocess.Popen[str] | None"
    broker: str = ""
    controller: str = ""
    data: str = "DATA"
    brokers: list[str] = dataclasses.field(default_factory=list)
    threads: dict[str, list[StreamsThread]] = dataclasses.field(default_factory=dict)

    def start(self, stack: contextlib.ExitStack, nodes: int, directories: int = 1) -> None:
        if self.flags.bootstrap:
            self.broker, self.controller = self.flags.bootstrap, self.flags.controller
            return
        addresses = free_addresses(2 * nodes)
        self.broker, self.controller, self.brokers = addresses[0], addresses[nodes], addresses[:nodes]
        self.data = stack.enter_context(tempfile.TemporaryDirectory(dir=self.folder, prefix="data-"))
        for node in range(nodes):
            settings = voter_settings(node, addresses[:nodes], addresses[nodes:]) | {
                "log.dirs": ",".join(f"{self.data}/{node + 1}" + "x" * n for n in range(directories)),
                "group.initial.rebalance.delay.ms": 0,
                "offsets.topic.num.partitions": 5,
                "auto.leader.rebalance.enable": "false",
                "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "super.users": "User:ANONYMOUS",
            }
            # On a busy machine a follower would leave the ISR at times, and the checks compare it.
            variables = {"CLUSTER_ID": "c2NyaXB0cy1vZi1vdHRsYQ"} | ({"OTTLA_REPLICA_DELAY_MAX_MS": "10000"} if nodes > 1 else {})
            stack.enter_context(Node(f"{self.data}/log-{node}", settings, binary=self.flags.server, variables=variables).launch())
        for address in self.brokers:
            self.until("", [str(self.flags.ottla), "cub", "kafka-ready", "-b", address, str(nodes), "60"])

    def until(self, text: str, command: list[str]) -> None:
        end = time.monotonic() + SECONDS_MAX
        while (answer := self.process(command, ""))[0] or text not in answer[1]:
            if time.monotonic() > end:
                sys.exit(f"{command} never printed {text!r}: {answer}")
            time.sleep(0.02)

    def streams(self, group: str, count: str) -> None:
        for thread in self.threads.pop(group, []):
            thread.beat(-1)
        port = int(self.broker.rpartition(":")[2])
        self.threads[group] = [StreamsThread(port, group, f"thread-{at}") for at in range(int(count))]
        settle(self.threads[group])

    def words(self, text: str) -> list[str]:
        text = re.sub(r" @(?= |$)", " --bootstrap-server $B", text)
        return shlex.split(text.replace("$B", self.broker).replace("$C", self.controller))

    def process(self, command: list[str], given: str) -> tuple[int, str, str]:
        done = subprocess.run(
            command, input=given.encode(), capture_output=True, cwd=self.folder, timeout=SECONDS_MAX, check=False
        )
        return done.returncode, done.stdout.decode(errors="replace"), done.stderr.decode(errors="replace")

    def call(self, script: str, arguments: list[str], given: str) -> tuple[int, str, str]:
        if script == "kcat":
            return self.process((["kcat"] if self.java else [str(self.flags.ottla), "cat"]) + arguments, given)
        if not self.java:
            return self.process([f"{self.folder}/bin/kafka-{script}.sh", *arguments], given)
        assert self.java.stdin
        assert self.java.stdout
        name = f"org.apache.kafka.tools.{CLASSES[script]}"
        fields = [base64.b64encode(field.encode()).decode() for field in (name, given, *arguments)]
        print(",".join(fields), file=self.java.stdin, flush=True)
        code, out, err = self.java.stdout.readline().split(",")
        return int(code), base64.b64decode(out).decode(errors="replace"), base64.b64decode(err).decode()

    def case(self, step: Step) -> tuple[str, bool]:
        script, *arguments = self.words(step.line[2:])
        code, out, err = self.call(script, arguments, "".join(f"{line}\n" for line in step.values("<")))
        answer = step.answer(code, out.replace(self.data, "DATA"))
        if self.java:
            step.recorded = answer
        is_stricter = step.values("stricter") and not self.java
        expected = [*step.recorded[:-1], "exit 1"] if is_stricter else step.recorded
        if answer != expected or (self.flags.verbose and err):
            difference = list(difflib.unified_diff(expected, answer, lineterm="", n=1))[2:]
            print(step.line, *difference, err, sep="\n", flush=True)
        if self.flags.bootstrap:
            # Apache Kafka answers a change before its brokers know of it, and no event tells when they do.
            time.sleep(0.2)
        elif len(self.brokers) > 1:
            # The controller waits only a second for the other brokers before it answers a change.
            newest = max(map(applied_offset, self.brokers))
            until("all brokers know the change", lambda: min(map(applied_offset, self.brokers)) >= newest)
        return script, answer == expected

    def file(self, path: pathlib.Path) -> Iterator[tuple[str, bool]]:
        steps = read(path)
        with contextlib.ExitStack() as stack:
            for step in steps:
                word, _, rest = step.line.partition(" ")
                if word == "nodes":
                    self.start(stack, *map(int, rest.split()))
                elif word == "file":
                    name, _, text = rest.partition(" ")
                    (self.folder / name).write_text(text.replace("\\n", "\n").replace("$D", self.data))
                elif word == "beside":
                    line = [str(self.flags.ottla), *self.words(rest)]
                    process = stack.enter_context(running(line, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL))
                    print("a record", file=process.stdin, flush=True)
                elif word == "until":
                    text, _, command = rest.partition(": ")
                    self.until(text, [str(self.flags.ottla), *self.words(command)])
                elif word == "streams":
                    self.streams(*rest.split())
                elif word == "$":
                    yield self.case(step)
        if self.java:
            path.write_text(
                "".join(f"{line}\n" for step in steps for line in [step.line, *step.details, *step.recorded])
            )


def main() -> int:
    def path(text: str) -> pathlib.Path:
        return pathlib.Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("ottla", type=path)
    parser.add_argument("files", nargs="*", type=path, default=sorted(HERE.glob("cases/*.txt")))
    parser.add_argument("--record", metavar="CLASSPATH", help="the jars of Kafka's tools")
    parser.add_argument("--server", type=path, help="another binary for the nodes")
    parser.add_argument("--bootstrap", help="address of a running cluster without topics; its first node has id 1")
    parser.add_argument("--controller", default="", help="address of a controller of that cluster")
    parser.add_argument("--verbose", action="store_true", help="show standard error")
    flags = parser.parse_args()
    flags.server = flags.server or flags.ottla
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        run = Run(flags, pathlib.Path(folder), None)
        if flags.record:
            java = [
                "java",
                "-XX:TieredStopAtLevel=1",
                "-XX:+UseSerialGC",
                "-Dfile.encoding=UTF-8",
                f"-Dlog4j2.configurationFile={HERE}/log4j2.properties",
            ]
            java += ["-cp", flags.record, str(HERE / "Originals.java")]
            run.java = stack.enter_context(running(java, cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        else:
            subprocess.run([flags.ottla, "scripts", "link", f"{folder}/bin"], check=True, capture_output=True)
        counts = collections.Counter(result for file in flags.files for result in run.file(file))
    for script in sorted({script for script, _ in counts}):
        print(f"{script}: {counts[script, True]} of {counts[script, True] + counts[script, False]} cases equal")
    return int(not counts or not all(is_equal for _, is_equal in counts))


if __name__ == "__main__":
    sys.exit(main())

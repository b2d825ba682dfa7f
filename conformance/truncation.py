"""Truncates two partitions by an unclean election, below the positions of librdkafka and of `ottla consume` from the binary $OTTLA.

One log stays shorter than before, and the other grows past its old end. Both readers must get the same records (KIP-320).
"""

from __future__ import annotations

import contextlib
import json
import pathlib
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "harness/python"))
from harness.commands import QUIET, attempt, cluster, ottla

from harness import LIMIT_SECONDS, ottla_binary, until

# The number of records that each topic gets after the election.
NEW_RECORDS = {"shorter": 5, "longer": 30}


class Readers:
    """Both readers of one topic."""

    def __init__(self, oracle: Consumer, command: subprocess.Popen[bytes], output: pathlib.Path) -> None:
        self.oracle, self.command, self.output = oracle, command, output
        self.of_oracle: list[tuple[int, str]] = []

    def of_command(self) -> list[tuple[int, str]]:
        return [(record["offset"], record["value"]) for record in map(json.loads, self.output.read_text().split("\n")[:-1])]

    def have(self, value: str) -> bool:
        self.of_oracle += [(record.offset(), record.value().decode()) for record in self.oracle.consume(100, 0.05) if not record.error()]
        return all(value in dict(records).values() for records in (self.of_oracle, self.of_command()))


@contextlib.contextmanager
def readers_of(topic: str, address: str, folder: pathlib.Path) -> Iterator[Readers]:
    settings = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "earliest", "topic.metadata.refresh.interval.ms": 500}
    oracle = Consumer({"bootstrap.servers": address, "log_level": 0} | settings)
    oracle.assign([TopicPartition(topic, 0, 0)])
    words = f"consume {topic} --from beginning -o jsonl -b {address}".split()
    with open(folder / topic, "wb") as output, subprocess.Popen([ottla_binary(), *words], stdout=output, stderr=subprocess.PIPE) as command:
        try:
            yield Readers(oracle, command, folder / topic)
        finally:
            command.kill()
            oracle.close()


def main() -> None:
    settings = QUIET | {"min.insync.replicas": 1, "unclean.leader.election.enable": "true"}
    with tempfile.TemporaryDirectory() as name, cluster(pathlib.Path(name), settings) as ((stays, leader, follower), _), contextlib.ExitStack() as ending:
        address = str(stays.settings["listeners"]).split(",")[0].removeprefix("PLAINTEXT://")

        def write(topic: str, word: str, count: int) -> None:
            ottla(f"produce {topic} -b {address}", "".join(f"{word}{number}\n" for number in range(count)))

        admin = AdminClient({"bootstrap.servers": address, "log_level": 0})
        for topic in NEW_RECORDS:
            admin.create_topics([NewTopic(topic, 1, replica_assignment=[[2, 3]])])[topic].result(LIMIT_SECONDS)
            write(topic, "common", 10)
        follower.stop()
        readers = {topic: ending.enter_context(readers_of(topic, address, pathlib.Path(name))) for topic in NEW_RECORDS}
        for topic, both in readers.items():
            write(topic, "lost", 10)
            until(f"the readers have all of {topic}", lambda both=both: both.have("lost9"))
            both.command.send_signal(signal.SIGSTOP)
        leader.kill()
        follower.start()
        for topic, count in NEW_RECORDS.items():
            until("the follower leads", lambda topic=topic: "Leader: 3" in attempt(f"kafka-topics --bootstrap-server {address} --describe --topic {topic}").stdout)
            write(topic, "new", count)
            both = readers[topic]
            both.command.send_signal(signal.SIGCONT)
            until(f"the readers have the new records of {topic}", lambda both=both, count=count: both.have(f"new{count - 1}"))
            assert both.of_command() == both.of_oracle, (both.of_command(), both.of_oracle)
            assert len(both.of_oracle) == 20 + count, both.of_oracle
            both.command.terminate()
            assert b"goes on at offset 10" in both.command.communicate(timeout=LIMIT_SECONDS)[1]
            print(f"ok {topic}: `ottla consume` warns, and reads the same {20 + count} records as librdkafka")


if __name__ == "__main__":
    main()

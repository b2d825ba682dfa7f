"""Tests `ottla apply` and `ottla.apply.file` as real processes.

usage: python3 conformance/apply.py BINARY [--clusters N] [--seed N] [--kafka VERSION]

Each generated cluster is exported, and the export is applied to an empty one, with a kill on the way. With --kafka the last export
is applied to Apache Kafka too, and Kafka's own scripts compare the two.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import random
import re
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "harness" / "python"))

from harness.commands import SMALL, attempt, cluster, ottla, page
from harness.seaweed import DIRECT

from harness import (
    KafkaNode,
    Node,
    free_addresses,
    kafka_jars,
    ottla_binary,
    until,
    voter_settings,
)

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
NAMES = ["no", "007", "1e3", "null", "shop.orders", "Shop-1", "true", "x"]
SETTINGS = ["retention.ms=-1", "cleanup.policy=compact,delete", "min.cleanable.dirty.ratio=0.25", "compression.type=zstd", "segment.ms=600000"]
DECLARED = """
topics:
  orders: {partitions: 4, replicas: 3, config: {retention.ms: 7d}}
  spare: {}
users: {x: {}}
acls: [{members: ops, allow: read, topic: orders}]
schemas:
  orders-value: {compatibility: full, versions: [{schema: '"int"'}, {schema: '"string"', force: true}]}
  numbered: {schema: '"int"', metadata: '{"properties": {"confluent:version": "5"}}'}
"""


def http(node):
    return node.settings["ottla.http.listen"]


def single(folder):
    return Node(folder, SMALL | AUTHORIZER | {"ottla.http.listen": free_addresses(1)[0], "ottla.http.anonymous.enable": "true"}).start()


def generate(node, dice):
    """Fills a cluster without `apply`."""

    def send(method, path, body):
        DIRECT.open(urllib.request.Request(f"http://{http(node)}{path}", json.dumps(body).encode(), {"Content-Type": "application/json"}, method=method))

    send("PUT", "/config", {"compatibility": "NONE"})
    for name in dice.sample(NAMES, 4):
        user = dice.choice(NAMES)
        resource = dice.choice([f"--topic {name}", f"--group {name}#:{{", f"--topic {name} --prefixed", "--cluster", "--transactional-id *"])
        for words in [
            f"topic create {name} -p {dice.randint(1, 3)}" + "".join(f" -c {one}" for one in dice.sample(SETTINGS, dice.randint(0, 3))),
            f"acl {dice.choice(['allow', 'deny', 'allow --members'])} {user} {resource} --operation {dice.choice(['all', 'describe'])}",
            f"quota set {dice.choice([f'--for-user {user}', f'--for-client {name}', '--each-user'])} producer_byte_rate={dice.randint(10**6, 10**7)}",
            f"config set share.isolation.level=read_committed --group {name}",
            f"user set {user}",
        ]:
            ottla(f"{words} -b {node.address}", "word\n")
        for kind in dice.sample(["int", "long", "double", "string"], dice.randint(0, 3)):
            send("POST", f"/subjects/{name}-value/versions", {"schema": f'"{kind}"'} | dice.choice([{}, {"metadata": {"properties": {"owner": user}}}]))
    send("PUT", "/config", {"compatibility": dice.choice(["BACKWARD", "FULL_TRANSITIVE"])})


def schemas(node):
    listed = json.loads(page(http(node), "/schemas"))
    level = lambda subject: json.loads(page(http(node), f"/config/{subject}?defaultToGlobal=true"))["compatibilityLevel"]
    return sorted((one["subject"], one["version"], one["schema"], one.get("metadata"), level(one["subject"])) for one in listed)


def described(address, jars=None):
    """The output of Kafka's scripts, without ids and in a fixed order. Without `jars`, Ottla's versions of them run."""
    classes = {"topics": "org.apache.kafka.tools.TopicCommand", "acls": "org.apache.kafka.tools.AclCommand", "configs": "org.apache.kafka.tools.ConfigCommand"}
    questions = [("topics", "--describe --topic [^_].*"), ("acls", "--list")]
    questions += [("configs", f"--describe --entity-type {kind}") for kind in ("topics", "users", "clients", "groups")]
    blocks = []
    for script, words in questions:
        program = ["java", "-cp", f"{jars}/*", classes[script]] if jars else [ottla_binary(), f"kafka-{script}"]
        text = subprocess.check_output([*program, "--bootstrap-server", address, *words.split()], text=True)
        text = re.sub(r"TopicId: \S+|\tConfigs: .*|synonyms=.*|\tElr: .*", "", text)
        blocks += [sorted(re.split(r"\n|, (?=SCRAM)| are (?=SCRAM)", block.strip())) for block in re.split(r"\n(?=\S)", text) if " topic _" not in block]
    return sorted(blocks)


def export_and_apply(folder, dice, kafka_version):
    file = folder / "export.yaml"
    with single(folder / "source") as source, single(folder / "copy") as copy:
        generate(source, dice)
        file.write_text(ottla(f"apply --export -b {source.address}"))
        assert ottla(f"apply {file} -b {source.address}") == "nothing to change\n"
        with contextlib.suppress(subprocess.TimeoutExpired):
            subprocess.run([ottla_binary(), "apply", file, "-b", copy.address], capture_output=True, timeout=dice.uniform(0.05, 0.6), check=True)
        ottla(f"apply {file} -b {copy.address}")
        assert ottla(f"apply {file} -b {copy.address}") == "nothing to change\n"
        assert described(copy.address) == described(source.address)
        assert schemas(copy) == schemas(source), (schemas(copy), schemas(source))
        if kafka_version:
            compare_with_kafka(folder / "kafka", kafka_jars("server", kafka_version), file, copy)


def compare_with_kafka(folder, jars, file, node):
    address, controller = free_addresses(2)
    file.write_text(file.read_text().split("\nschemas:")[0])
    with KafkaNode(folder, voter_settings(0, [address], [controller]) | AUTHORIZER, binary=jars).launch():
        until("Kafka answers", lambda: attempt(f"topic list -b {address}").returncode == 0)
        ottla(f"apply {file} -b {address}")
        assert ottla(f"apply {file} -b {address}") == "nothing to change\n"
        ours, theirs = (described(one, kafka_jars("tools")) for one in (node.address, address))
        assert ours == theirs, [block for block in ours + theirs if block not in ours or block not in theirs]
        print(f"Kafka's scripts print the same {len(ours)} descriptions for both")


def three_nodes_start_at_once(folder):
    folder.mkdir()
    file = folder / "kafka.yaml"
    file.write_text(DECLARED)
    settings = SMALL | AUTHORIZER | {"ottla.apply.file": file, "ottla.http.anonymous.enable": "true"}
    with cluster(folder, settings, lambda node: node.variables.update(KAFKA_CREATE_TOPICS="old:2:1:compact")) as (nodes, address):
        until("no node has a difference", lambda: all(page(http(node), "/readyz") == "ready\n" for node in nodes))
        ottla(f"apply {file} --dry-run --exit-code -b {address}")
        export = lambda: ottla(f"apply --export -b {address}")
        assert "old:\n    partitions: 2\n    replicas: 1\n    config:\n      cleanup.policy: compact" in export()

        file.write_text(DECLARED.replace("7d", "1d, segment.ms: 1h"))
        nodes[0].stop()
        nodes[0].start()
        assert "retention.ms: 604800000\n      segment.ms: 3600000" in export()
        assert page(http(nodes[0]), "/readyz").startswith("ready, but")
        health = attempt(f"cluster health -b {address}")
        assert health.returncode == 1 and "604800000 -> 86400000" in health.stdout, health.stdout

        ottla(f"topic delete spare -b {address}")
        ottla(f"topic alter orders -c retention.ms=1d -c segment.ms=2h --allow-data-loss -b {address}")
        until("the node has compared again", lambda: "7200000 -> 3600000" in attempt(f"cluster health -b {address}").stdout)
        assert "spare" not in export() and "7200000" in export(), "the node has undone a change"
        ottla(f"apply {file} -b {address}")
        until("the differences are gone", lambda: page(http(nodes[0]), "/readyz") == "ready\n")


def with_too_few_brokers(folder):
    """A client gets the declared topic, and the registry's topic is not created with one replica."""
    with Node(folder, {"ottla.apply.file": "kafka.yaml", "ottla.http.listen": "off"}, variables={"KAFKA_CREATE_TOPICS": "a:4:3:compact"}) as node:
        node.prepare()
        (folder / "kafka.yaml").write_text("""schemas: {s: {schema: '"int"'}}\ntopics: {b: {partitions: 4, config: {cleanup.policy: compact, retension.ms: 1}}}""")
        assert node.start().line("the schemas wait for more brokers")
        text = (folder / "kafka.yaml").read_text()
        (folder / "kafka.yaml").write_text("")
        assert node.line("not applied: .*declares nothing")
        for name in "ab":
            ottla(f"kcat -P -t {name} -K : -b {node.address}", "key:value\n")
            assert re.search("PartitionCount: 4.*compact", ottla(f"kafka-topics --describe --topic {name} --bootstrap-server {node.address}"))
        (folder / "kafka.yaml").write_text(text)
        assert node.line("replicas 1 -> 3")


def a_wrong_file_prevents_the_start(folder):
    with Node(folder, {"ottla.apply.file": "kafka.yaml", "ottla.http.listen": "off"}) as node:
        node.prepare()
        (folder / "kafka.yaml").write_text("topics:\n  a: {partitons: 1}\n")
        assert node.launch().line("kafka.yaml:2: .*did you mean partitions") and node.process.wait() == 1


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--clusters", type=int, default=2)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--kafka")
    flags = parser.parse_args()
    os.environ |= {"OTTLA": flags.binary} | {"PASSWORD_" + re.sub(r"\W", "_", name.upper()): "word" for name in NAMES}
    with tempfile.TemporaryDirectory(prefix="apply-") as name:
        a_wrong_file_prevents_the_start(Path(name, "wrong"))
        with_too_few_brokers(Path(name, "few"))
        three_nodes_start_at_once(Path(name, "three"))
        seeds = range(flags.seed, flags.seed + flags.clusters)
        for seed in seeds:
            print(f"seed {seed}", flush=True)
            export_and_apply(Path(name, str(seed)), random.Random(seed), flags.kafka if seed == seeds[-1] else None)
    print(f"apply: the start of nodes is right, and {flags.clusters} exports give equal clusters")


if __name__ == "__main__":
    main()

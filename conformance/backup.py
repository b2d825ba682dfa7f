"""Tests `ottla backup` as real processes, with SeaweedFS (`weed` on the PATH) as the store.

usage: python3 conformance/backup.py BINARY [--rounds N] [--seed N] [--kafka VERSION]

With --rounds it kills nodes and the backup during transfers between accounts instead, and restores every point. With --kafka
it backs Apache Kafka up, lets Kafka's dump-log read the restored segments, and runs the tests of ottla-store on the bucket.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import random
import re
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

REPOSITORY = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(REPOSITORY / "harness" / "python"))

from harness.commands import (
    COORDINATORS,
    QUIET,
    SMALL,
    attempt,
    cluster,
    ottla,
    page,
    records,
)

from harness import (
    LIMIT_SECONDS,
    STORE_SECRET,
    KafkaNode,
    Node,
    SeaweedNode,
    folder_and_store,
    free_addresses,
    kafka_jars,
    ottla_binary,
    until,
    voter_settings,
)


class Backup(Node):
    def __init__(self, folder: Path, words: str) -> None:
        super().__init__(folder)
        self.words = words

    def command(self) -> list[str]:
        return [ottla_binary(), "backup", "create", *self.words.split()]


def points(url: str) -> list[dict[str, Any]]:
    done = attempt(f"backup list {url} -o json")
    assert done.returncode in (0, 5), done.stderr
    return json.loads(done.stdout or "[]")


def next_point(url: str) -> None:
    """Waits for a point that was begun after this call."""
    count = len(points(url))
    until("two more points", lambda: len(points(url)) >= count + 2)


def fill_shop(address: str) -> None:
    ottla(f"topic create orders -p 3 -c retention.ms=123456789 -b {address}")
    for turn, codec in enumerate(["none", "gzip", "snappy", "lz4", "zstd"]):
        lines = "".join(f"{number}:{str(number) * (number % 90)}\n" for number in range(turn * 200, turn * 200 + 200))
        ottla(f"produce orders -K : -Z -H codec={codec} -z {codec} -b {address}" + " --transactional-id shop" * (turn % 2), lines)
    ottla(f"consume orders -g billing -n 400 -b {address}")
    ottla(f"quota set --for-user ann producer_byte_rate=5MB -b {address}")


def assert_same_shop(source: str, copy: str) -> None:
    assert records(copy, "orders") == records(source, "orders")
    rests = [sorted(ottla(f"consume orders -g billing -e -f %k\\n -b {address}").split()) for address in (source, copy)]
    assert len(rests[0]) == 600 and rests[0] == rests[1]
    assert ottla(f"quota list -b {copy}") == ottla(f"quota list -b {source}")
    assert "123456789" in ottla(f"topic describe orders -o json -b {copy}")


def everything(folder: Path, store: SeaweedNode) -> None:
    """A node backs itself up. Three nodes from its backup have all that it had, and back themselves up."""
    url, (http, other_http) = "s3://bucket/shop", free_addresses(2)
    acls = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    settings = SMALL | acls | {"ottla.backup.interval.ms": 500, "ottla.http.anonymous.enable": "true"}
    with Node(folder / "shop", settings | {"ottla.backup.url": url, "ottla.http.listen": http}).start() as shop:
        fill_shop(shop.address)
        (folder / "order.avsc").write_text('"long"')
        ottla(f"schema add orders-value {folder}/order.avsc --registry http://{http}")
        ottla(f"user set ann -b {shop.address}", "her-password\n")
        ottla(f"acl allow ann --producer --topic orders -b {shop.address}")
        ottla(f"produce jobs -b {shop.address}", "done\n")
        assert ottla(f"queue work jobs --exit -b {shop.address} -- cat") == "done"
        ottla(f"produce jobs -b {shop.address}", "waiting\n")
        next_point(url)
        # The writer reports a point after it has stored it.
        until("health has the age", lambda: re.search(rf"the newest backup is \d+ s old \(1:{url}\)", attempt(f"cluster health -b {shop.address}").stdout))
        until("the console has the age", lambda: "The newest backup in" in page(http, "/console"))
        assert re.search(rf'^ottla_backup_age_seconds{{url="{url}"}} \d+$', page(http, "/metrics"), re.MULTILINE)
        ottla(f"backup verify {url}")
        ottla(f"backup restore {url} " + " ".join(f"--data {folder}/three/{node}/data" for node in (1, 2, 3)))
        later = "s3://bucket/later"
        with cluster(folder / "three", settings | {"ottla.backup.url": later, "ottla.http.listen": "off"}) as (nodes, three):
            assert_same_shop(shop.address, three)
            for listing in ("user list", "acl list"):
                assert "ann" in ottla(f"{listing} -b {three}") == ottla(f"{listing} -b {shop.address}")
            assert ottla(f"queue work jobs --exit -b {three} -- cat") == "waiting"
            next_point(later)
            # The chosen writer may change while the brokers come up, and the others learn of it with their next report.
            until("two nodes stand by", lambda: sum("stands by" in "".join(node.log) for node in nodes) >= 2)
        ottla(f"backup restore {later} --data {folder}/one/data")
        with Node(folder / "one", settings | {"ottla.http.listen": other_http, "listeners": "SASL_PLAINTEXT://127.0.0.1:0"} | logins()).start() as one:
            until("the registry has loaded", lambda: page(other_http, "/subjects/orders-value/versions/1"))
            assert page(other_http, "/subjects/orders-value/versions/1") == page(http, "/subjects/orders-value/versions/1")
            as_ann = f"-b {one.address} --command-config {login_file(folder)}"
            ottla(f"produce orders {as_ann}", "her password and her ACL work\n")
            assert "CLUSTER_ACTION" in ottla(f"backup create {folder}/denied {as_ann}", code=4)
        assert STORE_SECRET not in "".join(shop.log)
        wrong_stores(shop.address, store, folder)
    print("everything: records, groups, queues, schemas, settings, users and ACLs went from one node to three and back")


def logins() -> dict[str, object]:
    mechanism = "SCRAM-SHA-512"
    return {"security.inter.broker.protocol": "SASL_PLAINTEXT", "sasl.enabled.mechanisms": mechanism, "sasl.mechanism.inter.broker.protocol": mechanism}


def login_file(folder: Path) -> Path:
    login = 'org.apache.kafka.common.security.scram.ScramLoginModule required username="ann" password="her-password";'
    (path := folder / "ann.properties").write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={login}\n")
    return path


def short_sessions(folder: Path) -> None:
    """The quota makes each fetch outlast a SASL session, so that no two fetches share a connection."""
    listeners = {"listeners": "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms": "SCRAM-SHA-512"}
    with Node(folder / "short", QUIET | listeners | {"connections.max.reauth.ms": 2000, "quota.window.num": 2}).start() as node:
        address = node.addresses["PLAINTEXT"]
        ottla(f"user set ann -b {address}", "her-password\n")
        ottla(f"quota set --for-user ann consumer_byte_rate=200000 -b {address}")
        for _ in range(4):
            ottla(f"produce large -b {address}", "x" * 800_000 + "\n")
        ottla(f"backup create {folder / 'throttled'} -b {node.addresses['SASL_PLAINTEXT']} --command-config {login_file(folder)}")
    print("ok a backup finishes although each fetch outlasts its session")


def wrong_stores(address: str, store: SeaweedNode, folder: Path) -> None:
    create = f"backup create --every 1m -b {address} s3://"
    assert "SignatureDoesNotMatch" in ottla(f"{create}bucket/x", code=4, AWS_SECRET_ACCESS_KEY="wrong-secret")
    assert "NoSuchBucket" in ottla(f"{create}missing/x", code=1)
    assert "cannot connect" in ottla(f"{create}bucket/x", code=1, AWS_ENDPOINT_URL=f"http://{free_addresses(1)[0]}")
    https = f"https://127.0.0.1:{store.ports['s3.port.https']}"
    assert "certificate" in ottla("backup list s3://bucket/shop", code=1, AWS_ENDPOINT_URL=https)
    assert "POINT" in ottla("backup list s3://bucket/shop", AWS_ENDPOINT_URL=https, AWS_CA_BUNDLE=f"{folder}/tls/ca.pem")


@contextlib.contextmanager
def transfers(address: str) -> Iterator[None]:
    """Each transaction has two records whose values add up to 0. Their keys choose the partitions."""
    is_over = threading.Event()

    def transfer(teller: int) -> None:
        dice = random.Random(teller)
        words = f"produce accounts -K : --transactional-id teller-{teller} --commit-every 2 --linger 0 -b {address}"
        while not is_over.is_set():
            lines = "".join(f"{dice.random()}:{amount}\n{dice.random()}:{-amount}\n" for amount in range(1, 50))
            subprocess.run([ottla_binary(), *words.split()], input=lines, text=True, capture_output=True, check=False)

    tellers = [threading.Thread(target=transfer, args=[teller]) for teller in range(3)]
    for teller in tellers:
        teller.start()
    try:
        yield
    finally:
        is_over.set()
        for teller in tellers:
            teller.join()


def kills(folder: Path, rounds: int, dice: random.Random) -> None:
    url = "s3://bucket/bank"
    with cluster(folder / "bank", QUIET) as (nodes, address), Backup(folder / "backup", f"{url} --every 2s -b {address}") as backup:
        ottla(f"topic create accounts -p 6 -b {address}")
        with transfers(address):
            backup.launch()
            for turn in range(rounds):
                next_point(url)
                time.sleep(dice.random() * 2)
                (victim := backup if turn % 2 else dice.choice(nodes)).kill()
                time.sleep(dice.random() * 2)
                victim.launch()
            next_point(url)
        assert any("commits waited" in line for line in backup.log)
    ottla(f"backup verify {url}")
    counts = []
    for point in points(url):
        ottla(f"backup restore {url} --at {point['time']} --data {folder}/point-{point['point']}/data")
        with Node(folder / f"point-{point['point']}", QUIET).start() as node:
            amounts = [int(record["value"]) for record in records(node.address, "accounts")]
        assert sum(amounts) == 0, f"{point}: the total is {sum(amounts)}"
        counts.append(len(amounts) // 2)
    assert counts == sorted(counts) and counts[-1] > 0
    print(f"kills: all {len(counts)} points have the same total, the last after {counts[-1]} transfers")


def with_kafka(folder: Path, version: str) -> None:
    url, (address, controller), jars = "s3://bucket/kafka", free_addresses(2), kafka_jars("server", version)
    single = {f"{topic}.replication.factor": 1 for topic in COORDINATORS} | {f"{topic}.min.isr": 1 for topic in COORDINATORS[1:]}
    with KafkaNode(folder / "kafka", voter_settings(0, [address], [controller]) | SMALL | single, binary=jars).launch():
        until("Kafka listens", lambda: socket.create_connection(("127.0.0.1", int(address.split(":")[1]))).close() is None)
        fill_shop(address)
        ottla(f"backup create {url} -b {address}")
        assert [(point["whole_transactions"], point["all_settings"]) for point in points(url)] == [(True, False)]
        ottla(f"backup restore {url} --data {folder}/from-kafka/data")
        segments = ",".join(map(str, (folder / "from-kafka/data").glob("orders-*/*.log")))
        dump = ["java", "-cp", f"{kafka_jars('tools')}/*", "org.apache.kafka.tools.DumpLogSegments", "--deep-iteration", "--files", segments]
        text = subprocess.check_output(dump, text=True, stderr=subprocess.DEVNULL, timeout=LIMIT_SECONDS)
        assert text.count("headerKeys: [codec]") == 1000 and "endTxnMarker: COMMIT" in text and "isvalid: false" not in text
        with Node(folder / "from-kafka", QUIET).start() as node:
            assert_same_shop(address, node.address)
        assert "1000 records, 1 group" in ottla(f"backup restore {url} --topic orders --as again -b {address}")
        assert len(ottla(f"consume again -g billing -e -f %k\\n -b {address}").split()) == 600
    print("Apache Kafka: its backup starts as Ottla, dump-log reads the segments, and a topic goes back")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--rounds", type=int, help="each kills a node or the backup")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--kafka", metavar="VERSION")
    flags = parser.parse_args()
    os.environ["OTTLA"] = flags.binary
    with folder_and_store() as (folder, store):
        if flags.kafka:
            with_kafka(folder, flags.kafka)
            tests = ["cargo", "test", "--locked", "-p", "ottla-store", "a_real_store"]
            subprocess.run(tests, cwd=REPOSITORY, env=os.environ | {"STORE_UNDER_TEST": "s3://bucket/contract"}, check=True)
        elif flags.rounds:
            kills(folder, flags.rounds, random.Random(flags.seed))
        else:
            everything(folder, store)
            short_sessions(folder)


if __name__ == "__main__":
    main()

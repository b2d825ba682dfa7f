#!/usr/bin/env python3
"""Real clients manage ACLs, work within them, and understand a denial.

Starts the binary $OTTLA on free ports of the loopback interface. Prints one line `ok` or `not ok` per check. The clients are those
that `cargo xtask conformance` installs. Ann logs in; the super user comes through the listener without logins.
"""
import os
import pathlib
import re
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "harness/python"))
from harness import Node

HERE = pathlib.Path(__file__).resolve().parent
LIMIT = 120
SETTINGS = {
    "listeners": "OPEN://127.0.0.1:0,LOGIN://127.0.0.1:0", "inter.broker.listener.name": "OPEN",
    "listener.security.protocol.map": "OPEN:PLAINTEXT,LOGIN:SASL_PLAINTEXT", "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.login.plain.sasl.jaas.config": 'org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="a";',
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
    "group.initial.rebalance.delay.ms": 0,
}

KAFKAJS = """
const { Kafka, logLevel } = require('kafkajs')
const kafka = new Kafka({ brokers: [process.argv[1]], sasl: { mechanism: 'plain', username: 'ann', password: 'a' }, logLevel: logLevel.NOTHING })
const main = async () => {
  const [admin, producer] = [kafka.admin(), kafka.producer()]
  await admin.connect()
  await producer.connect()
  const send = topic => producer.send({ topic, messages: [{ value: 'first' }] }).then(() => 'sent', error => (error.cause || error).type)
  console.log((await admin.listTopics()).join(), await send('shop.orders'), await send('secrets'))
  process.exit(0)
}
main()
"""
CONFLUENT = """
import sys
from confluent_kafka import Consumer, KafkaException, Producer
ann = {'bootstrap.servers': sys.argv[1], 'security.protocol': 'SASL_PLAINTEXT', 'sasl.mechanism': 'PLAIN', 'sasl.username': 'ann',
       'sasl.password': 'a', 'log_level': 0}
def read(group, topic):
    consumer = Consumer({**ann, 'group.id': group, 'auto.offset.reset': 'earliest'})
    consumer.subscribe([topic])
    record = consumer.poll()
    consumer.close()
    return record.error().name() if record.error() else record.value().decode()
def write(name):
    producer = Producer({**ann, 'transactional.id': name})
    try:
        producer.init_transactions()
    except KafkaException as error:
        return error.args[0].name()
    producer.begin_transaction()
    producer.produce('shop.orders', b'second')
    producer.commit_transaction()
    return 'committed'
print(read('shop.a', 'shop.orders'), read('shop.b', 'secrets'), read('other', 'shop.orders'), write('shop.t'), write('other'))
"""


def checks(addresses):
    """Name, folder and command of each check, and an expression for its output. Each builds on those before it."""
    root, ann = addresses["OPEN"], addresses["LOGIN"]
    tool = ["java", "-XX:TieredStopAtLevel=1", "-cp", "target/libs/*", "org.apache.kafka.tools.AclCommand", "--bootstrap-server", root]
    shop = ["--allow-principal", "User:ann", "--resource-pattern-type", "prefixed", "--topic", "shop."]
    ottla = lambda words: [os.environ["OTTLA"], *words.split(), "-b", root]
    kafkajs = ["node", "-e", KAFKAJS, ann]
    yield "ottla creates a topic for Ann", ".", ottla("topic create shop.orders"), ""
    yield "ottla creates another topic", ".", ottla("topic create secrets"), ""
    yield "kafka-acls adds ACLs", "java", [*tool, "--add", *shop, "--producer", "--transactional-id", "shop."], ""
    yield "ottla lists them", ".", ottla("acl list --topic shop.orders"), r"User:ann +ALLOW +WRITE +TOPIC +shop\. +PREFIXED"
    yield "ottla adds ACLs", ".", ottla("acl allow ann --consumer --topic shop. --group shop. --prefixed --host 127.0.0.1"), ""
    yield "kafka-acls lists them", "java", [*tool, "--list"], "principal=User:ann, host=127.0.0.1, operation=READ, permissionType=ALLOW"
    yield "kafkajs sees and writes only Ann's topic", "kafkajs", kafkajs, "^shop.orders sent TOPIC_AUTHORIZATION_FAILED$"
    yield ("confluent-kafka uses only Ann's topic, groups and transactional ids", ".", [HERE / "python/.venv/bin/python", "-c", CONFLUENT, ann],
           "^first TOPIC_AUTHORIZATION_FAILED GROUP_AUTHORIZATION_FAILED committed TRANSACTIONAL_ID_AUTHORIZATION_FAILED$")
    yield "kafka-acls removes an ACL", "java", [*tool, "--remove", "--force", *shop, "--operation", "Write"], ""
    yield "kafkajs has lost that right", "kafkajs", kafkajs, "^shop.orders TOPIC_AUTHORIZATION_FAILED TOPIC_AUTHORIZATION_FAILED$"


def report(name, fits, output):
    print(f"ok {name}" if fits else f"not ok {name}: {output[-600:]!r}", flush=True)
    if not fits:
        sys.exit(1)


def main():
    with tempfile.TemporaryDirectory() as folder, Node(folder, SETTINGS).start() as node:
        for check, cwd, command, expected in checks(node.addresses):
            done = subprocess.run(command, cwd=HERE / cwd, capture_output=True, text=True, timeout=LIMIT, check=False)
            report(check, done.returncode == 0 and re.search(expected, done.stdout, re.MULTILINE), done.stdout + done.stderr)
        node.stop()
        lines = "".join(node.log)
        report("the node logs denials", re.search("denied DESCRIBE on TOPIC.*User:ann.*secrets", lines), lines)


main()

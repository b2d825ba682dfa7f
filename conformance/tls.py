#!/usr/bin/env python3
"""Real clients write a large record over TLS and read it back: with a certificate of their own (TLS 1.3), and with a SCRAM login
(TLS 1.2). Without a certificate they are refused.

Starts the binary $OTTLA on free ports of the loopback interface, with the files of `ottla cert dev`. Prints one line `ok` or `not ok`
per check. The clients are those that `cargo xtask conformance` installs.
"""
import os
import pathlib
import re
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
OTTLA = os.environ["OTTLA"]
# Longer than many TLS records.
VALUE = ",".join(map(str, range(60000)))
LIMIT = 90

# Each program takes a broker, a topic, the CA's file, its own file or nothing, and a password or nothing. It writes its input to the
# topic, and prints the topic's first record.
KAFKAJS = """
const { Kafka, logLevel } = require('kafkajs')
const read = require('fs').readFileSync
const [broker, topic, ca, own, password] = process.argv.slice(1)
const kafka = new Kafka({ brokers: [broker], logLevel: logLevel.NOTHING, connectionTimeout: 30000, retry: { retries: own || password ? 8 : 0 },
  ssl: { ca: [read(ca)], ...(own && { cert: read(own), key: read(own) }) },
  sasl: password ? { mechanism: 'scram-sha-256', username: 'ann', password } : undefined })
async function main() {
  const producer = kafka.producer(), consumer = kafka.consumer({ groupId: topic })
  await producer.connect()
  await producer.send({ topic, messages: [{ value: read(0) }] })
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await consumer.run({ eachMessage: async ({ message }) => process.stdout.write(message.value, () => process.exit(0)) })
}
main().catch(error => { console.log(error.message); process.exit(1) })
"""
CONFLUENT = """
import os, sys
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
broker, topic, ca, own, password = sys.argv[1:]
def refused(error):
    print(error, flush=True)
    if error.code() == KafkaError._SSL or 'alert' in error.str():
        os._exit(1)
config = {'bootstrap.servers': broker, 'security.protocol': 'SSL', 'ssl.ca.location': ca, 'error_cb': refused}
if own:
    config |= {'ssl.certificate.location': own, 'ssl.key.location': own}
if password:
    config |= {'security.protocol': 'SASL_SSL', 'sasl.mechanism': 'SCRAM-SHA-256', 'sasl.username': 'ann', 'sasl.password': password}
producer = Producer(config)
producer.produce(topic, sys.stdin.read())
producer.flush()
consumer = Consumer(config | {'group.id': topic})
consumer.assign([TopicPartition(topic, 0, 0)])
print(consumer.poll().value().decode())
"""
KAFKA_PYTHON = """
import sys
from kafka import KafkaConsumer, KafkaProducer
broker, topic, ca, own, password = sys.argv[1:]
config = dict(bootstrap_servers=broker, security_protocol='SSL', ssl_cafile=ca, ssl_certfile=own or None, ssl_keyfile=own or None)
if password:
    config |= dict(security_protocol='SASL_SSL', sasl_mechanism='SCRAM-SHA-256', sasl_plain_username='ann', sasl_plain_password=password)
KafkaProducer(**config).send(topic, sys.stdin.buffer.read()).get()
print(next(KafkaConsumer(topic, auto_offset_reset='earliest', **config)).value.decode())
"""


def properties(folder, ca, own, password):
    lines = ["security.protocol=SSL", "ssl.truststore.type=PEM", f"ssl.truststore.location={ca}"]
    if own:
        lines += ["ssl.keystore.type=PEM", f"ssl.keystore.location={own}"]
    if password:
        lines += ["security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-256",
                  f'sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="ann" password="{password}";']
    path = folder / "case.properties"
    path.write_text("\n".join(lines))
    return str(path)


def clients(folder, broker, own, password):
    """Name, folder and commands of each client. TOPIC stands for its topic."""
    python, ca = str(HERE / "python/.venv/bin/python"), str(folder / "ca.pem")
    words = [broker, "TOPIC", ca, own, password]
    config = properties(folder, ca, own, password)
    yield "kafkajs", HERE / "kafkajs", [["node", "-e", KAFKAJS, *words]]
    yield "confluent-kafka", HERE, [[python, "-c", CONFLUENT, *words]]
    yield "java", HERE / "java", [["java", "-XX:TieredStopAtLevel=1", "-Dlog4j2.configurationFile=log.properties", "-cp", f"target/libs/*:{folder}",
                                   "RoundTrip", broker, "TOPIC", config]]
    at = ["TOPIC", "-b", broker, "--command-config", config]
    yield "ottla", HERE, [[OTTLA, "produce", *at], [OTTLA, "consume", *at, "--from", "beginning", "-n", "1"]]
    # The others do not report a refusal before a time limit has passed.
    if own or password:
        yield "kafka-python", HERE, [[python, "-c", KAFKA_PYTHON, *words]]
        settings = ["security.protocol=SSL", f"ssl.certificate.location={own}", f"ssl.key.location={own}"]
        if password:
            settings = ["security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-256", "sasl.username=ann", f"sasl.password={password}"]
        kcat = ["kcat", "-b", broker, "-t", "TOPIC", "-m", "30", f"-Xssl.ca.location={ca}", *(f"-X{setting}" for setting in settings)]
        yield "kcat", HERE, [[*kcat, "-P"], [*kcat, "-C", "-c", "1"]]


def start(folder):
    """Starts a node. Returns it with the addresses of its listeners."""
    command = [OTTLA, "server", "--config", str(folder / "server.properties"), "--data", str(folder / "data"), "--with-parent", str(os.getpid())]
    for setting in ["listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-256",
                    "listener.name.sasl_ssl.ssl.enabled.protocols=TLSv1.2", "listener.name.sasl_ssl.ssl.client.auth=none"]:
        command += ["--set", setting]
    node = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    addresses = {}
    for line in node.stdout:
        addresses.update(re.findall(r"^ +(SSL|SASL_SSL) +(\S+)", line))
        if len(addresses) == 2:
            return node, addresses
    sys.exit("the node did not start")


def output(commands, cwd, topic):
    """Runs the commands until one fails. Returns the output of the last."""
    for command in commands:
        command = [topic if word == "TOPIC" else word for word in command]
        try:
            done = subprocess.run(command, cwd=cwd, input=VALUE + "\n", capture_output=True, text=True, timeout=LIMIT, check=False)
        except subprocess.TimeoutExpired:
            return "no end"
        if done.returncode:
            break
    return done.stdout + done.stderr


def main():
    failed = False
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        subprocess.run([OTTLA, "cert", "dev", name], check=True, capture_output=True)
        subprocess.run(["javac", "-proc:none", "-cp", "target/libs/*", "-d", name, "RoundTrip.java"], cwd=HERE / "java", check=True)
        node, addresses = start(folder)
        try:
            at = ["-b", addresses["SSL"], "--command-config", str(folder / "client.properties")]
            subprocess.run([OTTLA, "user", "set", "ann", *at], input="secret\n", text=True, check=True, capture_output=True)
            cases = [("writes and reads with a certificate", "SSL", str(folder / "client.pem"), ""),
                     ("writes and reads with a login", "SASL_SSL", "", "secret"), ("is refused without a certificate", "SSL", "", "")]
            for number, (what, listener, own, password) in enumerate(cases):
                for client, cwd, commands in clients(folder, addresses[listener], own, password):
                    topic = f"{client}-{number}"
                    subprocess.run([OTTLA, "topic", "create", topic, *at], check=True, capture_output=True)
                    text = output(commands, cwd, topic)
                    fits = VALUE in text if own or password else VALUE not in text and text != "no end"
                    failed |= not fits
                    print("ok" if fits else "not ok", client, what + ("" if fits else f": {text[-400:]!r}"), flush=True)
        finally:
            node.terminate()
            node.wait(LIMIT)
    sys.exit(failed)


main()

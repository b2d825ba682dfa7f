"""Measures the first answer of a node with many schema versions, and the cost of answers by id. Needs Linux."""

import json
import os
import pathlib
import socket
import sys
import tempfile
import time

from confluent_kafka import Producer
from sites import Node, Registry, same, with_http

VERSIONS = int(sys.argv[1]) if sys.argv[1:] else 100_000
ANSWERS = 20_000


def usage(node: Node) -> tuple[float, float]:
    """Seconds of CPU, and MiB of memory that no file backs."""
    ticks = pathlib.Path(f"/proc/{node.pid}/stat").read_text().rsplit(")")[-1].split()[11:13]
    kib = pathlib.Path(f"/proc/{node.pid}/status").read_text().split("RssAnon:")[1].split()[0]
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK"), int(kib) / 1024


def fill(brokers: str) -> float:
    """Ten versions a subject, in a batch each, as a registry writes them. Returns the MiB of their text."""
    producer, size = Producer({"bootstrap.servers": brokers, "batch.num.messages": 1, "queue.buffering.max.messages": 0}), 0
    for at in range(VERSIONS):
        fields = [{"name": f"field_{at}_{one}", "type": ["null", "string"], "default": None} for one in range(8)]
        text = json.dumps({"type": "record", "name": "Order", "fields": fields}, separators=(",", ":"))
        place = {"subject": f"topic-{at // 10}-value", "version": at % 10 + 1}
        key = json.dumps({"keytype": "SCHEMA", **place, "magic": 1}, separators=(",", ":"))
        producer.produce("_schemas", json.dumps({**place, "id": at + 1, "schema": text, "deleted": False}), key)
        size += len(text)
    same(producer.flush(), 0)
    return size / 2**20


def ask(address: str) -> None:
    """One connection, one request at a time."""
    host, port = address.split(":")
    with socket.create_connection((host, int(port))) as connection:
        for at in range(ANSWERS):
            connection.sendall(f"GET /schemas/ids/{at % VERSIONS + 1} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            answer = connection.recv(1 << 16)
            assert answer.startswith(b"HTTP/1.1 200") and answer.endswith(b"}"), answer


with tempfile.TemporaryDirectory() as folder:
    node, address = with_http(pathlib.Path(folder))
    with node.start():
        text_mib = fill(node.address)
        node.stop()
        node.start()
        (cpu, mib), begin = usage(node), time.monotonic()
        assert "schema" in Registry(address).get(f"/schemas/ids/{VERSIONS}")
        seconds, (loaded_cpu, loaded_mib) = time.monotonic() - begin, usage(node)
        print(f"first answer with {VERSIONS} versions: {seconds:.2f} s, {loaded_cpu - cpu:.2f} s of CPU")
        print(f"memory: {loaded_mib - mib:.0f} MiB, of which {text_mib:.0f} MiB are text")
        ask(address)
        print(f"schemas by id: {ANSWERS / (usage(node)[0] - loaded_cpu):.0f} answers for each second of CPU")

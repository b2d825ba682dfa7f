#!/usr/bin/env python3
"""Measures the views of compacted topics in the binary $OTTLA, in about a minute. The clients share the machine with the node."""

import asyncio
import os
import pathlib
import re
import resource
import statistics
import sys
import tempfile
import time
import urllib.error

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
from harness.commands import SMALL, ottla, page

from harness import Node, free_addresses

CONNECTIONS = 32
STREAMS = 1000


def cpu_seconds(node: Node) -> float:
    fields = pathlib.Path(f"/proc/{node.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def memory_bytes(node: Node) -> int:
    return int(re.findall(r"RssAnon:\s+(\d+)", pathlib.Path(f"/proc/{node.pid}/status").read_text())[0]) << 10


def p99_ms(seconds: list[float]) -> float:
    return 1000 * statistics.quantiles(seconds, n=100)[98]


async def connect(node: Node) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    host, port = str(node.settings["ottla.http.listen"]).split(":")
    return await asyncio.open_connection(host, int(port))


def load(node: Node, keys: int) -> str:
    """Keys of 10 bytes in no order, with values of 90. A restart leaves the memory of the writes behind."""
    topic = f"keys-{keys}"
    ottla(f"topic create {topic} -p 3 -c cleanup.policy=compact -b {node.address}")
    ottla(f"produce {topic} -K : -b {node.address}", "".join(f"{number * 7919 % keys:010}:{'x' * 90}\n" for number in range(keys)))
    node.stop()
    node.start()
    cpu, memory = cpu_seconds(node), memory_bytes(node)
    for _ in range(20):
        try:
            page(str(node.settings["ottla.http.listen"]), f"/topics/{topic}/keys/{keys - 1:010}")
            return f"{cpu_seconds(node) - cpu:.2f} CPU-seconds, {(memory_bytes(node) - memory) / keys / 100:.2f} times its bytes"
        except urllib.error.HTTPError as error:
            assert error.code == 503, error.read()
    sys.exit("the view does not load")


async def reads(node: Node, path: str, last_bytes: bytes) -> str:
    waits: list[float] = []

    async def client() -> None:
        reader, writer = await connect(node)
        for _ in range(5000):
            began = time.monotonic()
            writer.write(f"GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n".encode())
            assert (await reader.readuntil(last_bytes)).startswith(b"HTTP/1.1 200")
            waits.append(time.monotonic() - began)
        writer.close()

    cpu = cpu_seconds(node)
    await asyncio.gather(*(client() for _ in range(CONNECTIONS)))
    return f"{len(waits) / (cpu_seconds(node) - cpu):,.0f} a CPU-second, p99 {p99_ms(waits):.1f} ms"


async def streams(node: Node) -> str:
    """From the beginning of the write until the last stream has the change."""
    ottla(f"topic create prices -p 1 -c cleanup.policy=compact -b {node.address}")
    connections = [await connect(node) for _ in range(STREAMS)]
    for reader, writer in connections:
        writer.write(b"GET /topics/prices/events?from=state HTTP/1.1\r\nhost: localhost\r\n\r\n")
        await reader.readuntil(b"event: ready")
    answers, poster = await connect(node)
    waits = []
    for number in range(300):
        body = f'{{"records":[{{"key":"tea","value":"price {number}"}}]}}'
        head = f"POST /topics/prices HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/vnd.kafka.json.v2+json\r\ncontent-length: {len(body)}"
        began = time.monotonic()
        poster.write(f"{head}\r\n\r\n{body}".encode())
        for reader, _ in connections:
            await reader.readuntil(f'"price {number}"'.encode())
        waits.append(time.monotonic() - began)
        await answers.readuntil(b"HTTP/1.1 200")
    return f"p99 {p99_ms(waits):.0f} ms"


async def unselected_writes(node: Node, count: int) -> str:
    """Each stream selects its own key or prefix, and none the key that is written."""
    topic = f"quiet-{count}"
    ottla(f"topic create {topic} -p 1 -c cleanup.policy=compact -b {node.address}")
    connections = [await connect(node) for _ in range(count)]
    for number, (reader, writer) in enumerate(connections):
        query = f"from=state&{'prefix' if number % 2 else 'key'}=user-{number}"
        writer.write(f"GET /topics/{topic}/events?{query} HTTP/1.1\r\nhost: localhost\r\n\r\n".encode())
        await reader.readuntil(b"event: ready")
    answers, poster = await connect(node)
    head = f"POST /topics/{topic} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/vnd.kafka.json.v2+json"
    body = '{"records":[{"key":"tea","value":1}]}'
    cpu = cpu_seconds(node)
    for _ in range(1000):
        poster.write(f"{head}\r\ncontent-length: {len(body)}\r\n\r\n{body}".encode())
        await answers.readuntil(b'"error_code":null')
        await asyncio.sleep(0.005)
    return f"{cpu_seconds(node) - cpu:.2f} ms"


def main() -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    settings = SMALL | {"ottla.http.listen": free_addresses(1)[0], "ottla.memory.budget": 2 << 30}
    with tempfile.TemporaryDirectory() as folder, Node(folder, settings).start() as node:
        print("| measure | goal | result |\n|--|--|--|")
        print(f"| a view of 100,000 keys of 100 bytes | a tenth of the next row | {load(node, 100_000)} |", flush=True)
        print(f"| a view of a million | 3 CPU-seconds, twice its bytes | {load(node, 1_000_000)} |", flush=True)
        fresh = asyncio.run(reads(node, "/topics/keys-1000000/keys/0000000007", b'0000000007"}'))
        print(f"| fresh reads, {CONNECTIONS} connections | 20,000 a CPU-second, p99 5 ms | {fresh} |", flush=True)
        bare = asyncio.run(reads(node, "/healthz", b"alive\n"))
        print(f"| `/healthz` in the same way | the limit of the row above | {bare} |", flush=True)
        print(f"| a change reaches {STREAMS:,} streams | p99 100 ms | {asyncio.run(streams(node))} |")
        costs = "; ".join(asyncio.run(unselected_writes(node, count)) for count in (1, 2 * STREAMS))
        print(f"| CPU of a write that no stream selects: with one; with {2 * STREAMS:,} | at most double | {costs} |")


if __name__ == "__main__":
    main()

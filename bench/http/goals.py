#!/usr/bin/env python3
"""Measures the HTTP server and the schema registry of the binary $OTTLA. Each measure has a node of its own.

Costs are the node's processor time, so the speed of this script does not count. The latency of streams does include it.
"""

import argparse
import base64
import contextlib
import json
import os
import pathlib
import random
import resource
import select
import socket
import struct
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
from harness import Node, free_addresses, raw

MIB = 1 << 20


class WebNode(Node):
    def __init__(self, folder: str, binary: str | None = None) -> None:
        address = free_addresses(1)[0]
        super().__init__(folder, {"ottla.http.listen": address}, binary=binary)
        self.http_port = int(address.split(":")[1])

    def kafka(self) -> socket.socket:
        return raw.connect(int(self.address.split(":")[1]))

    def cpu_seconds(self) -> float:
        fields = pathlib.Path(f"/proc/{self.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def mib(self, field: str = "VmRSS") -> float:
        lines = pathlib.Path(f"/proc/{self.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) / 1024 for line in lines if line.startswith(field))


@contextlib.contextmanager
def started(binary: str | None = None) -> Iterator[WebNode]:
    with tempfile.TemporaryDirectory() as folder, WebNode(folder, binary) as node:
        yield node.start()


def request(path: str, body: object = None, kind: str = "json") -> bytes:
    if body is None:
        return f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
    text = json.dumps(body)
    head = f"Host: localhost\r\nContent-Type: application/vnd.kafka.{kind}.v2+json\r\nContent-Length: {len(text)}"
    return f"POST {path} HTTP/1.1\r\n{head}\r\n\r\n{text}".encode()


def response(sock: socket.socket) -> bytes:
    head, _, body = sock.recv(65536).partition(b"\r\n\r\n")
    body += raw.read_exactly(sock, int(head.lower().split(b"content-length: ")[1].split(b"\r")[0]) - len(body))
    if not head.startswith(b"HTTP/1.1 200") or b'"error":"' in body:
        raise RuntimeError(head + body[:500])
    return body


def call(sock: socket.socket, message: bytes) -> bytes:
    sock.sendall(message)
    return response(sock)


def varint(number: int) -> bytes:
    number, out = (number << 1) ^ (number >> 63), bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*out, number])


def produce_request(topic: str, records: Sequence[tuple[bytes | None, bytes]], client: str = "measure") -> bytes:
    encoded = bytearray()
    for at, (key, value) in enumerate(records):
        key_field = varint(-1) if key is None else varint(len(key)) + key
        record = b"\0\0" + varint(at) + key_field + varint(len(value)) + value + b"\0"
        encoded += varint(len(record)) + record
    now = int(time.time() * 1000)
    body = struct.pack(">hiqqqhii", 0, len(records) - 1, now, now, -1, -1, -1, len(records)) + encoded
    batch = struct.pack(">qiibI", 0, 9 + len(body), -1, 2, raw.crc32c(body)) + body
    fields = struct.pack(">hhii", -1, -1, 30_000, 1) + raw.string(topic) + struct.pack(">iii", 1, 0, len(batch))
    return raw.frame(0, 3, fields + batch, client)


def produce(sock: socket.socket, topic: str, message: bytes) -> None:
    sock.sendall(message)
    if code := struct.unpack_from(">h", raw.answer(sock), 14 + len(topic))[0]:
        raise RuntimeError(f"error {code} from {topic}")


def schema(number: int) -> str:
    fields = [{"name": f"field_{number}_{at}", "type": "string"} for at in range(5)]
    return json.dumps({"type": "record", "name": "Order", "fields": fields}, separators=(",", ":"))


def by_id(options: argparse.Namespace) -> str:
    with started() as node:
        sockets = [raw.connect(node.http_port) for _ in range(16)]
        call(sockets[0], request("/subjects/s/versions", {"schema": schema(0)}))
        message, count, cpu, end = request("/schemas/ids/1"), 0, node.cpu_seconds(), time.monotonic() + options.seconds
        while time.monotonic() < end:
            for sock in sockets:
                sock.sendall(message)
            count += len([response(sock) for sock in sockets])
        return f"{count / (node.cpu_seconds() - cpu):,.0f} answers for each second of one core"


def start(options: argparse.Namespace) -> str:
    with started() as node:
        call(raw.connect(node.http_port), request("/subjects/first/versions", {"schema": '"int"'}))
        sock, text_bytes = node.kafka(), 0
        for first in range(0, options.versions, 1000):
            records: list[tuple[bytes | None, bytes]] = []
            for at in range(first, min(first + 1000, options.versions)):
                names = {"subject": f"topic-{at // 10}-value", "version": at % 10 + 1}
                value = {**names, "id": at + 2, "schema": schema(at), "deleted": False}
                records.append((json.dumps({"keytype": "SCHEMA", **names, "magic": 1}).encode(), json.dumps(value).encode()))
                text_bytes += len(schema(at))
            produce(sock, "_schemas", produce_request("_schemas", records, "__admin_client"))
        node.stop()
        begin = time.monotonic()
        before = node.start().mib()
        call(raw.connect(node.http_port), request(f"/schemas/ids/{options.versions + 1}"))
        seconds, beyond = time.monotonic() - begin, node.mib("VmHWM") - before - text_bytes / MIB
        return f"{seconds:.2f} s to the last of {options.versions:,} versions; at most {beyond:.0f} MiB beyond their text"


def writes(options: argparse.Namespace) -> str:
    values = [base64.b64encode(random.Random(at).randbytes(768)) for at in range(100)]
    bodies = {"binary": [base64.b64encode(one).decode() for one in values], "json": [one[2:].decode() for one in values]}
    costs = {}
    for kind in ("Kafka", "binary", "json"):
        with started() as node:
            sock = node.kafka()
            raw.create_topic(sock, "t", 1)
            message = produce_request("t", [(None, one) for one in values])
            if kind != "Kafka":
                sock, message = raw.connect(node.http_port), request("/topics/t", {"records": [{"value": one} for one in bodies[kind]]}, kind)
            count, cpu, end = 0, node.cpu_seconds(), time.monotonic() + options.seconds
            while time.monotonic() < end and count < 20_000:
                if kind == "Kafka":
                    produce(sock, "t", message)
                else:
                    call(sock, message)
                count += 1
            costs[kind] = (node.cpu_seconds() - cpu) / count
    return "; ".join(f"{kind} {cost * 1e6:.0f} µs ({cost / costs['Kafka']:.1f} times)" for kind, cost in costs.items())


def tick(port: int, count: int) -> None:
    """Writes 100 records a second. Each has the time at which it was sent."""
    sock, begin = raw.connect(port), time.monotonic()
    for at in range(count):
        time.sleep(max(0, begin + at / 100 - time.monotonic()))
        call(sock, request("/topics/t", {"records": [{"value": [time.monotonic(), "a" * 100]}]}))


def streams(options: argparse.Namespace) -> str:
    """Every stream counts its events, and one in twenty takes their latencies."""
    with started() as node, select.epoll() as poll:
        raw.create_topic(node.kafka(), "t", 1)
        before, sockets, count = node.mib(), {}, int(options.seconds * 100)
        for _ in range(options.streams):
            sock = raw.connect(node.http_port)
            sock.sendall(request("/topics/t/events"))
            if b" 200 " not in (first := sock.recv(4096)):
                raise RuntimeError(first)
            sock.setblocking(False)
            sockets[sock.fileno()] = sock
            poll.register(sock, select.EPOLLIN)
        writer = threading.Thread(target=tick, args=(node.http_port, count), daemon=True)
        latencies: list[float] = []
        events, cpu, begin = 0, node.cpu_seconds(), time.monotonic()
        writer.start()
        while events < count * options.streams and (ready := poll.poll(5)):
            for number, _ in ready:
                if not (text := os.read(number, 65536)):
                    raise RuntimeError("a stream has ended")
                events += text.count(b"}\n\n")
                if number % 20 == 0:
                    now = time.monotonic()
                    latencies += (now - float(part.split(b",")[0]) for part in text.split(b'"value":[')[1:] if b"," in part)
        cores = (node.cpu_seconds() - cpu) / (time.monotonic() - begin)
        p50, p99 = (sorted(latencies)[int(len(latencies) * share)] * 1000 for share in (0.5, 0.99))
        memory = node.mib("VmHWM") - before
        return f"{events:,} of {count * options.streams:,} events; p50 {p50:.0f} ms, p99 {p99:.0f} ms; {memory:.0f} MiB more; {cores:.2f} cores"


def idle(options: argparse.Namespace) -> str:
    results = []
    for name, binary in [("this binary", None)] + [("the baseline", options.baseline)] * bool(options.baseline):
        with started(binary) as node:
            time.sleep(options.seconds)
            results.append(f"{name} {node.mib():.1f} MiB ({node.mib('RssAnon'):.1f} not from files)")
    return "; ".join(results)


def main() -> None:
    measures = {measure.__name__: measure for measure in (by_id, start, writes, streams, idle)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("measures", nargs="*", help=f"some of {', '.join(measures)}; all by default")
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--versions", type=int, default=100_000)
    parser.add_argument("--streams", type=int, default=2000)
    parser.add_argument("--baseline", help="an older binary, for the memory of an idle node")
    options = parser.parse_args()
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    for name in options.measures or measures:
        print(f"{name}: {measures[name](options)}", flush=True)


if __name__ == "__main__":
    main()

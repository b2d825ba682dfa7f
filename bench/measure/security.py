"""Measures the cost of TLS, the rates that quotas allow, and a healthy client beside floods of strangers."""
from __future__ import annotations

import collections
import concurrent.futures
import contextlib
import functools
import json
import multiprocessing
import pathlib
import resource
import socket
import struct
import subprocess
import time
from collections.abc import Callable
from multiprocessing.synchronize import Event

import brokers
import exactly_once
import machine
from run import Run

from harness import raw

# Ports of the listeners, counted from the broker's own.
TLS, LOGIN = 2, 3
# The listener, the number of connections, and the bytes that each sends. `None` stands for 2,000 new ones a second.
FLOODS: dict[str, tuple[int, int | None, bytes]] = {
    "flood_none": (LOGIN, 0, b""),
    "flood_idle": (LOGIN, 20_000, b""),
    "flood_new": (LOGIN, None, b""),
    "flood_handshakes": (TLS, 5_000, b"\x16\x03\x01\x3f\x00\x01\x00\x3e\xfc" + bytes(8_000)),
    "flood_huge": (LOGIN, 5_000, struct.pack(">i", 100 << 20) + bytes(100)),
    "flood_partial": (LOGIN, 5_000, struct.pack(">i", 65_000) + bytes(60_000)),
}
CELLS = ["tls", "quotas", *FLOODS]
# Ten of Kafka's windows, because a client may use the quota of a whole window at once.
QUOTA_SECONDS = 110
BYTE_RATE = 500_000


def settings(broker: brokers.Broker, certificates: pathlib.Path) -> dict[str, object]:
    def listeners(*named: tuple[str, int]) -> str:
        return ",".join(f"{name}://127.0.0.1:{broker.port + offset}" for name, offset in named)

    clients = ("PLAINTEXT", 0), ("SSL", TLS), ("LOGIN", LOGIN)
    users = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="a";'
    return {"node.id": 1, "controller.listener.names": "CONTROLLER", "controller.quorum.voters": f"1@127.0.0.1:{broker.port + 1}",
            "listeners": listeners(*clients, ("CONTROLLER", 1)), "advertised.listeners": listeners(*clients),
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,LOGIN:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN", "listener.name.login.plain.sasl.jaas.config": users,
            "socket.listen.backlog.size": 4096, "ssl.keystore.type": "PEM", "ssl.keystore.location": certificates / "server.pem"}


def run(whole: Run) -> None:
    """Runs each wanted cell on a new broker."""
    wanted, certificates = [cell for cell in CELLS if cell in whole.flags.cells], whole.folder / "certificates"
    if wanted:
        subprocess.run([whole.flags.ottla, "cert", "dev", "--host", "127.0.0.1", certificates], check=True, capture_output=True)
    for cell, variant in ((cell, variant) for cell in wanted for variant in whole.flags.variants):
        broker = whole.broker(variant, f"{cell}-{variant}", 0)
        broker.settings |= settings(broker, certificates)
        work = {"tls": functools.partial(tls, whole, broker, certificates), "quotas": functools.partial(quotas, whole, broker)}
        try:
            broker.start()
            raw.until_acknowledged(broker.port, "t", create=1)
            whole.take(cell, variant, 0, work.get(cell, functools.partial(flood, broker, cell)))
        finally:
            broker.remove()


def tls(whole: Run, broker: brokers.Broker, certificates: pathlib.Path) -> dict[str, float]:
    """Produces and fetches records of 1 KiB. The third time counts, so that the JVM has compiled its code."""
    found = {}
    for what in ["produce", "consume"] * 3:
        window = machine.Window(broker.pid)
        output = subprocess.check_output(
            [whole.flags.ottla, "perf", what, "t", "--records", str(int(1e6 * whole.bench.scale)), "-o", "json", "--bootstrap",
             f"127.0.0.1:{broker.port + TLS}", "--command-config", certificates / "client.properties"], stderr=subprocess.DEVNULL)
        figures = json.loads(output)
        found[f"{what}_cpu_s_per_gb"] = window.end()["broker_cpu_s"] / (figures["mb"] / 1e3)
        found[f"{what}_mb_per_s"] = figures["mb_per_second"]
    return found


def quotas(whole: Run, broker: brokers.Broker) -> dict[str, float]:
    """Runs a greedy client against each kind of quota. Returns their rates as shares of the limits."""
    def ottla(*words: str) -> None:
        subprocess.run([whole.flags.ottla, *words, "--bootstrap", broker.address], check=True, capture_output=True)

    ottla("perf", "produce", "full", "--records", "100000", "--rate", "20000")
    ottla("topic", "create", "wide", "--partitions", "300")
    for client, limit in [("kcat", f"producer_byte_rate={BYTE_RATE},consumer_byte_rate={BYTE_RATE}"), ("asks", "request_percentage=20"),
                          ("creates", "controller_mutation_rate=1"), ("once", "producer_byte_rate=1000")]:
        ottla("quota", "set", "--for-client", client, limit)
    ottla("quota", "set", "--for-ip", "127.0.0.2", "connection_creation_rate=10")
    # Kafka applies its metadata in order, so it has the quotas once it has a later topic.
    raw.until_acknowledged(broker.port, "later", create=1)
    kcat = f"timeout -s KILL {QUOTA_SECONDS} kcat -q -b {broker.address} -X client.id=kcat"
    with broker.connect() as asks, broker.connect() as creates, concurrent.futures.ThreadPoolExecutor(5) as pool:
        window = machine.Window(broker.pid)
        pool.submit(subprocess.run, f"yes {'x' * 999} | {kcat} -P -t t -X batch.size=16384", shell=True, capture_output=True)
        fetched = pool.submit(subprocess.run, f"{kcat} -C -t full | wc -c", shell=True, capture_output=True)
        pool.submit(repeat, lambda _: bool(raw.call(asks, 3, 4, struct.pack(">i?", -1, False), "asks")))
        created = pool.submit(repeat, lambda number: bool(raw.call(creates, 19, 4, new_topic(f"m{number}"), "creates")))
        connected = pool.submit(repeat, lambda _: is_answered(broker.port))
        pool.shutdown()
        used = window.end()
        return {"produce": raw.end_offset(creates, "t", 0) * 1000 / QUOTA_SECONDS / BYTE_RATE,
                "fetch": int(fetched.result().stdout) / QUOTA_SECONDS / BYTE_RATE,
                "request_time": used["broker_cpu_s"] / used["seconds"] / 0.2,
                # The first 11 are the burst of a full bucket.
                "mutations": (created.result() - 11) / QUOTA_SECONDS, "connections": connected.result() / QUOTA_SECONDS / 10,
                "throttle_ms": throttle_ms(creates)}


def repeat(step: Callable[[int], bool]) -> int:
    """Returns the number of steps that succeeded."""
    end, count = time.monotonic() + QUOTA_SECONDS, 0
    while time.monotonic() < end:
        count += step(count)
    return count


def new_topic(name: str) -> bytes:
    return bytes(struct.pack(">i", 1) + raw.string(name) + struct.pack(">ihiii?", 1, 1, 0, 0, 30_000, False))


def throttle_ms(sock: socket.socket) -> int:
    """The throttle time for one request of 15 KB."""
    records = raw.batch()
    parts = b"".join(struct.pack(">ii", index, len(records)) + records for index in range(185))
    body = struct.pack(">hhii", -1, -1, 30_000, 1) + raw.string("wide") + struct.pack(">i", 185) + parts
    return int.from_bytes(raw.call(sock, 0, 7, body, "once")[-4:], "big")


def stranger(port: int) -> socket.socket:
    return socket.create_connection(("127.0.0.1", port), 5, ("127.0.0.2", 0))


def is_answered(port: int) -> bool:
    with contextlib.suppress(OSError), stranger(port) as sock:
        return bool(raw.call(sock, 18, 0, b""))
    return False


def flood(broker: brokers.Broker, cell: str) -> dict[str, float]:
    """A user logs in during the flood, and produces for eight seconds. Two processes share the flood's open files."""
    offset, count, sent = FLOODS[cell]
    events = [multiprocessing.Event() for _ in range(2)]
    crowds = [multiprocessing.Process(target=crowd, args=(broker.port + offset, count and count // 2, sent, ready, number))
              for number, ready in enumerate(events)]
    try:
        for process in crowds:
            process.start()
        for ready in events:
            ready.wait(15)
        begin = time.monotonic()
        with socket.create_connection(("127.0.0.1", broker.port + LOGIN), 10) as sock:
            raw.call(sock, 17, 1, raw.string("PLAIN"))
            raw.call(sock, 36, 0, struct.pack(">i", 6) + b"\0ann\0a")
            logged_in, files = time.monotonic(), broker.held()["files"]
            p99_ms = exactly_once.p99_until(sock, "t", lambda: time.monotonic() > logged_in + 8)
        return {"login_ms": (logged_in - begin) * 1e3, "p99_ms": p99_ms, "peak_mib": broker.held()["peak"] / 1048576, "files": files}
    finally:
        for process in crowds:
            process.kill()
            process.join()


def crowd(port: int, count: int | None, sent: bytes, ready: Event, number: int) -> None:
    """Opens connections from 200 loopback addresses, and keeps them. Without a count it opens 1,000 a second."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    kept: collections.deque[socket.socket] = collections.deque(maxlen=count or 1_000)
    begin = time.monotonic()
    for at in range(60_000 if count is None else count):
        if count is None:
            ready.set()
            time.sleep(max(begin + at / 1000 - time.monotonic(), 0))
        with contextlib.suppress(OSError):
            kept.append(socket.create_connection(("127.0.0.1", port), 5, (f"127.0.{1 + number}.{1 + at % 200}", 0)))
            kept[-1].sendall(sent)
    ready.set()
    time.sleep(60)

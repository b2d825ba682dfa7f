"""The clients that overload a node. They run in a process of their own, so that they never hold the modest client's interpreter."""

from __future__ import annotations

import asyncio
import contextlib
import multiprocessing
import os
import resource
import signal
import socket
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from multiprocessing.connection import Connection
from typing import Any

from waiting import wait_until
from writer import Flow, Writer

from harness import LIMIT_SECONDS, raw, wire

# The time of each acknowledgement, by the record's key.
Acknowledged = dict[bytes, float]
# A flood yields its producers once it has its full strength. When it is resumed, it may check that it has had an effect.
Flood = Callable[[], Iterator[list[Writer]]]

FLOOD_SECONDS_MAX = 3 * LIMIT_SECONDS
HOLD_SECONDS = 1
# Fewer than the default of socket.listen.backlog.size.
CONNECTING_MAX = 40


@contextlib.contextmanager
def running(flood: Flood, acknowledged: Acknowledged) -> Iterator[None]:
    """The flood lasts for the block, and then adds its records to `acknowledged`."""
    context = multiprocessing.get_context("spawn")
    pipe, other_end = context.Pipe()
    process = context.Process(target=run_flood, args=(flood, other_end))
    process.start()
    other_end.close()
    try:
        pipe.recv()
        yield
        pipe.send("stop")
        acknowledged.update(pipe.recv())
    except EOFError as error:
        raise RuntimeError("the flood has failed; trial.log says why") from error
    finally:
        process.kill()
        process.join()


def run_flood(flood: Flood, pipe: Connection) -> None:
    signal.alarm(FLOOD_SECONDS_MAX)
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    for writers in flood():
        pipe.send("running")
        pipe.recv()
        acknowledged = {writer.key(number): note.at for writer in writers for number, note in writer.acknowledged.copy().items()}
    pipe.send(acknowledged)
    os._exit(0)


def producers(name: str, count: int, flow: Flow, client: Mapping[str, Any]) -> Iterator[list[Writer]]:
    writers = [Writer(f"{name}{number}", flow, client) for number in range(count)]
    wait_until("the flood gets an acknowledgement", lambda: any(writer.acknowledged for writer in writers))
    yield writers


def yielding(flood: Flood) -> Iterator[list[Writer]]:
    """Runs a flood with only the processor time that nobody else wants. An idempotent librdkafka spins while it awaits answers."""
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    yield from flood()


def waiting_fetches(port: int, requests: list[bytes]) -> Iterator[list[Writer]]:
    """Each request has a connection. So many instances of librdkafka would need ten thousand threads."""
    connections = connect(port, len(requests))
    for connection, request in zip(connections, requests, strict=True):
        connection.sendall(request)
    yield []
    waiting = sum(map(is_silent, connections))
    if waiting < len(requests) / 2:
        raise RuntimeError(f"only {waiting} of {len(requests)} fetches still wait")


def stopped_consumers(port: int, count: int, flow: Flow, client: Mapping[str, Any]) -> Iterator[list[Writer]]:
    """Each consumer fetches its share of the records while they are new, and reads only the answer's size. librdkafka always reads on."""
    assert flow.count, "the consumers share a fixed number of records"
    share = flow.count // count
    connections = connect(port, count)
    writer = Writer("unread", flow, client)
    unread_bytes = 0
    for number, connection in enumerate(connections):
        wait_for_records(writer, (number + 1) * share)
        connection.sendall(raw.fetch_frame([flow.topic], flow.partitions, number * share // flow.partitions, 500))
        unread_bytes += int.from_bytes(raw.read_exactly(connection, 4))
    if unread_bytes < count * flow.record_bytes:
        raise RuntimeError(f"the answers have only {unread_bytes} bytes")
    print(f"the unread answers have {unread_bytes:,} bytes", flush=True)
    yield [writer]


def reconnecting_clients(port: int, count: int) -> Iterator[list[Writer]]:
    """Each client connects, asks for the API versions, stays for a moment, and begins again."""
    served = threading.Event()

    async def reconnect(number: int) -> None:
        await asyncio.sleep(HOLD_SECONDS * number / count)
        while True:
            try:
                answers, requests = await asyncio.open_connection("127.0.0.1", port)
                with contextlib.closing(requests):
                    requests.write(wire.API_VERSIONS)
                    await answers.readexactly(4)
                    served.set()
                    await asyncio.sleep(HOLD_SECONDS)
            except (OSError, EOFError):
                await asyncio.sleep(HOLD_SECONDS)

    async def run_all() -> None:
        await asyncio.gather(*map(reconnect, range(count)))

    threading.Thread(target=asyncio.run, args=(run_all(),), daemon=True).start()
    wait_until("a client of the flood is served", served.is_set)
    time.sleep(HOLD_SECONDS)
    yield []


def wait_for_records(writer: Writer, count: int) -> None:
    wait_until(f"the flood has written {count} records", lambda: len(writer.acknowledged) >= count, 0.005)


def connect(port: int, count: int) -> list[socket.socket]:
    """Each connection has had an answer, so the node has accepted it."""
    connections: list[socket.socket] = []
    while len(connections) < count:
        new = [raw.connect(port) for _ in range(min(CONNECTING_MAX, count - len(connections)))]
        for connection in new:
            connection.sendall(wire.API_VERSIONS)
        for connection in new:
            raw.answer(connection)
        connections += new
    return connections


def is_silent(connection: socket.socket) -> bool:
    connection.setblocking(False)
    try:
        connection.recv(1)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False

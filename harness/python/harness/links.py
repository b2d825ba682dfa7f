"""Limits the rate of replication between nodes on loopback, so that catching up takes time. It needs no rights."""

from __future__ import annotations

import collections
import contextlib
import re
import socket
import threading
import time
from collections.abc import Iterator, Mapping

# An idle link saves up its rate for this long, which makes up for sleeps that end late.
BURST_SECONDS = 0.005


class SlowLinks:
    """Gives each follower one link, which all its fetches share, from whichever leader. Clients pass without a limit.

    A node must advertise the address from `before`. Ottla and Apache Kafka both name the follower in the client id of a fetcher.
    """

    def __init__(self, bytes_per_second: Mapping[int, float]) -> None:
        self.bytes_per_second = bytes_per_second
        # The bytes that each follower has got under its limit.
        self.limited_bytes: collections.Counter[int] = collections.Counter()
        self._free_at: dict[int, float] = collections.defaultdict(float)
        self._lock = threading.Lock()

    def before(self, listener: str) -> str:
        """Returns a new address that leads to this listener, for the life of the process."""
        host, port = listener.rsplit(":", 1)
        server = socket.create_server(("127.0.0.1", 0))
        threading.Thread(target=self._accept, args=(server, (host, int(port))), daemon=True).start()
        return f"127.0.0.1:{server.getsockname()[1]}"

    @contextlib.contextmanager
    def lifted(self) -> Iterator[None]:
        limits = self.bytes_per_second
        self.bytes_per_second = {}
        try:
            yield
        finally:
            self.bytes_per_second = limits

    def _accept(self, server: socket.socket, listener: tuple[str, int]) -> None:
        while True:
            threading.Thread(target=self._serve, args=(server.accept()[0], listener), daemon=True).start()

    def _serve(self, client: socket.socket, listener: tuple[str, int]) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(listener) as leader:
            for one in (client, leader):
                one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # Kafka sends the size of a request first, and the client id follows in the header.
            first = client.recv(4, socket.MSG_WAITALL)
            first += client.recv(int.from_bytes(first), socket.MSG_WAITALL)
            leader.sendall(first)
            fetcher = re.search(rb"broker-(\d+)-fetcher", first)
            threading.Thread(target=self._copy, args=(client, leader, None), daemon=True).start()
            self._copy(leader, client, int(fetcher[1]) if fetcher else None)

    def _copy(self, source: socket.socket, target: socket.socket, follower: int | None) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if follower is not None:
                    self._delay(follower, len(data))
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def _delay(self, follower: int, size: int) -> None:
        if rate := self.bytes_per_second.get(follower):
            with self._lock:
                due = max(self._free_at[follower], time.monotonic() - BURST_SECONDS) + size / rate
                self._free_at[follower] = due
                self.limited_bytes[follower] += size
            time.sleep(max(0.0, due - time.monotonic()))

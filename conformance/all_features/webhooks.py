"""`ottla queue push` posts the transfers all the time. Its receiver must get the committed ones, and no other."""

from __future__ import annotations

import json
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "http"))

from harness.node import free_port
from reader import Partitions
from receiver import SECRET, Receiver

from harness import Node, ottla_binary


class Webhooks(Node):
    def __init__(self, folder: Path, address: str) -> None:
        super().__init__(folder)
        self.bootstrap = address
        self.receiver = Receiver(free_port()).start()
        self.prepare()
        (self.folder / "hook.key").write_text(SECRET)

    def command(self) -> list[str]:
        url = f"http://127.0.0.1:{self.receiver.port}/"
        return [ottla_binary(), "queue", "push", "transfers", url, "-i", "jsonl", "-j", "4", "--secret-file", "hook.key", "-b", self.bootstrap]

    def difference(self, ledger: Partitions) -> str:
        """Each record has a header with a number of its own."""
        requests = list(self.receiver.requests)
        if not all(request.is_verified for request in requests):
            return "a signature is wrong"
        received = {json.loads(request.body)["headers"][0]["value"] for request in requests}
        committed = {record[3][0][1].decode() for records in ledger.values() for record in records}
        if received != committed:
            return f"it lacks {sorted(committed - received)[:5]}, and has the uncommitted {sorted(received - committed)[:5]}"
        return "" if len({request.id for request in requests}) == len(committed) else "the ids do not tell the records apart"

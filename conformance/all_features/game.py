"""An application on kafkajs. It logs in over TLS, and has only the rights of a producer and a consumer of its topic."""

from __future__ import annotations

import json
import os
import select
import subprocess
import time
from pathlib import Path
from typing import Self

from reader import Partitions, Record

from harness import LIMIT_SECONDS

PASSWORD = "a long secret"
SCRIPT = Path(__file__).resolve().parents[1] / "kafkajs/game.mjs"


class Game:
    def __init__(self, folder: Path, address: str, authority: Path) -> None:
        folder.mkdir()
        self.read = folder / "read.txt"
        self.read.touch()
        variables = os.environ | {"BOOTSTRAP": address, "CA": str(authority), "PASSWORD": PASSWORD}
        with open(folder / "node.log", "wb") as log:
            self.process = subprocess.Popen(["node", SCRIPT], cwd=folder, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)

    def send(self, key: str, number: int) -> tuple[int, Record]:
        """Waits for the acknowledgement, and returns the partition and the record."""
        assert self.process.stdin
        assert self.process.stdout
        timestamp = int(time.time() * 1000)
        message = {"key": key, "value": "+1", "timestamp": str(timestamp), "headers": {"number": str(number)}}
        print(json.dumps(message), file=self.process.stdin, flush=True)
        answer = select.select([self.process.stdout], [], [], LIMIT_SECONDS)[0] and self.process.stdout.readline()
        assert answer, f"kafkajs has got no acknowledgement; see {self.read.parent}/node.log"
        return int(answer), (timestamp, key.encode(), b"+1", (("number", b"%d" % number),))

    def difference(self, ledger: Partitions) -> str:
        """Empty if its consumer has read exactly these records, each at least once."""
        read = set(self.read.read_bytes().split())
        written = {record[3][0][1] for records in ledger.values() for record in records}
        return "" if read == written else f"it lacks {sorted(written - read)[:5]}, and has the unknown {sorted(read - written)[:5]}"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.communicate()

"""The container's size, start and memory. An engine adds its own time for mounts and the network to the start."""

import statistics
import time
from pathlib import Path

from cases import on_host
from compose import READY
from containers import Container, Host, Spec, expect, run

ROUNDS = 9
LOAD_SECONDS = 10


def print_table(host: Host, archive: Path) -> None:
    ready, first = [], []
    for _ in range(ROUNDS):
        host.clear()
        node = Container(host, Spec(ports=[(9092, 9092)]))
        began = time.monotonic()
        node.start().wait_for(READY)
        ready.append(time.monotonic() - began)
        expect(on_host(host, "ottla topic create t >&2; echo one | ottla produce t; ottla consume t --num 1"), "one\n")
        first.append(time.monotonic() - began)
    rows = {
        "archive": f"{archive.stat().st_size / 1e6:.1f} MB",
        "unpacked": f"{int(run('du', '-sb', host.root).split()[0]) / 1e6:.1f} MB",
        f"start until ready, median of {ROUNDS}": f"{statistics.median(ready) * 1000:.0f} ms",
        "start until the first record is read back": f"{statistics.median(first) * 1000:.0f} ms",
        "resident memory, idle": f"{node.memory_kib('VmRSS') / 1024:.0f} MiB",
    }
    for memory_mib, name in [(0, "without a limit"), (64, "told that it has 64 MiB")]:
        host.clear()
        node = Container(host, Spec(memory_mib=memory_mib)).start().wait_for(READY)
        node.shell(f"ottla topic create t -p 6; ottla perf produce t --seconds {LOAD_SECONDS}")
        rows[f"peak resident memory under load, {name}"] = f"{node.memory_kib('VmHWM') / 1024:.0f} MiB"
    print("| | Ottla's container |\n|--|--|")
    for name, value in rows.items():
        print(f"| {name} | {value} |")

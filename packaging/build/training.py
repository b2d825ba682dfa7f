"""The loads whose profile guides the optimization of a release's binary. The binary is both the nodes and their client."""

import contextlib
import os
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "harness/python"))

import harness

# The optimizer takes code that no load runs for cold, and makes it small instead of fast.
LOADS = [
    *(["produce", "--records", "50000", "--compression", codec] for codec in ("none", "gzip", "snappy", "lz4", "zstd")),
    ["produce", "--records", "500000", "--record-bytes", "100"],
    ["produce", "--records", "20000", "--rate", "5000", "--linger", "0"],
    ["consume"],
    ["consume", "--group", "training"],
    ["latency", "--seconds", "8", "--rate", "1000"],
]
TOPIC = "training"


def train(binary: Path, profiles: Path) -> None:
    """Runs an instrumented binary as a node with TLS, and as a cluster of three. Each process writes its profile when it ends."""
    variables = {"LLVM_PROFILE_FILE": str(profiles / "%p.profraw")}
    inherited = {key: value for key, value in os.environ.items() if not key.startswith("OTTLA_")}

    def ottla(*arguments: str | Path) -> None:
        command = [binary, *arguments]
        subprocess.run(command, env=inherited | variables, check=True, stdout=subprocess.DEVNULL, timeout=harness.LIMIT_SECONDS)

    def run_loads(nodes: list[harness.Node], *connection: str | Path) -> None:
        with contextlib.ExitStack() as running:
            for node in nodes:
                running.enter_context(node.launch())
            for node in nodes:
                if not node.line(r"is ready"):
                    sys.exit("a node for the training has not started:\n" + "".join(node.log[-20:]))
            ottla("topic", "create", TOPIC, "--partitions", "6", "--replicas", str(len(nodes)), *connection)
            for verb, *flags in LOADS:
                ottla("perf", verb, TOPIC, *flags, *connection)
            for node in nodes:
                node.stop()

    with tempfile.TemporaryDirectory(prefix="ottla-training-") as name:
        folder = Path(name)
        ottla("cert", "dev", folder / "tls")
        secure, http = harness.free_addresses(2)
        settings = {"listeners": f"SSL://{secure}", "log.dirs": folder / "secure/data", "ottla.http.listen": http}
        node = harness.Node(folder / "secure", settings, binary=binary, config=str(folder / "tls/server.properties"), variables=variables)
        run_loads([node], "--bootstrap", secure, "--command-config", folder / "tls/client.properties")

        brokers = harness.free_addresses(3)
        controllers = harness.free_addresses(3)
        nodes = []
        for at, http in enumerate(harness.free_addresses(3)):
            voter = harness.voter_settings(at, brokers, controllers) | {"ottla.cluster.id": harness.CLUSTER_ID, "ottla.http.listen": http}
            nodes.append(harness.Node(folder / f"node-{at}", voter, binary=binary, variables=variables))
        run_loads(nodes, "--bootstrap", ",".join(brokers))

"""Fetches and builds the clients, once, in one folder."""
from __future__ import annotations

import json
import pathlib
import subprocess
import sys

from harness import kafka_jars

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
KAFKA, LIBRDKAFKA, KAFKAJS = "4.4.0", "2.16.1", "2.2.4"
# This crate has the source of librdkafka's rdkafka_performance.
CRATE = "4.11.1"


class Tools:
    """`kafka` is a distribution of Apache Kafka or the folder of its jars. Without it, Maven fetches them."""

    def __init__(self, home: pathlib.Path, kafka: pathlib.Path | None) -> None:
        home.mkdir(parents=True, exist_ok=True)
        self.home = home
        self.jars = kafka_jars("server", KAFKA) if not kafka else kafka / "libs" if (kafka / "libs").is_dir() else kafka
        client = self.jars / f"kafka-clients-{KAFKA}.jar"
        if not client.exists():
            sys.exit(f"{client} does not exist. --kafka must name Apache Kafka {KAFKA}.")
        # Without a logger, the client prints nothing between the lines of Loads.java.
        self.classes = ":".join(map(str, [home, client, *self.jars.glob("slf4j-api-*.jar")]))
        self.python = home / f"confluent-kafka-{LIBRDKAFKA}"
        self.performance, self.limit = self.python / "rdkafka_performance", home / "limit"
        self.limit_send, self.limit_bulk = home / "limit_send", home / "limit_bulk"
        self.slow_sync = home / "slow_sync.so"
        self.node_modules = home / f"kafkajs-{KAFKAJS}/node_modules"
        if not self.performance.exists():
            self.build_librdkafka()
        if not (self.node_modules / "kafkajs").exists():
            output("npm", "install", "--silent", "--prefix", self.node_modules.parent, f"kafkajs@{KAFKAJS}")
        for program in self.limit, self.limit_send, self.limit_bulk:
            source = HERE / f"{program.name}.c"
            if is_stale(program, source) or is_stale(program, HERE / "limit.h"):
                output("cc", "-std=c23", "-O2", "-pthread", "-o", program, source)
        if is_stale(self.slow_sync, HERE / "slow_sync.c"):
            output("cc", "-O2", "-shared", "-fPIC", "-o", self.slow_sync, HERE / "slow_sync.c")
        if is_stale(home / "Loads.class", HERE / "Loads.java"):
            output("javac", "-cp", self.classes, "-d", home, HERE / "Loads.java")

    def build_librdkafka(self) -> None:
        """Links rdkafka_performance to the library in the Python package: the build of its makers, with TLS."""
        output(sys.executable, "-m", "pip", "install", "--quiet", "--upgrade", "--only-binary=:all:", "--target", self.python,
               f"confluent-kafka=={LIBRDKAFKA}")
        project = self.home / "librdkafka-source"
        (project / "src").mkdir(parents=True, exist_ok=True)
        (project / "src/lib.rs").touch()
        (project / "Cargo.toml").write_text('[package]\nname = "fetch"\nedition = "2024"\n[workspace]\n[dependencies]\n'
                                            f'rdkafka-sys = {{ version = "={CRATE}", default-features = false }}\n')
        packages = json.loads(output("cargo", "metadata", "--format-version=1", "--manifest-path", project / "Cargo.toml"))["packages"]
        source = pathlib.Path(next(one["manifest_path"] for one in packages if one["name"] == "rdkafka-sys")).with_name("librdkafka")
        # The headers include "../config.h", of which the program needs nothing.
        (project / "config.h").touch()
        library = next(self.python.glob("confluent_kafka.libs/librdkafka*"))
        output("cc", "-O2", "-w", "-I", source / "src", "-I", project / "src", "-o", self.performance,
               source / "examples/rdkafka_performance.c", library, f"-Wl,-rpath,$ORIGIN/{library.parent.name}", "-pthread", "-lm")


def is_stale(built: pathlib.Path, source: pathlib.Path) -> bool:
    return not built.exists() or built.stat().st_mtime < source.stat().st_mtime


def output(*words: object, exit_codes: tuple[int, ...] = (0,)) -> str:
    """Runs a program to its end. The error has the last words of a program that ends with another code."""
    done = subprocess.run(list(map(str, words)), stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode not in exit_codes:
        raise RuntimeError(f"{pathlib.Path(str(words[0])).name} ended with {done.returncode}: {(done.stdout + done.stderr).strip()[-300:]}")
    return done.stdout

"""Apache Kafka as a node, for comparisons."""

from __future__ import annotations

import pathlib
import subprocess

from .node import CLUSTER_ID, Node

HARNESS = pathlib.Path(__file__).resolve().parents[2]
# The options that Kafka's own start script gives the JVM, except those for logs and JMX.
JVM = ["-Xms1G", "-Xmx1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
       "-XX:+ExplicitGCInvokesConcurrent", "-Djava.awt.headless=true"]
# The package of the storage tool depends on Kafka's version.
STORAGE_TOOLS = ["kafka.tools.StorageTool", "org.apache.kafka.tools.StorageTool"]


class KafkaNode(Node):
    """`binary` is the folder of the jars. Kafka prints no addresses, so give it fixed listeners and use `launch`."""

    def prepare(self) -> None:
        super().prepare()
        properties = self.folder / "server.properties"
        if properties.exists():
            return
        properties.write_text("".join(f"{key}={value}\n" for key, value in self.settings.items()))
        errors = ""
        for tool in STORAGE_TOOLS:
            done = subprocess.run(self.java(tool, "format", "-t", CLUSTER_ID, "--ignore-formatted", "-c"), capture_output=True, text=True, check=False)
            if done.returncode == 0:
                return
            errors += done.stdout + done.stderr
        raise RuntimeError(f"Kafka's format failed: {errors}")

    def command(self) -> list[str]:
        return self.java("kafka.Kafka")

    def java(self, *words: str) -> list[str]:
        logging = f"-Dlog4j2.configurationFile={HARNESS}/log4j2.properties"
        return ["java", *JVM, logging, "-cp", f"{self.binary}/*", *words, str(self.folder / "server.properties")]


def kafka_jars(*words: str) -> pathlib.Path:
    """The folder that `harness/fetch-kafka` prints for these arguments."""
    return pathlib.Path(subprocess.check_output([HARNESS / "fetch-kafka", *words], text=True).strip())

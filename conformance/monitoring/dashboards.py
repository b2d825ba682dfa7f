#!/usr/bin/env python3
"""Counts the queries of Grafana dashboards that return data from a real Prometheus over three nodes under light load.

usage: OTTLA=target/release/ottla dashboards.py [DASHBOARD.json...]

Needs `prometheus` and `promtool` on the PATH, and confluent-kafka. Prometheus runs with the files in packaging/prometheus. Fails if
a query of Ottla's own dashboard is empty, or an alert names a metric that does not exist.
"""
import contextlib
import json
import pathlib
import re
import shutil
import socket
import struct
import subprocess
import sys
import urllib.error
import urllib.parse
from collections.abc import Iterator
from typing import Any

from confluent_kafka import Consumer, Producer
from nodes import LIMIT, Nodes, get, until

PACKAGING = pathlib.Path(__file__).resolve().parents[2] / "packaging"
VARIABLE = re.compile(r"\$\{(\w+)(?::\w+)?\}|\$(\w+)")
METRIC = re.compile(r"\b(?!kafka_cluster\b)(?:kafka|ottla|jvm|java|process|container|kubelet|node)_\w+")


def query(prometheus: str, expression: str) -> Any:
    try:
        return json.loads(get(prometheus, "/api/v1/query?" + urllib.parse.urlencode({"query": expression})))["data"]["result"]
    except urllib.error.HTTPError as error:
        if error.code == 503:
            raise
        print(f"  rejected: {expression}: {error.read().decode()}")
        return []


def expressions(part: Any) -> Iterator[str]:
    if isinstance(part, dict):
        if part.get("expr"):
            yield part["expr"]
        part = list(part.values())
    if isinstance(part, list):
        for inner in part:
            yield from expressions(inner)


def filled(text: str, values: dict[str, str]) -> str:
    return VARIABLE.sub(lambda found: values.get(found[1] or found[2], found[0]), text)


def choices(prometheus: str, variable: Any, values: dict[str, str]) -> list[str]:
    """The values that Grafana would offer for a variable."""
    asked = variable.get("query", "")
    asked = filled(asked if isinstance(asked, str) else asked["query"], values).strip()
    if found := re.fullmatch(r"label_values\((?:(.*),)?\s*(\w+)\)", asked, re.DOTALL):
        texts = [row["metric"].get(found[2], "") for row in query(prometheus, found[1] or f'{{{found[2]}!=""}}')]
    elif found := re.fullmatch(r"query_result\((.*)\)", asked, re.DOTALL):
        texts = [",".join(f'{name}="{text}"' for name, text in row["metric"].items()) for row in query(prometheus, found[1])]
    else:
        return [text.strip() for text in asked.split(",")]
    pattern = filled(variable.get("regex") or "(.+)", values).strip("/")
    return sorted({found[found.lastindex or 0] for text in texts if (found := re.search(pattern, text))})


def queries(prometheus: str, path: pathlib.Path) -> list[str]:
    dashboard = json.loads(path.read_bytes())
    values = dict.fromkeys(["__rate_interval", "__interval", "__range"], "1m")
    for variable in dashboard.get("templating", {}).get("list", []):
        offered = choices(prometheus, variable, values) or [""]
        takes_all = variable.get("includeAll")
        values[variable["name"]] = (variable.get("allValue") or f"({'|'.join(offered)})") if takes_all else offered[0]
    return [filled(expression, values) for expression in expressions(dashboard)]


def check(prometheus: str, path: pathlib.Path) -> None:
    asked = queries(prometheus, path)
    empty = [expression for expression in asked if not query(prometheus, expression)]
    print(f"{path.name}: {len(asked) - len(empty)} of {len(asked)} queries return data")
    for expression in empty:
        print("  empty:", " ".join(sorted(set(METRIC.findall(expression)))) or expression)


def subscribe(broker: str) -> None:
    """Asks for all client metrics every second, in IncrementalAlterConfigs v0: librdkafka lacks this kind of resource."""
    def text(word: bytes) -> bytes:
        return struct.pack(">h", len(word)) + word

    settings = text(b"metrics") + b"\0" + text(b"*") + text(b"interval.ms") + b"\0" + text(b"1000")
    request = struct.pack(">hhihib", 44, 0, 1, -1, 1, 16) + text(b"all") + struct.pack(">i", 2) + settings + b"\0"
    host, port = broker.split(":")
    with socket.create_connection((host, int(port)), LIMIT) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        assert connection.makefile("rb").read(18)[16:] == b"\0\0"


def start_prometheus(cluster: Nodes) -> str:
    settings = (PACKAGING / "prometheus/prometheus.yml").read_text().replace("15s", "2s")
    (cluster.folder / "prometheus.yml").write_text(re.sub(r"ottla-(\d):9404", lambda found: cluster.http[int(found[1]) - 1], settings))
    shutil.copy(PACKAGING / "prometheus/alerts.yml", cluster.folder)
    command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=series", "--log.level=warn"]
    process = cluster.enter_context(subprocess.Popen([*command, f"--web.listen-address={cluster.spare}"], cwd=cluster.folder))
    cluster.callback(process.kill)
    return cluster.spare


def load(cluster: Nodes, prometheus: str) -> None:
    """Produces and consumes until Prometheus has enough samples for rates."""
    producer = Producer(cluster.client)
    consumer = Consumer({**cluster.client, "group.id": "billing", "auto.commit.interval.ms": 200})
    consumer.subscribe(["orders"])

    def step() -> Any:
        for key in range(20):
            producer.produce("orders", b"v" * 100, str(key))
        consumer.consume(100, 0)
        return query(prometheus, "count_over_time(kafka_consumergroup_lag[2m]) > 5")

    until("Prometheus has scraped the lag", step)
    producer.flush(LIMIT)
    consumer.close()


def check_own(prometheus: str) -> None:
    """A scrape that takes longer than its interval hides its series until the next one, so this waits for the data."""
    alerted = METRIC.findall((PACKAGING / "prometheus/alerts.yml").read_text())
    # This cluster has no TLS, no backup and no table.
    alerted = [name for name in alerted if not name.startswith(("ottla_certificate_", "ottla_backup_", "ottla_lake_"))]
    empty = ["the variables of the dashboard"]

    def have_data() -> bool:
        asked = [*queries(prometheus, PACKAGING / "grafana/ottla.json"), *alerted, "min(up) == 1"]
        empty[:] = [expression for expression in asked if not query(prometheus, expression)]
        return not empty

    with contextlib.suppress(TimeoutError):
        until("all queries return data", have_data)
    assert not empty, f"these queries of Ottla's dashboard and alerts return no data: {empty}"
    print("all queries of Ottla's dashboard and alerts return data")


def main() -> None:
    subprocess.run(["promtool", "check", "config", PACKAGING / "prometheus/prometheus.yml"], check=True, timeout=LIMIT)
    with Nodes() as cluster:
        # An alert names the metrics of the tier.
        cluster.start(3, has_tier=True)
        subscribe(cluster.brokers[0])
        cluster.ottla("topic create orders -p 6 -r 3")
        cluster.ottla("queue reset mailers -t orders --to beginning")
        prometheus = start_prometheus(cluster)
        load(cluster, prometheus)
        for name in sys.argv[1:]:
            check(prometheus, pathlib.Path(name))
        check_own(prometheus)
        for path in ["/metrics", "/metrics/cluster", "/metrics/clients"]:
            subprocess.run(["promtool", "check", "metrics"], input=get(cluster.http[0], path), check=True, timeout=LIMIT)
        speaker = f'kafka_consumergroup_lag_sum{{instance="{cluster.http[0]}"}}'
        until("the first node alone reports the lag", lambda: query(prometheus, f"count(kafka_consumergroup_lag_sum) == count({speaker})"))
        cluster.nodes[0].kill()
        until("another node reports it", lambda: query(prometheus, speaker.replace("=", "!=")))
        alerts = 'count by (alertname) (ALERTS{alertname=~"OttlaNodeDown|OttlaUnderReplicated"})'
        until("the alerts notice a killed node", lambda: len(query(prometheus, alerts)) == 2)
        print("the alerts notice a killed node")


if __name__ == "__main__":
    main()

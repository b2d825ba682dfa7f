"""Reads a table of JSON readings through the catalog of `ottla lake`, while its writer commits and merges.

usage: conformance/python/.venv/bin/python conformance/lake/catalog.py BINARY [--spark JAR] [--old BINARY]

DuckDB, pyiceberg and Polars must find the sensors' averages that librdkafka finds. --spark adds Spark, with Iceberg's runtime in JAR.
With --old, that release writes the first rows.
"""

import argparse
import collections
import contextlib
import json
import math
import os
import random
import ssl
import sys
import threading
import urllib.error
import urllib.request
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "harness" / "python"))

import polars
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from harness.commands import SMALL, ottla
from harness.lake import LakeProcess, open_duckdb
from harness.seaweed import folder_and_store
from pyiceberg.catalog.rest import RestCatalog

from harness import LIMIT_SECONDS, Node, free_addresses, until

TOKEN = "the-token-of-a-test"
# The name of a topic may have a dot, which SQL also puts between a namespace and a table.
TOPIC = "fleet.readings"
PARTITIONS = 2
COLUMNS = "kafka_partition, kafka_offset, device, celsius"


class Sensors:
    def __init__(self, address):
        self.address, self.dice = address, random.Random(1)
        self.producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "log_level": 2})

    def report(self):
        for _ in range(30):
            device = f"truck-{self.dice.randrange(5)}"
            # As text, 9.9 is above 11.8. JavaScript writes a whole number without a point.
            celsius = self.dice.choice([9.9, 11.8, 4, self.dice.randrange(-300, 300) / 10, None, "broken"])
            self.producer.produce(TOPIC, json.dumps({"device": device, "celsius": celsius, "door": {"open": True}}), device)
        assert self.producer.flush(LIMIT_SECONDS) == 0

    @contextlib.contextmanager
    def reporting(self):
        has_ended = threading.Event()

        def repeat():
            while not has_ended.wait(0.1):
                self.report()

        thread = threading.Thread(target=repeat)
        thread.start()
        try:
            yield
        finally:
            has_ended.set()
            thread.join()

    def rows(self):
        options = {"bootstrap.servers": self.address, "group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10}
        with contextlib.closing(Consumer(options)) as consumer:
            for partition in range(PARTITIONS):
                consumer.assign([TopicPartition(TOPIC, partition, 0)])
                while not (record := consumer.poll(LIMIT_SECONDS)).error():
                    reading = json.loads(record.value())
                    yield partition, record.offset(), reading["device"], None if reading["celsius"] == "broken" else reading["celsius"]
                assert record.error().code() == KafkaError._PARTITION_EOF, record.error()


def open_catalog(uri, **more):
    return RestCatalog("lake", uri=uri, token=TOKEN, **more)


def open_spark(uri, jar, folder):
    from pyspark.sql import SparkSession

    os.environ["SPARK_LOCAL_IP"] = "127.0.0.1"
    settings = {"spark.jars": jar, "spark.ui.enabled": "false", "spark.driver.host": "127.0.0.1", "spark.sql.shuffle.partitions": 1}
    settings |= {"spark.sql.warehouse.dir": str(folder / "warehouse"), "spark.sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog"}
    settings |= {f"spark.sql.catalog.lake.{key}": value for key, value in {"type": "rest", "uri": uri, "token": TOKEN, "cache-enabled": "false"}.items()}
    return SparkSession.builder.master("local[1]").config(map=settings).getOrCreate()


def open_engines(uri, spark):
    """Each engine is a function that reads the table's current rows."""
    database, catalog, names = open_duckdb(), open_catalog(uri), COLUMNS.split(", ")
    database.execute(f"ATTACH '' AS lake (TYPE iceberg, URI '{uri}', TOKEN '{TOKEN}')")
    assert database.execute("SELECT schema, name FROM (SHOW ALL TABLES)").fetchall() == catalog.list_tables("kafka") == [("kafka", TOPIC)]
    engines = {
        "DuckDB": lambda: database.execute(f'SELECT {COLUMNS} FROM lake.kafka."{TOPIC}"').fetchall(),
        "pyiceberg": lambda: [tuple(row[name] for name in names) for row in catalog.load_table(("kafka", TOPIC)).scan().to_arrow().to_pylist()],
        "Polars": lambda: polars.scan_iceberg(catalog.load_table(("kafka", TOPIC))).select(names).collect().rows(),
    }
    return engines | ({"Spark": lambda: list(map(tuple, spark.sql(f"SELECT {COLUMNS} FROM lake.kafka.`{TOPIC}`").collect()))} if spark else {})


def averages(rows):
    values = collections.defaultdict(list)
    for _, _, device, celsius in rows:
        if celsius is not None:
            values[device].append(celsius)
    return {device: math.fsum(own) / len(own) for device, own in values.items()}


def read_while_writing(sensors, engines, catalog):
    """Each answer has each partition without a gap, and no fewer rows than the one before. This goes on until the writer has merged twice."""
    counts = collections.defaultdict(list)

    def has_merged():
        for name, read in engines.items():
            rows = sorted(read())
            for partition in range(PARTITIONS):
                offsets = [row[1] for row in rows if row[0] == partition]
                assert offsets == list(range(len(offsets))), f"{name} finds a gap or a repeat"
            counts[name].append(len(rows))
        operations = [snapshot.summary.operation.value for snapshot in catalog.load_table(("kafka", TOPIC)).snapshots()]
        return operations.count("replace") >= 2 and all(len(set(own)) >= 3 for own in counts.values())

    with sensors.reporting():
        until("each engine sees the table grow, and the writer merges", has_merged)
    assert all(own == sorted(own) for own in counts.values()), counts


def status(url, method="GET", token=TOKEN, context=None):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
    try:
        with opener.open(urllib.request.Request(url, method=method, headers={"Authorization": f"Bearer {token}"}), timeout=LIMIT_SECONDS) as answer:
            assert os.environ["AWS_SECRET_ACCESS_KEY"].encode() not in answer.read()
            return answer.status
    except urllib.error.HTTPError as error:
        assert method == "HEAD" or json.load(error)["error"]["code"] == error.code
        return error.code


def check_refusals(uri, lake):
    tables = f"{uri}/v1/namespaces/kafka/tables"
    (lake.parent / "outside").symlink_to(lake / TOPIC)
    (lake / "notes").mkdir()
    for name in ("README", "notes/metadata"):
        (lake / name).touch()
    assert open_catalog(uri).list_tables("kafka") == [("kafka", TOPIC)]
    assert [status(f"{tables}/{TOPIC}", method) for method in ("GET", "HEAD", "POST", "DELETE")] == [200, 204, 406, 406]
    assert [status(f"{tables}/{name}") for name in ("absent", "README", "..%2Foutside", "%2E%2E")] == [404] * 4
    assert [status(url, token="wrong") for url in (f"{uri}/v1/config", tables, f"{tables}/{TOPIC}")] == [401] * 3
    assert "--catalog-token-file" in ottla(f"lake --to {lake} --catalog 0.0.0.0:1", code=2)


def check_spark(spark):
    table = f"lake.kafka.`{TOPIC}`"
    for name in ("snapshots", "manifests", "files", "partitions"):
        assert spark.sql(f"SELECT * FROM {table}.{name}").collect(), name
    with contextlib.suppress(Exception):
        spark.sql(f"DELETE FROM {table}")
    assert spark.table(table).count() > 0, "Spark has deleted the rows"


def check_bucket(folder, node, count):
    """A catalog without a writer, over TLS."""
    ottla(f"lake {TOPIC} --to s3://bucket/lake --exit -b {node.address}")
    address, ca = free_addresses(1)[0], str(folder / "tls/ca.pem")
    words = f"--to s3://bucket/lake --catalog {address} --catalog-token-file {folder}/token --catalog-tls {folder}/tls/server.pem"
    with LakeProcess(folder / "catalog", words).launch() as server:
        context = ssl.create_default_context(cafile=ca)
        until("the catalog answers", lambda: status(f"https://{address}/v1/namespaces/kafka/tables/{TOPIC}", context=context) == 200)
        names = {"s3.endpoint": "AWS_ENDPOINT_URL", "s3.access-key-id": "AWS_ACCESS_KEY_ID", "s3.secret-access-key": "AWS_SECRET_ACCESS_KEY"}
        keys = {key: os.environ[name] for key, name in names.items()} | {"s3.region": "us-east-1", "s3.resolve-region": "false"}
        catalog = open_catalog(f"https://{address}", ssl={"cabundle": ca}, **keys)
        assert catalog.list_tables("kafka") == [("kafka", TOPIC)]
        assert len(catalog.load_table(("kafka", TOPIC)).scan().to_arrow()) == count
        server.stop()
        assert server.process.returncode == 0


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--spark")
    parser.add_argument("--old")
    flags = parser.parse_args()
    os.environ["OTTLA"] = flags.binary
    # These would replace the CA that the catalog's client is given.
    for name in ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
        os.environ.pop(name, None)
    with folder_and_store() as (folder, _), contextlib.ExitStack() as ending:
        os.environ.update(AWS_EC2_METADATA_DISABLED="true", POLARS_ICEBERG_PLANNER="pyiceberg")
        node = ending.enter_context(Node(folder / "node", SMALL).start())
        ottla(f"topic create {TOPIC} -p {PARTITIONS} -b {node.address}")
        sensors, lake, address = Sensors(node.address), folder / "lake", free_addresses(1)[0]
        sensors.report()
        proposed = ottla(f"lake {TOPIC} --propose-columns -b {node.address}")
        assert proposed == "celsius:json,device:string,door.open:boolean\n", proposed
        untyped = set()
        if flags.old:
            os.environ["OTTLA"] = flags.old
            ottla(f"lake {TOPIC} --to {lake} --exit -b {node.address}")
            os.environ["OTTLA"] = flags.binary
            untyped = set(sensors.rows())
        ottla(f"lake {TOPIC} --to {lake} --columns device:string,celsius:double --exit -b {node.address}")
        (folder / "token").write_text(f"{TOKEN}\n")
        # The table has kept its columns.
        words = f"fleet.* --to {lake} --every 1s --catalog {address} --catalog-token-file {folder}/token -b {node.address}"
        writer, uri = ending.enter_context(LakeProcess(folder / "writer", words).launch()), f"http://{address}"
        until("the catalog answers", lambda: status(f"{uri}/v1/config") == 200)
        spark = flags.spark and ending.enter_context(open_spark(uri, flags.spark, folder))
        engines = open_engines(uri, spark)
        read_while_writing(sensors, engines, open_catalog(uri))

        rows = [(*row[:2], None, None) if row in untyped else row for row in sensors.rows()]
        until("the table has all rows", lambda: len(engines["DuckDB"]()) == len(rows))
        for name, read in engines.items():
            assert sorted(read()) == rows, name
        query = f"SELECT device, avg(celsius) FROM iceberg_scan('{lake}/{TOPIC}') WHERE device IS NOT NULL GROUP BY device"
        found, expected = dict(open_duckdb().execute(query).fetchall()), averages(rows)
        assert found.keys() == expected.keys() and all(math.isclose(found[device], expected[device]) for device in found), (found, expected)
        texts = open_duckdb().execute(f"SELECT count(kafka_value ->> 'device') FROM iceberg_scan('{lake}/{TOPIC}')").fetchone()
        assert texts == (len(rows),), "a query of the JSON text still finds each row"
        check_refusals(uri, lake)
        if spark:
            check_spark(spark)
        check_bucket(folder, node, len(rows))
        ottla(f"topic delete {TOPIC} -b {node.address}")
        assert writer.line("has stopped")
        ottla(f"produce fleet.later -b {node.address}", "a\n")
        until("a new topic gets its table", lambda: status(f"{uri}/v1/namespaces/kafka/tables/fleet.later") == 200)
        assert len(engines["DuckDB"]()) == len(rows)
        writer.stop()
        assert writer.process.returncode == 1
    print(f"catalog: {', '.join(engines)} find the {len(rows)} readings and their averages, while the writer commits and merges")


if __name__ == "__main__":
    main()

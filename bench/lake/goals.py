"""Measures `ottla lake`: its speed beside a Python script, the bytes of a query for one hour, its memory, and typed JSON beside Avro.

usage: conformance/python/.venv/bin/python bench/lake/goals.py BINARY [speed] [query] [typed_json] [topics] [large]

It needs GNU time. `large` needs 20 GB of disk.
"""

import datetime
import io
import json
import os
import random
import shutil
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1] / "harness" / "python"))

import fastavro
from confluent_kafka import Producer
from harness.bucket import CountingBucket
from harness.commands import SMALL, ottla
from harness.lake import open_duckdb, open_pyiceberg, register

from harness import LIMIT_SECONDS, Node, free_addresses, ottla_binary

TYPES: dict[str, object] = {"id": "string", "customer": "long", "city": "string", "sku": "string", "quantity": "int", "amount": "double", "paid": "boolean"}
TYPES |= {"at": {"type": "long", "logicalType": "timestamp-millis"}, "coupon": ["null", "string"], "note": "string"}
SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": name, "type": of} for name, of in TYPES.items()]}
MONTH_MS = range(1_700_000_000_000, 1_700_000_000_000 + 30 * 86_400_000)
RECORDS = 1_000_000
DISTINCT_ORDERS = 100_003
COLUMNS = "id:string,customer:long,city:string,sku:string,quantity:long,amount:double,paid:boolean,at:timestamp_ms,coupon:string,note:string"


class Load:
    def __init__(self, node: Node) -> None:
        self.node = node
        self.lake = node.folder / "lake"
        prefix = register(node, "orders-value", json.dumps(SCHEMA))
        parsed = fastavro.parse_schema(SCHEMA)
        dice = random.Random(1)
        words = [dice.randbytes(3).hex() for _ in range(2000)]
        self.orders = []
        self.json_orders = []
        for number in range(DISTINCT_ORDERS):
            values = [dice.randbytes(16).hex(), dice.randrange(10**6), dice.choice(words[:50]), dice.choice(words), dice.randrange(9), dice.randrange(10**5) / 100]
            values += [number % 3 > 0, MONTH_MS[number], dice.choice([None, "WINTER"]), " ".join(dice.choices(words, k=18))]
            out = io.BytesIO()
            fastavro.schemaless_writer(out, parsed, dict(zip(TYPES, values, strict=True)))
            self.orders.append(prefix + out.getvalue())
            # JSON repeats the names, so its note is shorter.
            order = dict(zip(TYPES, values, strict=True)) | {"note": str(values[-1])[:27]}
            self.json_orders.append(json.dumps(order, separators=(",", ":")).encode())

    def fill(self, topic: str, count: int, is_json: bool = False) -> None:
        """The timestamps cover a month."""
        ottla(f"topic create {topic} -p 6 -c retention.ms=-1 -b {self.node.address}")
        producer = Producer({"bootstrap.servers": self.node.address})
        step_ms, orders = len(MONTH_MS) // count, self.json_orders if is_json else self.orders
        for number in range(count):
            producer.produce(topic, orders[number % DISTINCT_ORDERS], b"%d" % number, timestamp=MONTH_MS.start + number * step_ms)
            if number % 50_000 == 0 or number == count - 1:
                assert producer.flush(LIMIT_SECONDS) == 0

    def copy(self, topics: str, count: int, *flags: str) -> tuple[float, float]:
        """Returns the CPU seconds, and the peak of the memory in MiB."""
        line = ["time", "-f", "%U %S %M", ottla_binary(), "lake", topics, "--to", str(self.lake), "--exit", "-b", self.node.address, *flags]
        user, system, kilobytes = map(float, subprocess.run(line, capture_output=True, check=True).stderr.split()[-3:])
        assert sum(open_pyiceberg(str(table)).scan().count() for table in self.lake.glob("[!.]*")) == count
        shutil.rmtree(self.lake)
        return user + system, kilobytes / 1024


def speed(load: Load) -> str:
    load.fill("orders", RECORDS)
    script = [sys.executable, str(HERE / "script.py"), load.node.address, "orders", str(RECORDS), json.dumps(SCHEMA), str(load.node.folder / "script")]
    runs = [(load.copy("orders", RECORDS)[0], float(subprocess.check_output(script))) for _ in range(3)]
    ours, theirs = (RECORDS / statistics.median(seconds) for seconds in zip(*runs, strict=True))
    return f"{ours:,.0f} records of {statistics.mean(map(len, load.orders)):.0f} bytes per CPU-second; the script {theirs:,.0f}; {ours / theirs:.1f} times"


def query(load: Load) -> str:
    bucket = CountingBucket()
    os.environ.update(bucket.keys)
    load.fill("month", RECORDS)
    ottla(f"lake month --to s3://bucket --exit -b {load.node.address}")
    total = sum(map(len, bucket.objects("month/data/").values()))
    shares = []
    for day in range(30):
        before = bucket.moved_bytes
        start = datetime.datetime.fromtimestamp(MONTH_MS.start / 1000 + day * 86_400, datetime.UTC)
        hour = f"kafka_timestamp BETWEEN '{start}' AND '{start + datetime.timedelta(hours=1)}'"
        assert abs(len(open_duckdb().execute(f"SELECT * FROM iceberg_scan('s3://bucket/month') WHERE {hour}").to_arrow_table()) - RECORDS / 720) < 2
        shares.append((bucket.moved_bytes - before) / total)
    return f"DuckDB reads {statistics.median(shares):.1%} of the bytes for all columns of an hour, and at most {max(shares):.1%}"


def typed_json(load: Load) -> str:
    bucket = CountingBucket()
    os.environ.update(bucket.keys)
    load.fill("avro", RECORDS)
    load.fill("json", RECORDS, is_json=True)
    runs = [load.copy("json", RECORDS, "--columns", COLUMNS) for _ in range(3)]
    rate, mebibytes = RECORDS / statistics.median(seconds for seconds, _ in runs), max(peak for _, peak in runs)

    def read_bytes(topic: str, place: str, flags: str, field: str) -> int:
        ottla(f"lake {topic} --to s3://bucket/{place} --exit -b {load.node.address} {flags}")
        before = bucket.moved_bytes
        assert 490 < open_duckdb().execute(f"SELECT avg({field}) FROM iceberg_scan('s3://bucket/{place}/{topic}')").fetchall()[0][0] < 510
        return bucket.moved_bytes - before

    avro = read_bytes("avro", "typed", "", "amount")
    typed = read_bytes("json", "typed", f"--columns {COLUMNS}", "amount")
    text = read_bytes("json", "text", "", "(kafka_value ->> 'amount')::double")
    return (
        f"{rate:,.0f} records of {statistics.mean(map(len, load.json_orders)):.0f} bytes per CPU-second, in {mebibytes:.0f} MiB; "
        f"an average reads {typed / avro:.2f} times Avro's {avro:,} bytes, and {text / avro:.1f} times without columns"
    )


def topics(load: Load) -> str:
    for number in range(200):
        load.fill(f"many-{number}", 25_000)
    return "{:.1f} CPU-seconds and {:.0f} MiB for 200 topics of 5 MB".format(*load.copy("many-.*", 200 * 25_000))


def large(load: Load) -> str:
    load.fill("large", 50 * RECORDS)
    return "{:.1f} CPU-seconds and {:.0f} MiB for 10 GB".format(*load.copy("large", 50 * RECORDS))


def main() -> None:
    os.environ["OTTLA"] = sys.argv[1]
    parts = {part.__name__: part for part in (speed, query, typed_json, topics, large)}
    with tempfile.TemporaryDirectory() as folder, Node(folder, SMALL | {"ottla.http.listen": free_addresses(1)[0]}).start() as node:
        load = Load(node)
        for name in sys.argv[2:] or parts:
            print(f"{name}: {parts[name](load)}", flush=True)


if __name__ == "__main__":
    main()

"""The routes for keys of the binary $OTTLA on three nodes, with librdkafka as the writer. Prints one line per check.

usage: checks.py [NAME...]; READS=10000 lengthens the first check.
"""

from __future__ import annotations

import base64
import itertools
import json
import os
import pathlib
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

from confluent_kafka import Producer

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
from harness.commands import SMALL, attempt, cluster, offsets, ottla, records
from web import Stream, Web

from harness import LIMIT_SECONDS, Node, until


class Scene:
    def __init__(self, nodes: list[Node], address: str, topic: str) -> None:
        self.nodes, self.address, self.topic = nodes, address, topic
        self.webs = [Web(node) for node in nodes]
        self.web = self.webs[0]
        self.options = {"bootstrap.servers": address, "linger.ms": 0, "log_level": 0, "topic.metadata.refresh.interval.ms": 1000}
        self.producer = Producer(self.options | {"enable.idempotence": True})

    def run(self, words: str, text: str = "") -> str:
        return ottla(f"{words} -b {self.address}", text)

    def create(self, flags: str = "-p 3 -c cleanup.policy=compact", topic: str = "") -> None:
        self.run(f"topic create {topic or self.topic} {flags}")
        for web in self.webs:
            until("each node knows the topic", lambda web=web: web.get(f"/topics/{topic or self.topic}/keys?limit=0")[0] != 404)

    def write(self, values: dict[str | bytes, object], topic: str = "", **place: int) -> None:
        failures = []
        for key, value in values.items():
            text = None if value is None else json.dumps(value)
            self.producer.produce(topic or self.topic, text, key, on_delivery=lambda error, _: failures.append(error), **place)
        assert self.producer.flush(LIMIT_SECONDS) == 0 and not any(failures), failures

    def stream(self, query: str = "") -> Stream:
        return Stream(self.nodes[0], f"/topics/{self.topic}/events?from=state&{query}")

    def begin(self, name: str, key: str, value: int) -> Producer:
        producer = Producer(self.options | {"transactional.id": f"{self.topic}-{name}", "transaction.timeout.ms": 600_000})
        producer.init_transactions(LIMIT_SECONDS)
        producer.begin_transaction()
        producer.produce(self.topic, str(value), key)
        assert producer.flush(LIMIT_SECONDS) == 0
        return producer

    def answer(self, key: str, web: Web | None = None) -> object:
        """The first answer that is not 503. A busy machine may need more than one wait of a request."""
        answers: list[object] = []
        until("the node can tell", lambda: answers.append((web or self.web).value(self.topic, key)) or answers[-1] != 503)
        return answers[-1]


def a_read_at_any_node_sees_the_write_before_it(scene: Scene) -> None:
    scene.create()
    for number in range(int(os.environ.get("READS", "300"))):
        key = f"k{number % 7}"
        scene.write({key: None if number % 5 == 0 else f"v{number}"})
        assert scene.answer(key, scene.webs[number % 3]) == (404 if number % 5 == 0 else f"v{number}")


def markers_and_open_transactions_hide_nothing(scene: Scene) -> None:
    scene.create("-p 1 -c cleanup.policy=compact")
    scene.begin("commits", "a", 1).commit_transaction(LIMIT_SECONDS)
    assert scene.answer("a") == 1
    scene.begin("aborts", "a", 2).abort_transaction(LIMIT_SECONDS)
    assert [scene.answer("a", web) for web in scene.webs[:2]] == [1, 1]
    slow = scene.begin("slow", "b", 3)
    scene.begin("quick", "a", 4).commit_transaction(LIMIT_SECONDS)
    status, refusal = scene.web.get(f"/topics/{scene.topic}/keys/a")
    assert status == 503 and "a transaction is open at offset 4" in refusal["message"], refusal
    assert scene.answer("a?stale=true", scene.webs[2]) == 1
    with scene.stream().until("waiting") as stream:
        assert stream.table == {"a": 1} and "ready" not in stream.names
        slow.abort_transaction(LIMIT_SECONDS)
        assert stream.until("ready").table == {"a": 4}
    assert (scene.answer("a"), scene.answer("b")) == (4, 404)


def a_compacted_log_loads(scene: Scene) -> None:
    scene.create("-p 1 -c cleanup.policy=compact -c max.compaction.lag.ms=500 -c delete.retention.ms=100")
    scene.write({"kept": 1, "deleted": 2})
    scene.write({"deleted": None})
    until("the deleted value is gone", lambda: scene.run(f"consume {scene.topic} --count").strip() != "3")
    assert (scene.answer("kept"), scene.answer("deleted")) == (1, 404)


def records_do_not_outlive_retention(scene: Scene) -> None:
    scene.create("-p 1 -c cleanup.policy=compact,delete")
    scene.write({"old": 1})
    assert scene.answer("old") == 1
    with scene.stream().until("ready") as stream:
        scene.run(f"config set retention.ms=100 --topic {scene.topic} --allow-data-loss")
        until("the record is deleted", lambda: offsets(scene.address, scene.topic, "earliest") == [1])
        assert scene.answer("old") == 404
        assert stream.until({}).names == ["reset", "message", "ready", "gone"]


def a_list_has_each_key_once_while_all_change(scene: Scene) -> None:
    scene.create()
    keys = [f"key-{number:03}" for number in range(300)]
    scene.write(dict.fromkeys(keys, 0))
    assert scene.answer(keys[0]) == 0
    is_over = threading.Event()

    def change() -> None:
        while not is_over.wait(0.02):
            scene.write(dict.fromkeys(keys, 1))

    with ThreadPoolExecutor(1) as threads:
        changing = threads.submit(change)
        try:
            assert [record["key"] for record in scene.web.records(scene.topic, "limit=7")] == keys
            assert list(scene.web.table(scene.topic, "limit=3&prefix=key-1&after=key-189")) == keys[190:200]
        finally:
            is_over.set()
        changing.result()


def the_fold_of_a_stream_equals_the_list(scene: Scene) -> None:
    scene.create()
    scene.write({f"k{number}": {"n": number} for number in range(100)})
    assert scene.answer("k1") == {"n": 1}
    queries = ["", "where=value.n%3E50", "prefix=k1"]
    streams = [scene.stream(query).until("ready") for query in queries]
    assert [stream.table for stream in streams] == [scene.web.table(scene.topic, query) for query in queries]
    # No stream is read meanwhile, and the sockets fill.
    for turn in range(1, 6):
        scene.write({f"k{number}": {"n": (number * turn * 7) % 100, "pad": "x" * 15_000} for number in range(100)})
    scene.write({f"k{number}": None if number % 3 else {"n": number * 11 % 100} for number in range(100)})
    for stream, query in zip(streams, queries, strict=True):
        with stream:
            assert len(stream.until(scene.web.table(scene.topic, query)).table) > 2
    with scene.stream("key=k3&key=k4").until("ready") as stream:
        assert stream.table == {"k3": {"n": 33}}


def every_listed_key_has_its_url(scene: Scene) -> None:
    scene.create()
    keys = [b"", b".", b"..", b"a/b", b"a b+c%20?#", "Köln".encode(), b"\0\0\0\0\1\2", b"\xff\xfe", b'"json"', b"x" * 3000]
    scene.write({key: number for number, key in enumerate(keys)})
    now_ms = int(time.time() * 1000)
    for partition in (0, 1):
        scene.write({"twice": f"in {partition}"}, partition=partition, timestamp=now_ms)
    assert scene.answer("twice") == 409 and scene.answer("twice?partition=1") == "in 1"
    records = scene.web.records(scene.topic, "limit=1&format=binary")
    assert [base64.b64decode(record["key"]) for record in records] == sorted([*keys, b"twice", b"twice"])
    for record in records:
        status, found = scene.web.get(record["url"])
        assert status == 200 and (found["partition"], found["offset"]) == (record["partition"], record["offset"]), record
        assert scene.web.get(record["url"], {"if-none-match": scene.web.tag}) == (304, None)
    assert scene.answer("json") == keys.index(b'"json"')


def the_newest_record_wins_across_partitions(scene: Scene) -> None:
    scene.create("-p 2 -c cleanup.policy=compact")
    now_ms = int(time.time() * 1000)
    # The load reads the old values last, and has by then forgotten many of their tombstones.
    keys = [f"k{number}" for number in range(6000)]
    for _ in range(8):
        scene.write({"pad": "x" * 200_000}, partition=0)
    scene.write({"pad": 0} | dict.fromkeys([*keys, "kept"], "old"), partition=0, timestamp=now_ms - 1)
    scene.write(dict.fromkeys(keys) | {"kept": "new"}, partition=1, timestamp=now_ms)
    assert [scene.answer(key) for key in ("k0", "kept", "k0?partition=0")] == [404, "new", "old"]
    with scene.stream().until("ready") as stream:
        assert stream.table == scene.web.table(scene.topic) == {"kept": "new", "pad": 0}
    assert sorted(scene.run(f"consume {scene.topic} --last-by-key").split()) == ['"new"', "0"]


def a_key_is_found_by_the_text_that_is_shown(scene: Scene) -> None:
    scene.create()
    registry = f"--registry http://{scene.nodes[0].settings['ottla.http.listen']}"
    for part, schema in ("key", '{"type":"record","name":"Key","fields":[{"name":"id","type":"int"}]}'), ("value", '"int"'):
        (file := scene.nodes[0].folder / f"{part}.avsc").write_text(schema)
        scene.run(f"schema add {scene.topic}-{part} {file} {registry}")
    scene.run(f"produce {scene.topic} --key-schema --schema -K = {registry}", '{"id":1}=1\n{"id":10000}=2\n{"id":2}=3\n')
    # This long would be a valid record of the values' schema.
    number = scene.web.get(f"/subjects/{scene.topic}-value/versions/1")[1]["id"] << 24 | 0x818101
    scene.write({number.to_bytes(8, "big"): 4})
    assert scene.answer(str(number)) == 4
    shown = {record["key_text"]: record["value"] for record in scene.web.records(scene.topic)}
    assert shown == {'{"id":1}': 1, '{"id":10000}': 2, '{"id":2}': 3, str(number): 4}
    for text, value in shown.items():
        assert scene.answer(quote(text)) == value
        with scene.stream(f"format=binary&key={quote(text)}").until("reset") as stream:
            assert (stream.next()[1]["key_text"], stream.next()[0]) == (text, "ready")
    assert [record["value"] for record in scene.web.records(scene.topic, "limit=1&prefix=" + quote('{"id":1'))] == [2, 1]
    url = f"/topics/{scene.topic}/keys/" + quote('{"id":3}')
    assert [scene.web.ask("PUT", url, text)[0] for text in ("5", '"five"')] == [204, 422]
    assert [scene.web.get(url)[1][field] for field in ("key_format", "value_format", "value")] == ["avro", "avro", 5]
    assert [scene.web.ask("DELETE", url.replace("%3A", "%3A%20"))[0], scene.web.get(url)[0]] == [204, 404]


def a_write_uses_the_bytes_and_partitions_of_its_key(scene: Scene) -> None:
    def write(method: str, key: str, text: str = "") -> None:
        until("the write succeeds", lambda: scene.web.ask(method, f"/topics/{scene.topic}/keys/{key}", text)[0] == 204)

    def places() -> set[tuple[str, int]]:
        return {(record["key"], record["partition"]) for record in records(scene.address, scene.topic)}

    scene.create()
    now_ms = int(time.time() * 1000)
    for partition, key in enumerate(["tea", '"tea"', "tea"]):
        scene.write({key: partition}, partition=partition, timestamp=now_ms + 60_000 + partition)
    before = places()
    write("PUT", "tea", "7")
    assert [scene.answer(f"tea{query}") for query in ("", "?partition=0", "?partition=1")] == [7, 0, 7]
    write("DELETE", "tea")
    write("DELETE", "absent")
    assert [scene.answer(f"tea?partition={partition}") for partition in range(3)] == [404] * 3 and places() == before
    write("PUT", "tea", "8")
    assert scene.answer("tea") == 8 and places() == before
    for key in "abcdef":
        write("PUT", key, "1")
    before = places()
    scene.producer = Producer(scene.options | {"partitioner": "murmur2_random"})
    scene.write(dict.fromkeys("abcdef", 2))
    assert places() == before
    refusals = [("", {}), ("{", {"content-type": "application/json"}), ("1", {"if-match": "*"})]
    assert [scene.web.ask("PUT", f"/topics/{scene.topic}/keys/a", *refusal)[0] for refusal in refusals] == [422, 400, 400]
    assert scene.web.ask("DELETE", f"/topics/{scene.topic}/keys/a?partition=0")[0] == 400
    assert scene.answer("a") == 2


def an_int_is_a_number_even_if_its_bytes_are_letters(scene: Scene) -> None:
    scene.create("-p 1 -c cleanup.policy=compact")
    scene.write({b"1234": "letters"})
    assert scene.answer("1234") == "letters"
    scene.write({(1234).to_bytes(4, "big"): "small"})
    assert [scene.answer(key) for key in ("1234", "825373492")] == ["small", "letters"]


def a_filter_sends_nothing_about_other_keys(scene: Scene) -> None:
    scene.create("-p 1 -c cleanup.policy=compact")
    scene.write({"own": 7, "other": 1, "deleted": 1})
    assert scene.answer("own") == 7
    with scene.stream("where=value%3E5").until("ready") as stream:
        scene.write({"other": 2, "deleted": None, "own": 3})
        assert stream.until({}).names == ["reset", "message", "ready", "gone"]


def one_stream_has_several_topics_and_resumes(scene: Scene) -> None:
    logs = [f"{scene.topic}-{name}" for name in "ab"]
    scene.create()
    for topic in logs:
        scene.create("-p 2", topic)
        scene.write({f"{topic}{number}": number for number in range(5)}, topic)
    assert scene.web.value(logs[0], "any") == 422
    seen, last_id = [], ""
    for turn in range(10):
        with Stream(scene.nodes[turn % 3], f"/events?topics={','.join(logs)}&from=earliest", last_id) as stream:
            seen.append(stream.next()[1]["key"])
            last_id = stream.last_id
    assert sorted(seen) == [f"{topic}{number}" for topic in logs for number in range(5)]
    scene.write({"state": 1})
    assert scene.answer("state") == 1
    with Stream(scene.nodes[0], f"/events?topics={scene.topic},{logs[0]}&from=state").until("ready") as stream:
        scene.write({"news": 2}, logs[0])
        stream.until({"state": 1, "news": 2})
        scene.run(f"config set cleanup.policy=compact --topic {logs[0]} --allow-data-loss")
        assert "uncompacted" in stream.until("failure").names


def a_topic_that_is_created_again_starts_empty(scene: Scene) -> None:
    scene.create("-p 1 -c cleanup.policy=compact")
    # A producer that goes on running would create the topic again.
    scene.run(f"produce {scene.topic} -K :", "old:1\n")
    assert scene.answer("old") == 1
    with scene.stream().until("ready") as stream:
        scene.run(f"topic delete {scene.topic}")
        stream.until("failure")
    scene.create("-p 1 -c cleanup.policy=compact")
    assert scene.answer("old") == 404
    scene.run(f"topic alter {scene.topic} -p 2 --allow-data-loss")
    scene.run(f"produce {scene.topic} -p 1 -K :", "new:2\n")
    until("the node knows the partition", lambda: scene.web.get(f"/topics/{scene.topic}/keys?partition=1")[0] == 200)
    assert scene.answer("new") == 2


def a_topic_that_does_not_fit_is_refused(scene: Scene) -> None:
    scene.create()
    scene.write({f"k{number}": "x" * 100_000 for number in range(200)})
    scene.create(topic="small")
    with Stream(scene.nodes[0], "/topics/small/events?from=state").until("ready") as stream, ThreadPoolExecutor(1) as threads:
        refusal = threads.submit(scene.answer, "k1", Web(scene.nodes[0]))
        for number in itertools.takewhile(lambda number: number < 3 or not refusal.done(), itertools.count()):
            scene.write({str(number): "x" * 1000}, "small")
            assert stream.next()[1]["key"] == str(number), "the view that works has ended, or its key is a number"
        assert refusal.result() == 507
    assert "ottla.http.keys.bytes" in scene.web.get(f"/topics/{scene.topic}/keys")[1]["message"]


def an_unused_view_gives_way_at_once(scene: Scene) -> None:
    topics = [f"{scene.topic}-{name}" for name in "ab"]
    for topic in topics:
        scene.create(topic=topic)
        scene.write({f"k{number}": "x" * 100_000 for number in range(90)} | {"name": topic}, topic)
    for topic in topics * 2:
        scene.topic = topic
        assert scene.answer("name") == scene.topic


def a_default_quota_does_not_hold_a_view_back(scene: Scene) -> None:
    scene.create()
    scene.write({f"k{number}": "x" * 50_000 for number in range(60)} | {"tiny": 1})
    scene.run("quota set --each-client consumer_byte_rate=1000")
    assert scene.answer("tiny") == 1
    scene.run("quota delete --each-client")


def a_stream_that_a_quota_holds_back_tells_the_age_of_its_state(scene: Scene) -> None:
    def next_time() -> int:
        while not (line := stream.response.readline().decode()).startswith(": "):
            assert line, "the stream has ended"
        return int(line[2:])

    scene.create()
    scene.run("quota set --each-client consumer_byte_rate=10000")
    with scene.stream().until("ready") as stream:
        scene.write({"large": "x" * 200_000})
        stream.until("message")
        held_at = next_time()
        assert next_time() == held_at
        until("the state is recent again", lambda: next_time() > held_at)
    scene.run("quota delete --each-client")


def a_restarted_node_gives_no_old_value(scene: Scene) -> None:
    scene.create()
    for value in range(20):
        scene.write({f"k{number}": f"v{value}" for number in range(500)})
    scene.nodes[0].kill()
    scene.nodes[0].launch()
    assert scene.answer("k499") == "v19"


def a_missing_leader_is_no_missing_key_and_a_truncation_resets(scene: Scene) -> None:
    def assign(replicas: list[int]) -> None:
        plan = {"version": 1, "partitions": [{"topic": scene.topic, "partition": 0, "replicas": replicas}]}
        (file := scene.nodes[0].folder / "plan.json").write_text(json.dumps(plan))
        ottla(f"kafka-reassign-partitions --bootstrap-server {scene.address} --reassignment-json-file {file} --execute")

    def is_in_sync(replicas: list[int]) -> bool:
        partition = scene.producer.list_topics(scene.topic, LIMIT_SECONDS).topics[scene.topic].partitions[0]
        return sorted(partition.isrs) == replicas

    scene.create("-p 1 -c cleanup.policy=compact -c min.insync.replicas=1")
    assign([2, 3])
    until("two replicas are in sync", lambda: is_in_sync([2, 3]))
    scene.write({"kept": 1})
    scene.nodes[2].kill()
    until("one replica is in sync", lambda: is_in_sync([2]))
    scene.write({"lost": 2})
    assert scene.answer("lost") == 2
    with scene.stream().until("ready") as stream:
        scene.nodes[1].kill()
        assert scene.web.value(scene.topic, "lost") == scene.web.value(scene.topic, "absent") == 503
        scene.nodes[2].launch()
        election = f"kafka-leader-election --bootstrap-server {scene.address.split(',')[0]} --election-type unclean --topic {scene.topic} --partition 0"
        until("the other replica leads", lambda: attempt(election) and is_in_sync([3]))
        scene.run(f"produce {scene.topic} -K :", "new:3\nnewer:4\n")
        assert [scene.answer(key) for key in ("kept", "lost", "new")] == [1, 404, 3]
        # A busy machine may take so long for the election that the stream ends.
        while stream.table != {"kept": 1, "new": 3, "newer": 4} and stream.next()[0] != "failure":
            pass
        assert stream.names.count("reset") == 2 or stream.names[-1] == "failure"


TOGETHER: list[Callable[[Scene], None]] = [
    a_read_at_any_node_sees_the_write_before_it,
    markers_and_open_transactions_hide_nothing,
    a_compacted_log_loads,
    records_do_not_outlive_retention,
    a_list_has_each_key_once_while_all_change,
    the_fold_of_a_stream_equals_the_list,
    every_listed_key_has_its_url,
    the_newest_record_wins_across_partitions,
    a_key_is_found_by_the_text_that_is_shown,
    a_write_uses_the_bytes_and_partitions_of_its_key,
    an_int_is_a_number_even_if_its_bytes_are_letters,
    a_filter_sends_nothing_about_other_keys,
    one_stream_has_several_topics_and_resumes,
    a_topic_that_is_created_again_starts_empty,
]
# These use all memory for views, set a quota, or stop nodes.
ALONE = [
    a_topic_that_does_not_fit_is_refused,
    an_unused_view_gives_way_at_once,
    a_default_quota_does_not_hold_a_view_back,
    a_stream_that_a_quota_holds_back_tells_the_age_of_its_state,
    a_restarted_node_gives_no_old_value,
    a_missing_leader_is_no_missing_key_and_a_truncation_resets,
]


def main() -> None:
    settings = SMALL | {"log.cleaner.backoff.ms": 300, "log.retention.check.interval.ms": 300, "ottla.http.keys.bytes": 16 << 20}
    with tempfile.TemporaryDirectory() as folder, cluster(pathlib.Path(folder), settings) as (nodes, address):

        def run(check: Callable[[Scene], None]) -> None:
            if check.__name__ in sys.argv[1:] or not sys.argv[1:]:
                began = time.monotonic()
                check(Scene(nodes, address, check.__name__))
                print(f"ok {check.__name__.replace('_', ' ')} ({time.monotonic() - began:.0f} s)", flush=True)

        with ThreadPoolExecutor(3) as threads:
            list(threads.map(run, TOGETHER))
        for check in ALONE:
            run(check)


if __name__ == "__main__":
    main()

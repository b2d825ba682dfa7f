"""`ottla queue push` of the binary $OTTLA against receivers that fail in all usual ways. Prints one line per check."""

from __future__ import annotations

import contextlib
import email.utils
import itertools
import json
import pathlib
import ssl
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
from harness.commands import SMALL, attempt, ottla, records
from harness.node import free_port
from receiver import SECRET, Handler, Receiver, Request, is_signed

from harness import LIMIT_SECONDS, Node, free_addresses, ottla_binary, until

# The URL holds a secret, which no message may show.
PATH = "/hook/hunter2?token=hunter2"
LOCK_MS = 3000


class Pusher(Node):
    def __init__(self, folder: pathlib.Path, words: str) -> None:
        super().__init__(folder)
        self.words = words

    def command(self) -> list[str]:
        return [ottla_binary(), *self.words.split()]


class Scene:
    """A topic with its receiver."""

    def __init__(self, node: Node, name: str) -> None:
        self.node = node
        self.topic = name
        self.folder = node.folder / name
        self.folder.mkdir()
        self.receiver = Receiver(free_port())
        self.url = f"http://127.0.0.1:{self.receiver.port}{PATH}"
        (self.folder / "hook.key").write_text(f"{SECRET}\n")
        self.run(f"topic create {name} -p 1 -c cleanup.policy=delete")

    def run(self, words: str, text: str = "") -> str:
        return ottla(f"{words} -b {self.node.address}", text)

    def produce(self, *values: object, flags: str = "") -> None:
        self.run(f"produce {self.topic} {flags}", "".join(f"{value}\n" for value in values))

    def configure(self, settings: str) -> None:
        self.run(f"config set {settings} --group {self.topic}-push")

    def words(self, flags: str) -> str:
        return f"queue push {self.topic} {self.url} --secret-file {self.folder}/hook.key --backoff 0 -b {self.node.address} {flags}"

    def push(self, flags: str = "") -> str:
        """Pushes all records, and returns the messages."""
        done = attempt(self.words(f"--exit {flags}"))
        assert done.returncode == 0 and "hunter2" not in done.stdout + done.stderr, done
        return done.stderr

    @contextlib.contextmanager
    def pushing(self, flags: str = "") -> Iterator[Pusher]:
        with Pusher(self.folder / f"pusher-{time.monotonic_ns()}", self.words(flags)).launch() as pusher:
            yield pusher
            assert not any("hunter2" in line for line in pusher.log), pusher.log

    def answer_in_turn(self, *answers: int | tuple[int, dict[str, str]]) -> None:
        """After these answers, the receiver accepts everything."""
        turns = itertools.chain(answers, itertools.repeat(200))

        def answer(handler: Handler, _: Request) -> None:
            turn = next(turns)
            handler.reply(*turn) if isinstance(turn, tuple) else handler.reply(turn)

        self.receiver.answer = answer

    def bodies(self) -> list[str]:
        assert all(request.is_verified and request.path == PATH for request in self.receiver.requests), self.receiver.requests
        return [request.body for request in self.receiver.requests]

    def dead_letters(self, count: int) -> list[str]:
        until("the dead letters are written", lambda: len(records(self.node.address, f"dlq.{self.topic}")) >= count)
        return sorted(record["value"] for record in records(self.node.address, f"dlq.{self.topic}"))


def finish(pusher: Pusher, accepted: int) -> None:
    """No record may have lost a delivery."""
    assert pusher.process and pusher.process.wait(LIMIT_SECONDS) == 0, pusher.log
    assert pusher.log[-1].strip() == f"{accepted} accepted, 0 released, 0 rejected, 0 not confirmed", pusher.log


def a_redirect_or_a_wrong_key_pauses(scene: Scene) -> None:
    statuses = [301, 302, 307, 400, 401, 403, 404, 500, 503]
    scene.receiver.start()
    for status in statuses:
        scene.answer_in_turn(*[(status, {"location": "/login"})] * 10)
        scene.produce(*range(12))
        with scene.pushing("--exit") as pusher:
            finish(pusher, 12)
            assert any("paused" in line and f"answers {status}" in line for line in pusher.log), pusher.log
    assert len(scene.bodies()) == len(statuses) * (10 + 12)


def an_outage_of_ten_lock_periods_costs_no_delivery(scene: Scene) -> None:
    scene.configure(f"share.record.lock.duration.ms={LOCK_MS} share.delivery.count.limit=2")
    scene.produce(*range(20))
    with scene.pushing("--exit -j 4") as pusher:
        pusher.line("paused: cannot reach http://127.0.0.1")
        # The length of the outage is the input of this check.
        time.sleep(10 * LOCK_MS / 1000)
        scene.receiver.start()
        finish(pusher, 20)
    assert sorted(map(int, scene.bodies())) == list(range(20))


def a_forwarder_without_its_server_is_an_outage(scene: Scene) -> None:
    scene.produce("one")
    scene.receiver.closes_at_once = True
    scene.receiver.start()
    with scene.pushing("--exit") as pusher:
        pusher.line("paused: cannot reach")
        scene.receiver.closes_at_once = False
        finish(pusher, 1)


def a_bad_record_stops_no_other(scene: Scene) -> None:
    def answer(handler: Handler, request: Request) -> None:
        if request.body == "700":
            handler.close_connection = True
        else:
            handler.reply({"100": 422, "300": 502, "500": 500}.get(request.body, 204))

    scene.receiver.answer = answer
    scene.receiver.start()
    scene.produce(*range(1000))
    assert "996 accepted, 27 released, 1 rejected, 0 not confirmed, 3 given up" in scene.push("-j 8")
    bodies = scene.bodies()
    assert set(map(int, bodies)) == set(range(1000)) and (bodies.count("100"), bodies.count("500")) == (1, 10)
    assert scene.dead_letters(4) == ["100", "300", "500", "700"]
    headers = {letter["value"]: str(letter["headers"]) for letter in records(scene.node.address, f"dlq.{scene.topic}")}
    assert "answers 422" in headers["100"] and "answers 502" in headers["300"] and "hunter2" not in str(headers), headers


def a_run_of_bad_records_blocks_no_good_one(scene: Scene) -> None:
    scene.receiver.answer = lambda handler, request: handler.reply(400 if int(request.body) < 100 else 204)
    scene.receiver.start()
    scene.produce(*range(300))
    assert "200 accepted, 0 released, 100 rejected" in scene.push()


def an_invalid_record_of_each_key_blocks_none(scene: Scene) -> None:
    scene.receiver.answer = lambda handler, request: handler.reply(422 if request.body == "invalid" else 204)
    scene.receiver.start()
    scene.produce(*(f"{key}:{value}" for value in ["invalid", "good"] for key in range(12)), flags="-K :")
    assert "12 accepted, 0 released, 12 rejected" in scene.push()
    scene.produce(*["invalid"] * 100, "good")
    done = attempt(scene.words("--exit"))
    assert done.returncode == 1 and "100 records in a row" in done.stderr and "1 accepted, 0 released, 100 rejected" in done.stderr, done


def a_record_that_is_wanted_later_loses_no_delivery(scene: Scene) -> None:
    is_back = threading.Event()
    scene.configure(f"share.record.lock.duration.ms={LOCK_MS} share.delivery.count.limit=2")
    scene.receiver.answer = lambda handler, request: handler.reply(503 if request.body == "paid" and not is_back.is_set() else 204)
    scene.receiver.start()
    scene.produce(*(f"{key}:{'viewed' if key % 10 else 'paid'}" for key in range(50)), "0:shipped", flags="-K :")
    with scene.pushing("--exit") as pusher:
        assert pusher.line("warning: paused"), pusher.log
        assert (scene.bodies().count("viewed"), scene.bodies().count("shipped")) == (45, 0)
        is_back.set()
        finish(pusher, 51)


def a_retry_keeps_the_order_of_its_key(scene: Scene) -> None:
    scene.answer_in_turn(500)
    scene.receiver.start()
    scene.produce("7:new", "7:paid", "7:shipped", flags="-K :")
    scene.push("-j 4")
    assert scene.bodies() == ["new", "new", "paid", "shipped"]


def a_paused_worker_leaves_its_records_to_another(scene: Scene) -> None:
    scene.produce(*range(20))
    scene.receiver.start()
    url, scene.url = scene.url, f"http://127.0.0.1:{free_port()}/"
    with scene.pushing() as pusher:
        pusher.line("paused")
        scene.url = url
        assert "20 accepted" in scene.push(f"-g {scene.topic}-push")


def a_stopped_run_fails(scene: Scene) -> None:
    may_answer = threading.Event()

    def answer(handler: Handler, _: Request) -> None:
        may_answer.wait(LIMIT_SECONDS)
        handler.reply(200)

    scene.receiver.answer = answer
    scene.receiver.start()
    scene.produce("one", "two")
    with scene.pushing("--exit") as pusher:
        until("a request has arrived", lambda: scene.receiver.requests)
        assert pusher.process
        pusher.process.terminate()
        pusher.line("waiting for the running requests")
        may_answer.set()
        assert pusher.process.wait(LIMIT_SECONDS) == 130, pusher.log


def a_receiver_that_is_gone_gets_no_more(scene: Scene) -> None:
    (scene.folder / "hook.key").write_text("whsec_c2hvcnQ=")
    scene.receiver.answer = lambda handler, _: handler.reply(410)
    scene.receiver.start()
    scene.produce(*range(20))
    done = attempt(scene.words("--exit"))
    assert done.returncode == 1 and "410 Gone" in done.stderr and "a secret is too short" in done.stderr, done
    assert len(scene.receiver.requests) < 10


def headers_stay_text_and_a_tombstone_has_its_key(scene: Scene) -> None:
    given = {"ce_subject": "Köln 5%", "note": "a\r\nx: y", "content-type": "text/csv", "authorization": "x", "tenant": "x"}
    headers = [{"key": name, "value": value} for name, value in given.items()]
    scene.produce(*(json.dumps({"key": "ann", "value": value, "headers": headers}) for value in ["a,b", None]), flags="-i jsonl")
    scene.receiver.answer = lambda handler, _: handler.reply(200 if handler.command == "PUT" else 422)
    scene.receiver.start()
    assert "2 accepted" in scene.push("--method put --forward-headers * -H tenant=own")
    value, tombstone = scene.receiver.requests
    sent = [value.headers.get(name.replace("_", "-")) for name in [*given, "ottla-tombstone"]]
    assert sent == ["K%C3%B6ln%205%25", "a%0D%0Ax: y", "text/csv", None, "own", None], sent
    assert (tombstone.headers["content-type"], tombstone.headers["ottla-tombstone"]) == ("application/json", "true")
    assert json.loads(tombstone.body).items() >= {"key": "ann", "value": None}.items()


def a_renewed_login_loses_no_lock(scene: Scene) -> None:
    jaas = 'org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="word";'
    (scene.folder / "login").write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={jaas}\n")
    login = f"--command-config {scene.folder}/login"
    scene.node = Node(scene.folder / "node", SMALL)
    scene.node.settings |= {
        "listeners": f"SASL_PLAINTEXT://{free_addresses(1)[0]}",
        "security.inter.broker.protocol": "SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256",
        "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-256",
        "sasl.jaas.config": jaas,
        "connections.max.reauth.ms": 8000,
    }
    scene.answer_in_turn((503, {"retry-after": "12"}))
    scene.receiver.start()
    with scene.node.start():
        scene.produce("one", flags=login)
        messages = scene.push(login)
    assert "delivered again" not in messages and "1 accepted, 0 released, 0 rejected, 0 not confirmed" in messages, messages


def retry_after_is_obeyed(scene: Scene) -> None:
    date = int(time.time()) + 12
    waits = ["3", email.utils.formatdate(date, usegmt=True), "nonsense"]
    scene.answer_in_turn(*((429, {"retry-after": wait}) for wait in waits))
    scene.receiver.start()
    scene.produce("one")
    scene.push()
    times = [request.at for request in scene.receiver.requests]
    assert len(times) == 4 and times[1] - times[0] >= 2.9 and times[2] >= date - 0.1 and times[3] - times[2] >= 3.1, times


def each_attempt_is_signed_when_it_is_sent(scene: Scene) -> None:
    other = "whsec_dGhlIG5leHQgc2VjcmV0IG9mIHRoZSByZWNlaXZlcg=="
    (scene.folder / "hook.key").write_text(f"{other}\r\n{SECRET}\r\n", encoding="utf-16")
    scene.answer_in_turn(500, 503)
    scene.receiver.start()
    last_week = int(time.time() - 7 * 86_400 + 3600) * 1000
    scene.produce(json.dumps({"value": "Köln", "timestamp": last_week}), flags="-i jsonl --keep-timestamp")
    scene.push()
    scene.run(f"topic delete {scene.topic}")
    scene.run(f"topic create {scene.topic} -p 1 -c cleanup.policy=delete")
    scene.produce("again")
    scene.push()
    requests = scene.receiver.requests
    assert scene.bodies() == ["Köln"] * 3 + ["again"] and all(is_signed(one.body, one.headers, other) for one in requests)
    assert requests[0].id == requests[1].id == requests[2].id != requests[3].id


def an_answer_cannot_hang_or_fill_the_worker(scene: Scene) -> None:
    is_over = threading.Event()

    def answer(handler: Handler, request: Request) -> None:
        if request.body == "endless":
            handler.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            while True:
                handler.wfile.write(bytes(65_536))
        if request.body == "half":
            handler.wfile.write(b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhalf")
        is_over.wait(LIMIT_SECONDS)

    scene.configure("share.delivery.count.limit=2")
    scene.receiver.answer = answer
    scene.receiver.start()
    scene.produce("silence", "endless", "half")
    messages = scene.push("--time-limit 4s -j 3")
    is_over.set()
    assert "gave no answer in 4s" in messages and "2 accepted" in messages, messages
    assert scene.dead_letters(1) == ["silence"]


def a_kill_before_the_first_accept_skips_nothing(scene: Scene) -> None:
    scene.produce("first", "second")
    with scene.pushing() as pusher:
        pusher.line("paused")
    scene.receiver.start()
    scene.push()
    assert sorted(scene.bodies()) == ["first", "second"]


def a_closed_idle_connection_costs_nothing(scene: Scene) -> None:
    def answer(handler: Handler, _: Request) -> None:
        handler.reply(200)
        handler.close_connection = True

    scene.receiver.answer = answer
    scene.receiver.start()
    scene.produce(*range(50))
    assert scene.push().strip().endswith("50 accepted, 0 released, 0 rejected, 0 not confirmed")


def values_are_decoded_and_filtered(scene: Scene) -> None:
    schema = {"type": "record", "name": "Alert", "fields": [{"name": "level", "type": "long"}]}
    (scene.folder / "alert.avsc").write_text(json.dumps(schema))
    (scene.folder / "token").write_text("Bearer hunter2\n")
    registry = f"--registry http://{scene.node.settings['ottla.http.listen']}"
    scene.run(f"schema add {scene.topic}-value {scene.folder}/alert.avsc {registry}")
    scene.produce('{"level":10000}', '{"level":5}', flags=f"--schema {registry}")
    scene.produce('{"other":1}', flags="--no-schema")
    scene.receiver.start()
    with scene.pushing(f"--registry http://127.0.0.1:{free_port()} -g absent") as pusher:
        pusher.line("paused: cannot reach the registry")
    assert not scene.receiver.requests
    messages = scene.push(f"{registry} --where value.level>2000 -H authorization=@{scene.folder}/token")
    assert "1 accepted unsent: the filter is false" in messages and "a field of the filter is missing" in messages, messages
    assert scene.dead_letters(1) == ['{"other":1}']
    scene.push(f"{registry} -g whole -i jsonl -n 1")
    value, whole = scene.bodies()
    assert json.loads(value) == json.loads(whole)["value"] == {"level": 10000}
    headers = scene.receiver.requests[0].headers
    assert (headers["authorization"], headers["content-type"]) == ("Bearer hunter2", "application/json")


def the_certificate_is_checked(scene: Scene) -> None:
    ottla(f"cert dev {scene.folder}/tls")
    scene.receiver.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    scene.receiver.tls.load_cert_chain(scene.folder / "tls/server.pem")
    scene.receiver.start()
    (scene.folder / "url").write_text(f"https://localhost:{scene.receiver.port}{PATH}\n")
    scene.url = f"@{scene.folder}/url"
    scene.produce("one")
    with scene.pushing() as pusher:
        pusher.line("paused: cannot reach https://localhost.*certificate")
    assert not scene.receiver.requests
    scene.push(f"--ca-file {scene.folder}/tls/ca.pem")
    assert scene.bodies() == ["one"]


def a_mistake_is_refused_and_leaves_no_group(scene: Scene) -> None:
    for url, flags in [
        ("ftp://127.0.0.1/hunter2", ""),
        ("http://ann:hunter2@127.0.0.1/", ""),
        (scene.url, "-H authorization:hunter2"),
        (scene.url, "-H webhook-id=hunter2"),
        (scene.url, "--forward-headers authorization"),
        (scene.url, f"--ca-file {scene.folder}/hook.key"),
        (scene.url.replace("http", "https"), f"--ca-file {scene.folder}/hook.key"),
    ]:
        done = attempt(f"queue push {scene.topic} {url} {flags} --exit -b {scene.node.address}")
        assert done.returncode == 2 and "hunter2" not in done.stderr, done
    assert f"{scene.topic}-push" not in scene.run("queue list")


CHECKS: list[Callable[[Scene], None]] = [
    an_outage_of_ten_lock_periods_costs_no_delivery,
    retry_after_is_obeyed,
    a_redirect_or_a_wrong_key_pauses,
    a_renewed_login_loses_no_lock,
    a_paused_worker_leaves_its_records_to_another,
    a_run_of_bad_records_blocks_no_good_one,
    an_invalid_record_of_each_key_blocks_none,
    a_record_that_is_wanted_later_loses_no_delivery,
    a_retry_keeps_the_order_of_its_key,
    a_stopped_run_fails,
    a_receiver_that_is_gone_gets_no_more,
    headers_stay_text_and_a_tombstone_has_its_key,
    an_answer_cannot_hang_or_fill_the_worker,
    a_forwarder_without_its_server_is_an_outage,
    a_bad_record_stops_no_other,
    each_attempt_is_signed_when_it_is_sent,
    a_kill_before_the_first_accept_skips_nothing,
    a_closed_idle_connection_costs_nothing,
    values_are_decoded_and_filtered,
    the_certificate_is_checked,
    a_mistake_is_refused_and_leaves_no_group,
]


def main() -> None:
    # Compaction as the default must not reach the dead letters, which may have no keys.
    settings = SMALL | {"group.share.min.record.lock.duration.ms": 1000, "ottla.http.listen": free_addresses(1)[0]}
    with tempfile.TemporaryDirectory() as folder, Node(folder, settings | {"log.cleanup.policy": "compact"}).start() as node:

        def run(check: Callable[[Scene], None]) -> None:
            scene = Scene(node, check.__name__)
            with scene.receiver:
                check(scene)
            print(f"ok {check.__name__.replace('_', ' ')}", flush=True)

        with ThreadPoolExecutor(4) as threads:
            list(threads.map(run, [check for check in CHECKS if check.__name__ in sys.argv[1:] or not sys.argv[1:]]))


if __name__ == "__main__":
    main()

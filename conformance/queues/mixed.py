"""Share groups with Apache Kafka: in one cluster while each node is killed, and on one directory in turn."""

import contextlib
import sys
import threading

from cluster import Cluster
from confluent_kafka import ElectionType
from queues import Queue, numbered, run_all, same, until
from workers import CLIENTS, Workers

# A client may hand out a record that it fetched from the last leader, while another worker accepts it at the new one.
PREFETCH_MS = 5000
# Records that each group must finish between two changes of the cluster.
PROGRESS = 20


def feed(queues: list[Queue], sent: list[str], stop: threading.Event) -> None:
    while not stop.wait(0.2):
        number = len(sent)
        for queue in queues:
            queue.put(f"{number} release accept" if number % 9 == 0 else str(number), partition=number % 3)
        sent.append(str(number))


def await_progress(queues: list[Queue], sent: list[str]) -> None:
    coming = numbered(PROGRESS, len(sent))
    for queue in queues:
        queue.wait("accept", coming)


def judge(queue: Queue, sent: list[str]) -> None:
    queue.flush()
    queue.wait("accept", sent)
    queue.wait_until_empty()
    finished: dict[str, int] = {}
    for event in queue.events("finished"):
        finished.setdefault(event.id, event.time_ms)
    same([event for event in queue.events("got") if event.time_ms > finished.get(event.id, event.time_ms) + PREFETCH_MS], [])


def together() -> None:
    """Ottla and Kafka in one cluster: while each node is killed, no record is lost, and none comes after its accept"""
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(["Kafka", "Ottla", "Ottla"]))
        clients = [stack.enter_context(Workers(client, cluster.bootstrap)) for client in CLIENTS]
        cluster.settle()
        # Each group has a partition on each node. Six groups spread their coordinators over the nodes too.
        queues = [Queue(workers) for workers in clients * 3]
        for queue in queues:
            queue.replicas = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
            queue.create({"share.delivery.count.limit": 10, "share.record.lock.duration.ms": 15_000})
            queue.start(2)
            queue.send(["ready"])
        for queue in queues:
            queue.wait("accept", ["ready"])
        sent: list[str] = []
        stop = threading.Event()
        feeder = threading.Thread(target=feed, args=(queues, sent, stop), daemon=True)
        feeder.start()
        stack.callback(stop.set)
        await_progress(queues, sent)
        for node in cluster.nodes:
            node.kill()
            await_progress(queues, sent)
            cluster.settle()
            cluster.admin.elect_leaders(ElectionType.PREFERRED).result()
            await_progress(queues, sent)
        stop.set()
        feeder.join()
        for queue in queues:
            judge(queue, sent)
        deliveries = sum(len(queue.events("got")) for queue in queues)
        print(f"# {len(queues)} groups with {len(sent)} records each: {deliveries} deliveries", flush=True)


def leave_work(queue: Queue, name: str) -> None:
    """Leaves two finished records behind an open one, which was released once and is held."""
    queue.send([f"open-{name} release hold"])
    queue.start()
    until("the second delivery", lambda: queue.deliveries(f"open-{name}") == [1, 2])
    queue.start()
    queue.send([f"done-{name}", f"dead-{name} reject"])
    queue.wait("finished", [f"done-{name}"])
    queue.dead_letters([f"dead-{name} reject"])
    until("the lag is 1", lambda: queue.lag() == 1)


def take_over(queue: Queue, name: str) -> None:
    """Only the open record comes again. Its count goes on from the stored release, or from the lost session."""
    until("the lag is 1", lambda: queue.lag() == 1)
    queue.start()
    queue.wait("got", [f"open-{name}"])
    queue.stop()
    queue.wait_until_empty()
    same(queue.ids("got"), [f"open-{name}"])
    assert queue.deliveries(f"open-{name}") in ([2], [3]), queue.events("got")


def handed_over() -> None:
    """a directory with a share group passes from Kafka to Ottla and back, with its offsets, counts and keys"""
    with Cluster(["Kafka"]) as cluster:
        cluster.settle()
        with Workers("librdkafka", cluster.bootstrap) as workers:
            queue = Queue(workers)
            queue.create(queue.dead_letter_keys())
        for name, successor in [("Kafka", "Ottla"), ("Ottla", "Kafka")]:
            with Workers("librdkafka", cluster.bootstrap) as queue.workers:
                leave_work(queue, name)
                cluster.nodes[0].stop()
            queue.running = []
            cluster.nodes[0] = cluster.node(0, successor)
            cluster.settle()
            with Workers("librdkafka", cluster.bootstrap) as queue.workers:
                take_over(queue, name)


def main() -> None:
    chosen = [check for check in (handed_over, together) if check.__name__ in sys.argv[1:] or not sys.argv[1:]]
    results = [run_all([(check.__doc__ or "", check)]) for check in chosen]
    sys.exit(not all(results))


main()

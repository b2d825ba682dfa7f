"""All cells, and the order in which a run measures them."""
import functools
import shutil

import brokers
import cells
import clusters
import goals
import machine
import security
import volumes
from run import Run

LOAD = ["librdkafka_1k", "librdkafka_100", "lean_64k", "lean_100x1k", "lean_one", "backlog", "consume_lagging", "consume_1",
        "consume_6", "latency_100", "end_to_end_200", "end_to_end_10k", "java_16", "java_left_out"]
# These come after the peak of memory is read: the map of the log cleaner has a size of its own.
AFTER_LOAD = ["rebalance", "compaction"]
ALONE = ["first_record", "recovery", "partitions"]
CELLS = LOAD + AFTER_LOAD + ALONE + volumes.CELLS + [volumes.REPLICATED] + clusters.CELLS + security.CELLS
# Cells that run rdkafka_performance.
LIBRDKAFKA = {"librdkafka_1k", "librdkafka_100", "backlog", "consume_lagging", "consume_1", "consume_6", "replicated_1k",
              "capped_1", "capped_4", volumes.REPLICATED}


def measure_all(run):
    """Measures every wanted cell and removes all files."""
    try:
        machine.prefault(run.folder.parent, 1 if run.flags.quick else run.flags.prefault_gb)
        load_cells(run)
        volumes.run(run)
        clusters.run(run)
        alone_cells(run)
        security.run(run)
    finally:
        shutil.rmtree(run.folder, ignore_errors=True)
        run.save()


def load_cells(run):
    if not set(LOAD + AFTER_LOAD) & set(run.flags.cells):
        return
    running = {variant: run.broker(variant, f"load-{variant}", 2 * index) for index, variant in enumerate(run.flags.variants)}
    try:
        for broker in running.values():
            broker.start()
        warm_up(run, running)
        take_in_turns(run, LOAD, running)
        for variant, broker in running.items():
            held = broker.held()
            run.data["samples"].append({"cell": "load", "variant": variant, "round": 0, "values": {
                "peak_mib": held["peak"] / 1048576, "rss_mib": held["rss"] / 1048576, "files": held["files"], "threads": held["threads"]}})
        take_in_turns(run, AFTER_LOAD, running)
    finally:
        for broker in running.values():
            broker.remove()


def take_in_turns(run: Run, names: list[str], running: dict[str, brokers.Broker]) -> None:
    for cell in (cell for cell in names if cell in run.flags.cells):
        for number in range(run.flags.rounds):
            order = run.flags.variants if number % 2 == 0 else run.flags.variants[::-1]
            for variant in order:
                broker = running[variant]
                if not broker.alive():
                    run.note(f"{goals.NAMES[variant]} had ended and was restarted before {cell}")
                    broker.launch().connect().close()
                run.take(cell, variant, number, functools.partial(getattr(cells, cell), run.bench, broker))


def warm_up(run, running):
    """Runs a first load, which creates the log's files. Kafka gets three times as much, so that the JVM compiles its hot code."""
    for variant, broker in running.items():
        seconds = (24 if variant == "K" else 8) * run.bench.scale
        for words in (["--batch-bytes", "65536"], ["--batch-bytes", "1100", "--record-bytes", "1000", "--partitions-per-request", "20"],
                      ["--batch-bytes", "100"]):
            topic = run.bench.topic("warm")
            run.bench.lean(broker, "produce", "--topic", topic, *words, seconds=seconds / 3, warm_up=0)
            cells.drop(broker, topic)
        topic = run.bench.topic("warm")
        run.bench.lean(broker, "fetch", "--topic", topic, "--preload-mb", "200", seconds=seconds / 3, warm_up=0)
        cells.drop(broker, topic)


def alone_cells(run):
    """Runs cells that need a new broker on an empty folder, one at a time."""
    for cell in (cell for cell in ALONE if cell in run.flags.cells):
        for number in range(run.flags.rounds if cell == "first_record" else 1):
            for variant in run.flags.variants:
                broker = run.broker(variant, f"{cell}-{variant}-{number}", 0)
                try:
                    run.take(cell, variant, number, functools.partial(alone, run, cell, variant, broker))
                finally:
                    broker.remove()


def alone(run, cell, variant, broker):
    if cell == "first_record":
        found = cells.first_record(broker)
        return {**found, "idle_rss_mib": found["idle_rss"] / 1048576}
    if cell == "recovery":
        return cells.recovery(run.bench, broker, 1 if run.flags.quick else run.flags.recovery_gb)
    # Kafka keeps files open for every partition, and a process has a limit of open files.
    count = run.flags.partitions if variant != "K" else min(run.flags.partitions, run.flags.kafka_partitions)
    return cells.partitions(broker, max(count // 10, 1) if run.flags.quick else count)

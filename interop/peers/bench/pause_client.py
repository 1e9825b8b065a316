"""A client of the benchmark of network faults. For each line of standard input it uses all partitions or buckets, and prints a line."""

import sys
from collections.abc import Callable

import confluent_kafka
import pyarrow as pa
import tidemark

PARTITIONS = 12


def table_writer(servers: str) -> Callable[[], object]:
    db = tidemark.connect(servers, retry_seconds=300)
    keys = range(20 * PARTITIONS)
    rows = pa.table({"key": keys, "n": keys})
    return lambda: db.write("rows", rows)


def group_member(servers: str, has_defaults: bool) -> Callable[[], object]:
    """Returns a step that produces a record to each partition, and receives them as a member of a group."""
    settings = {
        "bootstrap.servers": servers,
        "socket.timeout.ms": 3000,
        "socket.connection.setup.timeout.ms": 3000,
        "reconnect.backoff.max.ms": 1000,
        "log_level": 0,
    }
    producer = confluent_kafka.Producer({**settings, "enable.idempotence": True})
    if has_defaults:
        settings = {"bootstrap.servers": servers, "log_level": 0}
    consumer = confluent_kafka.Consumer({**settings, "group.id": "pauses", "auto.offset.reset": "earliest"})
    consumer.subscribe(["group"])
    steps = 0

    def step() -> None:
        nonlocal steps
        steps += 1
        value = str(steps).encode()
        missing = set(range(PARTITIONS))
        for partition in missing:
            producer.produce("group", value, partition=partition)
        while missing:
            producer.poll(0)
            record = consumer.poll(0.1)
            if record is not None and record.value() == value:
                missing -= {record.partition()}

    return step


def main() -> None:
    kind, servers = sys.argv[1:]
    step = table_writer(servers) if kind == "python" else group_member(servers, kind == "librdkafka-defaults")
    for _ in sys.stdin:
        step()
        print("done", flush=True)


main()

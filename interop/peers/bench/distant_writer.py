"""Writes records of 1 KiB until it is killed, for interop/bench/distant.

Usage: bench/distant_writer.py librdkafka|stream|calls KAFKA FLIGHT NAME RATE
"""

import os
import sys
import time
from collections.abc import Iterator
from typing import Any

CLIENT, KAFKA, FLIGHT, NAME = sys.argv[1:5]
RATE = int(sys.argv[5])  # records a second; negative is unthrottled
VALUES = [os.urandom(1024) for _ in range(4096)]


def arrivals(pause: float) -> Iterator[list[int]]:
    """Yields the times, in ns, at which the records arrived that are due now."""
    began, count = time.time_ns(), 0
    while True:
        if RATE < 0:
            yield [time.time_ns()] * 1024
            continue
        time.sleep(pause)
        due = min((time.time_ns() - began) * RATE // 10**9, count + len(VALUES))
        yield [began + n * 10**9 // RATE for n in range(count, due)]
        count = due


def produce() -> None:
    from confluent_kafka import Producer

    def delivered(error: Any, _: Any) -> None:
        sys.exit(str(error))

    producer = Producer({"bootstrap.servers": KAFKA, "delivery.report.only.error": True, "on_delivery": delivered})
    for times in arrivals(0.001):
        for value in VALUES[: len(times)]:
            while True:
                try:
                    producer.produce(NAME, value)
                    break
                except BufferError:
                    producer.poll(0.005)
        producer.poll(0)


def put() -> None:
    import pyarrow as pa
    from pyarrow import flight

    client, table = flight.connect(f"grpc://{FLIGHT}"), flight.FlightDescriptor.for_path(NAME)
    values, writer = pa.array(VALUES), None
    for times in arrivals(0.005):
        rows = pa.record_batch({"sent": pa.array(times, pa.int64()), "value": values[: len(times)]})
        if writer is None:
            writer, _ = client.do_put(table, rows.schema)
        writer.write_batch(rows)
        if CLIENT == "calls":
            writer.close()
            writer = None


if CLIENT == "librdkafka":
    produce()
else:
    put()

"""Measures ingestion beside a consumer that decodes records and writes them through pyarrow, the time from produce to row,
and what misfits and idle ingestions cost.

Usage: go run ./bench python venv bench/ingest.py [RECORDS] [SECONDS] [throughput,latency,misfits,idle]
"""

import base64
import io
import itertools
import json
import sys
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

import fastavro
import numpy as np
import pyarrow as pa
import pyarrow.json
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from peers.bench.rig import Tidemark, cpu_seconds, figure, timed
from peers.capture.rig import scratch
from pyarrow import flight

RECORDS = int(sys.argv[1]) if len(sys.argv) > 1 else 2_000_000
SECONDS = int(sys.argv[2]) if len(sys.argv) > 2 else 20
SECTIONS = sys.argv[3].split(",") if len(sys.argv) > 3 else ["throughput", "latency", "misfits", "idle"]
PARTITIONS, RATE, BATCH = 4, 20_000, 20_000
TYPES = {"id": "long", "customer": "string", "item": "string", "quantity": "long", "price": "double", "paid": "boolean", "sent": "long"}
AVRO = {"type": "record", "name": "Order", "fields": [{"name": name, "type": kind} for name, kind in TYPES.items()]}
PARSED = fastavro.parse_schema(AVRO)


def order(n: int) -> dict[str, Any]:
    return {"id": n, "customer": f"customer-{n % 9973}", "item": f"item-{n % 211}", "quantity": n % 7, "price": n % 1000 + 0.5,
            "paid": n % 3 == 0, "sent": time.time_ns()}


class Server(Tidemark):
    def __init__(self, stack: ExitStack) -> None:
        super().__init__(stack, data=scratch(stack))
        self.client = flight.connect(f"grpc://{self.flight}")

    def act(self, action: str, **body: Any) -> Any:
        return json.loads(next(iter(self.client.do_action((action, json.dumps(body).encode())))).body.to_pybytes())

    def create_topic(self, *names: str, partitions: int = PARTITIONS) -> None:
        self.run("topic", "create", *names, "-p", partitions)

    def await_records(self, name: str, count: int) -> None:
        while (state := self.act("describe_ingestion", name=name))["records"] < count:
            assert state["state"] == "running" and state["errors"] == 0, state
            time.sleep(0.05)


def fill(server: Server, topic: str, encode: Callable[[dict[str, Any]], bytes]) -> None:
    server.create_topic(topic)
    values = [encode(order(n)) for n in range(min(RECORDS, 20_000))]
    producer = Producer({"bootstrap.servers": server.kafka, "linger.ms": 50, "queue.buffering.max.messages": 0})
    for n in range(RECORDS):
        producer.produce(topic, values[n % len(values)], partition=n % PARTITIONS)
    assert producer.flush(600) == 0


def consume(server: Server, topic: str, table: str, decode: Callable[[list[bytes]], pa.Table]) -> None:
    consumer = Consumer({"bootstrap.servers": server.kafka, "group.id": table, "enable.auto.commit": False, "fetch.queue.backoff.ms": 10})
    consumer.assign([TopicPartition(topic, p, OFFSET_BEGINNING) for p in range(PARTITIONS)])
    writer, left = None, RECORDS
    while left > 0:
        values = [m.value() for m in consumer.consume(min(BATCH, left), 600)]
        rows = decode(values)
        if writer is None:
            writer, _ = server.client.do_put(flight.FlightDescriptor.for_path(table), rows.schema)
        writer.write_table(rows)
        left -= len(values)
    assert writer
    writer.close()
    consumer.close()


def ingest(server: Server, topic: str) -> None:
    server.act("create_ingestion", name=topic, topic=topic, table=topic)
    server.await_records(topic, RECORDS)


def measure(server: Server, label: str, run: Callable[[], None]) -> None:
    _, wall, cpu = timed(server.pid, run)
    print(f"{label:<44}{RECORDS / wall:>12,.0f} rows/s{RECORDS / cpu:>12,.0f} rows per CPU second", flush=True)
    figure("thousand/s", label, RECORDS / wall / 1000)
    figure("CPU µs", label, cpu / RECORDS * 1e6)


def latency(server: Server) -> None:
    server.create_topic("live")
    producer = Producer({"bootstrap.servers": server.kafka, "linger.ms": 1})
    producer.produce("live", json.dumps(order(0)).encode())
    server.act("create_ingestion", name="live", topic="live", table="live")
    server.await_records("live", 1)
    bucket = server.act("describe_table", name="live")["buckets"][0]["bucket"]
    tail = server.client.do_get(flight.Ticket(json.dumps({"op": "tail", "bucket": bucket, "offset": 1, "columns": ["sent"]})))
    delays: list[Any] = []

    def follow() -> None:
        left = RATE * SECONDS
        while left > 0:
            sent = tail.read_chunk().data["sent"].to_numpy()
            delays.append((time.time_ns() - sent) / 1e6)
            left -= len(sent)

    reader = threading.Thread(target=follow)
    reader.start()
    began = time.monotonic()
    for n in range(RATE * SECONDS):
        if n % 100 == 0:
            producer.poll(0)  # delivery reports count against its queue until they are served
            time.sleep(max(began + n / RATE - time.monotonic(), 0))
        producer.produce("live", json.dumps(order(n)).encode())
    rate = RATE * SECONDS / (time.monotonic() - began)
    producer.flush()
    reader.join()
    tail.cancel()
    p50, p99 = np.percentile(np.concatenate(delays), [50, 99])
    print(f"from produce to row at {rate:,.0f} records/s: p50 {p50:.1f} ms, p99 {p99:.1f} ms")
    figure("p50 ms", "ingestion", p50)
    figure("p99 ms", "ingestion", p99)


def misfits(server: Server) -> None:
    """Compares the server's CPU for tidy JSON and for the same with each 101st record changed, into a table with a lake."""
    changes: dict[str, dict[str, Any]] = {"tidy": {}, "value": {"quantity": {"boxes": 2}}, "key": {"Item": "oar"}}
    for kind, change in changes.items():
        def encode(row: dict[str, Any], change: dict[str, Any] = change) -> bytes:
            return json.dumps(row | change if row["id"] % 101 == 100 else row).encode()

        fill(server, kind, encode)
    schema = base64.b64encode(pa.schema([("item", pa.string()), ("quantity", pa.int64())]).serialize()).decode()
    for strict in (False, True):
        seconds: dict[str, list[float]] = {kind: [] for kind in changes}
        for repetition, kind in itertools.product(range(3), changes):
            name = f"{kind}_{strict}_{repetition}"
            before = cpu_seconds(server.pid)
            server.act("create_ingestion", name=name, topic=kind, table=name, strict=strict, schema=schema, options={"lake": True, "lake_freshness_ms": 3_600_000})
            while server.act("describe_ingestion", name=name)["lag"] > 0:
                time.sleep(0.2)
            seconds[kind].append(cpu_seconds(server.pid) - before)
            for action in ("delete_ingestion", "drop_table"):
                list(server.client.do_action((action, json.dumps({"name": name}).encode())))
        tidy = min(seconds["tidy"])
        more = ", ".join(f"1% with a refused {kind} {min(seconds[kind]) / tidy - 1:+.0%}" for kind in ("value", "key"))
        print(f"{'strict' if strict else 'default'} rules: tidy {tidy:.2f} CPU seconds, {more}", flush=True)


def idle(server: Server) -> None:
    def share() -> float:
        time.sleep(5)  # for what was written to settle
        before = cpu_seconds(server.pid)
        time.sleep(3 * SECONDS)
        return (cpu_seconds(server.pid) - before) / (3 * SECONDS)

    names = [f"idle{n}" for n in range(100)]
    server.create_topic(*names, partitions=1)
    producer = Producer({"bootstrap.servers": server.kafka})
    for name in names:
        producer.produce(name, json.dumps(order(0)).encode())
    assert producer.flush(600) == 0
    for name in names:
        server.act("create_ingestion", name=name, topic=name, table=name)
    for name in names:
        server.await_records(name, 1)
    running = share()
    for name in names:
        list(server.client.do_action(("delete_ingestion", json.dumps({"name": name}).encode())))
    print(f"100 idle ingestions: the server takes {running:.2%} of a core, and {share():.2%} with only their topics and tables", flush=True)


def throughput(server: Server) -> None:
    schema_id = SchemaRegistryClient({"url": f"http://{server.http}/registry"}).register_schema("avro-value", Schema(json.dumps(AVRO), "AVRO"))

    def to_avro(row: dict[str, Any]) -> bytes:
        out = io.BytesIO()
        fastavro.schemaless_writer(out, PARSED, row)
        return b"\0" + schema_id.to_bytes(4, "big") + out.getvalue()

    def from_avro(values: list[bytes]) -> pa.Table:
        return pa.Table.from_pylist([fastavro.schemaless_reader(io.BytesIO(v[5:]), PARSED) for v in values])

    fill(server, "json", lambda row: json.dumps(row).encode())
    fill(server, "avro", to_avro)
    measure(server, "JSON, consumer with json.loads", lambda: consume(server, "json", "loads", lambda values: pa.Table.from_pylist([json.loads(v) for v in values])))
    measure(server, "JSON, consumer with pyarrow.json", lambda: consume(server, "json", "lines", lambda values: pyarrow.json.read_json(pa.BufferReader(b"\n".join(values)))))
    measure(server, "JSON, ingestion", lambda: ingest(server, "json"))
    measure(server, "Avro, consumer with fastavro", lambda: consume(server, "avro", "fastavro", from_avro))
    measure(server, "Avro, ingestion", lambda: ingest(server, "avro"))


for section in (throughput, latency, misfits, idle):
    if section.__name__ in SECTIONS:
        with ExitStack() as stack:
            section(Server(stack))

"""Measures ingestion beside a consumer that decodes records and writes them through pyarrow, and the time from produce to row.

Usage: ingest_bench.py TIDEMARK [RECORDS] [SECONDS]
"""

import io
import json
import os
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from typing import Any

import fastavro
import numpy as np
import pyarrow as pa
import pyarrow.json
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from pyarrow import flight

TIDEMARK = sys.argv[1]
RECORDS = int(sys.argv[2]) if len(sys.argv) > 2 else 2_000_000
SECONDS = int(sys.argv[3]) if len(sys.argv) > 3 else 20
PARTITIONS, RATE, BATCH = 4, 20_000, 20_000
TYPES = {"id": "long", "customer": "string", "item": "string", "quantity": "long", "price": "double", "paid": "boolean", "sent": "long"}
AVRO = {"type": "record", "name": "Order", "fields": [{"name": name, "type": kind} for name, kind in TYPES.items()]}
PARSED = fastavro.parse_schema(AVRO)


def order(n: int) -> dict[str, Any]:
    return {"id": n, "customer": f"customer-{n % 9973}", "item": f"item-{n % 211}", "quantity": n % 7, "price": n % 1000 + 0.5,
            "paid": n % 3 == 0, "sent": time.time_ns()}


class Server:
    def __init__(self, directory: str) -> None:
        listeners = [f"--{name}-listen=127.0.0.1:0" for name in ("kafka", "flight", "http")]
        self.process = subprocess.Popen([TIDEMARK, "serve", "--data-dir", directory, *listeners], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        assert self.process.stdout
        banner = "".join(iter(self.process.stdout.readline, "ready\n"))
        self.kafka, flight_address, self.http = (re.findall(rf"(?im)^\s*{name}\s.*?(127\.0\.0\.1:\d+)", banner)[0] for name in ("kafka", "flight", "http"))
        self.flight = flight.connect(f"grpc://{flight_address}")

    def act(self, action: str, **body: Any) -> Any:
        return json.loads(next(iter(self.flight.do_action((action, json.dumps(body).encode())))).body.to_pybytes())

    def create_topic(self, name: str) -> None:
        subprocess.run([TIDEMARK, "topic", "create", name, "-p", str(PARTITIONS)], env={"TIDEMARK_SERVER": self.kafka}, check=True, stdout=subprocess.DEVNULL)

    def await_records(self, name: str, count: int) -> None:
        while (state := self.act("describe_ingestion", name=name))["records"] < count:
            assert state["state"] == "running" and state["errors"] == 0, state
            time.sleep(0.05)

    def cpu(self) -> float:
        """Seconds of the server and of this process."""
        with open(f"/proc/{self.process.pid}/stat") as stat:
            return sum(map(int, stat.read().rpartition(")")[2].split()[11:13])) / os.sysconf("SC_CLK_TCK") + time.process_time()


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
            writer, _ = server.flight.do_put(flight.FlightDescriptor.for_path(table), rows.schema)
        writer.write_table(rows)
        left -= len(values)
    assert writer
    writer.close()
    consumer.close()


def ingest(server: Server, topic: str) -> None:
    server.act("create_ingestion", name=topic, topic=topic, table=topic)
    server.await_records(topic, RECORDS)


def measure(server: Server, label: str, run: Callable[[], None]) -> None:
    wall, cpu = time.monotonic(), server.cpu()
    run()
    wall, cpu = time.monotonic() - wall, server.cpu() - cpu
    print(f"{label:<44}{RECORDS / wall:>12,.0f} rows/s{RECORDS / cpu:>12,.0f} rows per CPU second", flush=True)


def latency(server: Server) -> None:
    server.create_topic("live")
    producer = Producer({"bootstrap.servers": server.kafka, "linger.ms": 1})
    producer.produce("live", json.dumps(order(0)).encode())
    server.act("create_ingestion", name="live", topic="live", table="live")
    server.await_records("live", 1)
    bucket = server.act("describe_table", name="live")["buckets"][0]["bucket"]
    tail = server.flight.do_get(flight.Ticket(json.dumps({"op": "tail", "bucket": bucket, "offset": 1, "columns": ["sent"]})))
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


def main(server: Server) -> None:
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
    latency(server)


with tempfile.TemporaryDirectory() as data:
    running = Server(data)
    try:
        main(running)
    finally:
        running.process.kill()
        running.process.wait()

"""Measures a view of totals by customer and minute beside Flink SQL and PostgreSQL. It needs Linux.

Every system gets the same events, and its result must equal DuckDB's over them.

Usage: go run ./bench python venv bench/view.py [view] [release] [flink] [history] [postgres] [idle]
$VIEW_BENCH_SCALE shortens a rehearsal, for example 0.1.
"""

import datetime as dt
import io
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import duckdb
import numpy as np
import pyarrow as pa
import pyarrow.csv
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from peers.bench.rig import (
    Postgres,
    Tidemark,
    ask,
    cpu_seconds,
    figure,
    memory_mib,
    start_peer,
)
from peers.capture.rig import TIMEOUT, until

SCALE = float(os.environ.get("VIEW_BENCH_SCALE", "1"))
RATE, CUSTOMERS = 20_000, 10_000
BATCH = 200  # events that are sent at once
ROUND = RATE // 2  # the events of a view's default interval
WARM_SECONDS, SECONDS = round(80 * SCALE), round(30 * SCALE)
HISTORIES = [round(minutes * 60 * RATE * SCALE) for minutes in (1, 10)]
SCHEMA = pa.schema({"customer": pa.int64(), "ts": pa.timestamp("us"), "total": pa.int64()})
TOTALS = "select customer, date_trunc('minute', ts) as minute, count(*) as n, sum(total) as total from events group by 1, 2"


def generate(count: int) -> pa.Table:
    """Returns the first events of the stream. The last of each batch is the only one of customer 0, whose count thus shows progress."""
    numbers = np.arange(count)
    customers = np.random.default_rng(1).integers(1, CUSTOMERS, count, endpoint=True)
    customers[BATCH - 1 :: BATCH] = 0
    times = np.datetime64("2026-01-31T08:00", "us") + numbers * np.timedelta64(1_000_000 // RATE, "us")
    return pa.table([customers, times, numbers % 251], schema=SCHEMA)


def check(rows: Iterable[tuple[Any, ...]], events: pa.Table) -> None:
    wanted = duckdb.from_arrow(events).query("events", TOTALS).fetchall()
    assert sorted(rows) == sorted(wanted), "the totals differ from DuckDB's"


def view_rows(server: Tidemark) -> Iterable[tuple[Any, ...]]:
    totals = server.db.table("totals").to_arrow()
    return zip(*(totals[name].to_pylist() for name in ("customer", "minute", "n", "total")), strict=True)


def workers(server: Tidemark) -> list[int]:
    return ask("children", pid=server.pid)


def cpu_of(server: Tidemark, others: list[int]) -> Any:
    """Returns an array with the CPU seconds of the server, and those of the others together."""
    return np.array([cpu_seconds(server.pid), cpu_seconds(*others)])


def start_server(stack: ExitStack, released: bool = False) -> Tidemark:
    return Tidemark(stack, "--sql-python", sys.executable, released=released)


class Stream:
    """Sends the events to a topic as JSON, and times each batch from when it is due until a reader of the totals has it."""

    def __init__(self, server: Tidemark) -> None:
        server.run("topic", "create", "events", "-p", 1)
        self.server = server
        self.events = generate(BATCH + (WARM_SECONDS + SECONDS) * RATE)
        as_json = "select json_object('customer', customer, 'ts', strftime(ts, '%Y-%m-%dT%H:%M:%S.%f'), 'total', total) from events"
        self.records = duckdb.from_arrow(self.events).query("events", as_json).to_arrow_table().column(0)
        self.producer = Producer({"bootstrap.servers": server.kafka, "linger.ms": 1, "enable.idempotence": True})

    def send(self, batch: int) -> None:
        for record in self.records.slice(batch * BATCH, BATCH).to_pylist():
            self.producer.produce("events", record)
        self.producer.poll(0)

    def measure(self, name: str, arrived: Callable[[], int], engine: Callable[[], list[int]]) -> None:
        """arrived waits a moment, and returns how many batches the totals have. engine returns the processes that compute them."""
        self.send(0)
        until("the first totals arrive", lambda: arrived() == 1)
        batches = len(self.records) // BATCH
        first_timed = 1 + WARM_SECONDS * RATE // BATCH
        due = time.monotonic() + np.arange(batches) * BATCH / RATE

        def watch() -> list[float]:
            seen: list[float] = []
            while len(seen) < batches:
                count = arrived()
                seen += [time.monotonic()] * (count - len(seen))
                assert time.monotonic() < due[-1] + TIMEOUT, f"only {count} of {batches} batches have arrived"
            return seen

        with ThreadPoolExecutor() as pool:
            watcher = pool.submit(watch)
            for batch in range(1, batches):
                time.sleep(max(due[batch] - time.monotonic(), 0))
                if batch == first_timed:
                    before = cpu_of(self.server, engine())
                self.send(batch)
            assert self.producer.flush(TIMEOUT) == 0
            delays = (watcher.result() - due)[first_timed:] * 1000
        server_us, engine_us = (cpu_of(self.server, engine()) - before) / (SECONDS * RATE) * 1e6
        p50, p99 = np.percentile(delays, [50, 99])
        print(f"from write to totals: p50 {p50:.0f} ms, p99 {p99:.0f} ms")
        print(f"CPU for an event: {engine_us:.1f} us in {name}, {server_us:.1f} us in the server")
        print(f"peak memory: {memory_mib('Peak', *engine())} MiB in {name}, {memory_mib('Peak', self.server.pid)} MiB in the server")
        figure("p50 ms", name, p50)
        figure("p99 ms", name, p99)
        figure("CPU µs", name, engine_us + server_us)
        figure("server CPU µs", name, server_us)
        figure("MiB", name, memory_mib("Peak", self.server.pid, *engine()))


def view(stack: ExitStack, released: bool = False) -> None:
    server = start_server(stack, released)
    stream = Stream(server)
    server.db.create_table("events", SCHEMA)
    server.run("ingest", "create", "events", "--topic", "events", "--table", "events")
    server.db.views.create("totals", TOTALS)

    def arrived() -> int:
        time.sleep(0.02)
        return sum(server.db.lookup("totals", 0)["n"].to_pylist())

    stream.measure("released workers" if released else "SQL workers", arrived, lambda: workers(server))
    print(f"{server.db.views.wait('totals').rounds / (WARM_SECONDS + SECONDS):.1f} rounds a second")
    check(view_rows(server), stream.events)


def release(stack: ExitStack) -> None:
    """The view on the last release."""
    view(stack, released=True)


def flink(stack: ExitStack) -> None:
    server = start_server(stack)
    stream = Stream(server)
    server.run("topic", "create", "totals", "-p", 1)
    jars = Path(os.environ["INTEROP_CACHE"], "flink", "*")
    # The launcher of a source file would keep the compiler in Flink's memory.
    subprocess.run(["javac", "-proc:none", "-cp", jars, "-d", server.directory, Path(__file__).with_name("FlinkTotals.java")], check=True)
    java = ["java", "-Xmx1g", "--add-opens=java.base/java.util=ALL-UNNAMED", "-cp", f"{jars}:{server.directory}"]
    job = start_peer(stack, "Flink", *java, "FlinkTotals", server.kafka, server.directory / "checkpoints")
    settings = {"bootstrap.servers": server.kafka, "group.id": "reader", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
    consumer = stack.enter_context(closing(Consumer(settings)))
    consumer.assign([TopicPartition("totals", 0, OFFSET_BEGINNING)])
    latest: dict[Any, Any] = {}
    counts: dict[Any, int] = {}  # of customer 0

    def arrived() -> int:
        ask("check_running", pid=job)
        for record in consumer.consume(ROUND, 0.02):
            key = record.key()
            assert key, record.error()
            latest[key] = record.value()
            if key.startswith(b'{"customer":0,'):
                counts[key] = json.loads(latest[key])["n"]
        return sum(counts.values())

    def has_all() -> bool:
        arrived()
        return sum(json.loads(value)["n"] for value in latest.values()) >= len(stream.events)

    stream.measure("Flink", arrived, lambda: [job])
    until("the reader has the rest of the last totals", has_all)
    rows = map(json.loads, latest.values())
    check(((row["customer"], dt.datetime.fromisoformat(row["minute"]), row["n"], row["total"]) for row in rows), stream.events)


def history(stack: ExitStack) -> None:
    server = start_server(stack)
    db = server.db
    db.create_table("events", SCHEMA)
    db.views.create("totals", TOTALS)
    rounds = round(20 * SCALE)
    events = generate(HISTORIES[-1] + rounds * ROUND)
    written = 0
    for size in HISTORIES:
        written += db.write("events", events[written:size])
        db.views.wait("totals")
        until("the server has uploaded those rows", server.is_quiet)
        before = cpu_of(server, workers(server))
        seconds = []
        for _ in range(rounds):
            time.sleep(0.3)  # a view rests after a round
            began = time.monotonic()
            written += db.write("events", events.slice(written, ROUND))
            db.views.wait("totals")
            seconds.append(time.monotonic() - began)
        server_ms, workers_ms = (cpu_of(server, workers(server)) - before) / rounds * 1000
        print(f"a write and its round after {size:,} events: {statistics.median(seconds) * 1000:.0f} ms")
        print(f"their CPU: {workers_ms:.0f} ms in SQL workers, {server_ms:.0f} ms in the server")
        check(view_rows(server), events[:written])


def postgres(stack: ExitStack) -> None:
    settings = ["shared_buffers=1GB", "work_mem=256MB", "autovacuum=off", "max_parallel_workers_per_gather=0"]
    connection = stack.enter_context(Postgres(stack, *settings).connect())
    backend = connection.info.backend_pid
    connection.execute("create table events (customer bigint, ts timestamp, total bigint)")
    connection.execute(f"create materialized view totals as {TOTALS}".encode())
    events = generate(HISTORIES[-1])
    written = 0
    for size in HISTORIES:
        with connection.cursor().copy("copy events from stdin (format csv, header)") as copy:
            text = io.BytesIO()
            pyarrow.csv.write_csv(events[written:size], text)
            copy.write(text.getbuffer())
        written = size
        connection.execute("vacuum analyze events")
        before = cpu_seconds(backend)
        began = time.monotonic()
        connection.execute("refresh materialized view totals")
        seconds = time.monotonic() - began
        print(f"a refresh after {size:,} events: {seconds * 1000:.0f} ms, and {(cpu_seconds(backend) - before) * 1000:.0f} ms of CPU")
        check(connection.execute("select * from totals"), events[:size])


def idle(stack: ExitStack) -> None:
    server = start_server(stack)
    db = server.db
    batch = generate(BATCH)

    def share(pids: list[int], step: Callable[[], Any]) -> float:
        """Returns the share of a core that some processes take while a step runs twice a second."""
        before = cpu_seconds(*pids)
        began = time.monotonic()
        while time.monotonic() < began + SECONDS:
            step()
            time.sleep(0.5)
        return (cpu_seconds(*pids) - before) / (time.monotonic() - began)

    def write() -> None:
        db.write("clicks", batch)

    db.write("events", batch)
    write()
    db.views.create("busy", "select count(*) as n from clicks")
    without = share([server.pid], write)
    names = [f"totals{number}" for number in range(100)]
    for name in names:
        db.views.create(name, TOTALS, wait=False)
    for name in names:
        db.views.wait(name)
    pids = [server.pid, *workers(server)]
    for period in range(3):
        print(f"100 idle views, from {period * SECONDS} s after their rounds: {share(pids, lambda: None):.2%} of a core")
    print(f"the server with a busy view: {share([server.pid], write):.2%} of a core beside them, {without:.2%} without")


def main() -> None:
    parts = {each.__name__: each for each in (view, release, flink, history, postgres, idle)}
    for name in sys.argv[1:] or parts:
        print(f"== {name}", flush=True)
        with ExitStack() as stack:
            parts[name](stack)


if __name__ == "__main__":
    main()

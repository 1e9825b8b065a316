"""Measures a view of totals by customer and minute, and prints a line for each figure. It needs Linux.

Usage: view_bench.py [load] [history] [idle] [postgres]
"""

import os
import statistics
import sys
import threading
import time
from contextlib import ExitStack
from pathlib import Path

import pyarrow as pa
import pyarrow.compute as pc
from capture_rig import Postgres, Tidemark

SECONDS = float(os.environ.get("VIEW_BENCH_SECONDS", "20"))
RATE, BATCH, CUSTOMERS = 20_000, 1_000, 10_000
SCHEMA = pa.schema({"customer": pa.int64(), "ts": pa.timestamp("us"), "total": pa.int64()})
TOTALS = "select customer, date_trunc('minute', ts) as minute, count(*) as n, sum(total) as total from events group by 1, 2"


def events(first: int, count: int) -> pa.Table:
    """Their times are those of the full rate. Each thousand has one of customer 0."""
    numbers = pa.arange(first, first + count)
    customers = pc.add(pc.cast(pc.floor(pc.multiply(pc.random(count), CUSTOMERS)), pa.int64()), 1)
    is_marker = pc.equal(pc.multiply(pc.divide(numbers, BATCH), BATCH), numbers)
    times = pc.multiply(numbers, 1_000_000 // RATE).cast(pa.timestamp("us"))
    return pa.table([pc.if_else(is_marker, 0, customers), times, pc.bit_wise_and(numbers, 255)], schema=SCHEMA)


def usage(server: Tidemark) -> tuple[float, float, int]:
    """Returns the CPU seconds of the server and of its SQL workers, and the resident MiB of them all."""
    pid = server.process.pid
    children = [int(each) for task in Path(f"/proc/{pid}/task").iterdir() for each in (task / "children").read_text().split()]
    stats = [Path(f"/proc/{each}/stat").read_text().rpartition(")")[2].split() for each in [pid, *children]]
    seconds = [(int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK") for fields in stats]
    return seconds[0], sum(seconds[1:]), sum(int(fields[21]) for fields in stats) * os.sysconf("SC_PAGE_SIZE") >> 20


def load(server: Tidemark) -> None:
    db = server.db
    db.views.create("totals", TOTALS)
    sent: list[float] = []
    delays: list[float] = []
    batches = int(SECONDS * RATE / BATCH)

    def watch() -> None:
        while len(delays) < batches:
            seen = sum(db.lookup("totals", 0)["n"].to_pylist())
            delays.extend(time.monotonic() - at for at in sent[len(delays) : seen])
            time.sleep(0.02)

    watcher = threading.Thread(target=watch, daemon=True)
    watcher.start()
    before, began = usage(server), time.monotonic()
    writer, _ = db._connection.client(server.flight).do_put(pa.flight.FlightDescriptor.for_path("events"), SCHEMA)
    with writer:
        for number in range(batches):
            rows = events(number * BATCH, BATCH)
            time.sleep(max(began + number * BATCH / RATE - time.monotonic(), 0))
            sent.append(time.monotonic())
            writer.write_table(rows)
    watcher.join()
    after = usage(server)
    p50, p99 = (statistics.quantiles(delays, n=100)[at] * 1000 for at in (49, 98))
    print(f"from write to view: p50 {p50:.0f} ms, p99 {p99:.0f} ms, in {db.views.describe('totals').rounds} rounds")
    server_us, workers_us = ((after[at] - before[at]) / (batches * BATCH) * 1e6 for at in (0, 1))
    print(f"CPU for an event: {server_us:.1f} us in the server, {workers_us:.1f} us in workers; {after[2]} MiB")
    assert not db.views.verify("totals").examples


def history(server: Tidemark) -> None:
    db = server.db
    db.views.create("totals", TOTALS)
    written = 0
    for size in (300_000, 3_000_000):
        written += db.write("events", events(written, size - written))
        db.views.wait("totals")
        before = usage(server)
        for _ in range(10):
            written += db.write("events", events(written, RATE // 5))
            db.views.wait("totals")
        print(f"a round after {size:,} events: {(sum(usage(server)[:2]) - sum(before[:2])) * 100:.0f} ms of CPU")


def idle(server: Tidemark) -> None:
    server.db.write("events", events(0, BATCH))
    for number in range(100):
        server.db.views.create(f"v{number}", TOTALS, wait=False)
    for number in range(100):
        server.db.views.wait(f"v{number}")
    time.sleep(10)
    before = usage(server)
    time.sleep(SECONDS)
    print(f"100 idle views: {(sum(usage(server)[:2]) - sum(before[:2])) / SECONDS:.2%} of a core")


def postgres(_: Tidemark) -> None:
    with ExitStack() as stack:
        source = Postgres(stack)
        source.sql(f"create table events (customer bigint, ts timestamp, total bigint); create materialized view totals as {TOTALS}")
        for first, end in ((0, 300_000), (300_000, 3_000_000)):
            values = f"1 + floor(random() * {CUSTOMERS}), to_timestamp(n::float / {RATE}), n % 256"
            source.sql(f"insert into events select {values} from generate_series({first}, {end - 1}) n; analyze events")
            began = time.monotonic()
            source.sql("refresh materialized view totals")
            print(f"PostgreSQL's refresh after {end:,} events: {(time.monotonic() - began) * 1000:.0f} ms")


def main() -> None:
    parts = {each.__name__: each for each in (load, history, idle, postgres)}
    for name in sys.argv[1:] or parts:
        with ExitStack() as stack:
            server = Tidemark(stack, "--sql-python", sys.executable)
            server.db.create_table("events", SCHEMA)
            parts[name](server)


main()

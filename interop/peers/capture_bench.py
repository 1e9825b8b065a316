"""Measures a capture beside PostgreSQL's own clients. Arguments: any of rates, latency, transaction and idle; the default is all."""

import os
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from capture_rig import Postgres, Tidemark, until

ROWS = 1_000_000
ORDERS = "create table orders (id bigint primary key, customer int, total numeric(12, 2), at timestamptz, status text, note text)"


def insert(first: int, count: int) -> str:
    return f"insert into orders select i, i % 9973, i / 7.0, now(), 'new', md5(i::text) from generate_series({first}, {first + count - 1}) i"


def cpu_seconds(pid: int) -> float:
    """Counts the process's children too."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    own = sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
    return own + sum(cpu_seconds(int(child)) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split())


def peak_mib(pid: int) -> int:
    return int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) // 1024


def measure(name: str, rows: int, pg: Postgres, server: Tidemark, work: Callable[[], object]) -> None:
    assert pg.process
    pids = server.process.pid, pg.process.pid
    began, before = time.monotonic(), list(map(cpu_seconds, pids))
    work()
    seconds = time.monotonic() - began
    ours, theirs = (cpu_seconds(pid) - used for pid, used in zip(pids, before, strict=True))
    print(f"{name}: {rows / seconds:,.0f} rows/s in {seconds:.1f} s; CPU: Tidemark {ours:.2f} s, PostgreSQL {theirs:.2f} s; load {os.getloadavg()[0]:.1f}", flush=True)


def rates(pg: Postgres, server: Tidemark) -> None:
    def client(*args: object) -> Callable[[], object]:
        return lambda: subprocess.run(pg.client(*args), check=True, stdout=subprocess.DEVNULL)  # type: ignore[arg-type]

    def catch_up() -> None:
        server.db.captures.resume("bench")
        server.db.captures.wait("bench")

    pg.sql(f"{ORDERS}; {insert(0, ROWS)}")
    pg.sql("vacuum analyze")
    measure("COPY", ROWS, pg, server, client("psql", "-c", "copy orders to stdout"))
    measure("first copy", ROWS, pg, server, lambda: server.db.captures.create("bench", pg.url("postgres"), "orders"))
    measure("verify", ROWS, pg, server, lambda: server.db.captures.verify("bench"))
    server.db.captures.pause("bench")
    pg.sql("select pg_create_logical_replication_slot('peer', 'pgoutput')")
    with pg.connect() as connection:
        for first in range(0, ROWS // 2, 50):
            connection.execute(f"{insert(ROWS + first, 50)}; update orders set status = 'paid' where id between {first} and {first + 49}".encode())
    [(end,)] = pg.sql("select pg_current_wal_lsn()")
    options = "-d", "postgres", "-S", "peer", "--start", "-E", end, "-f", "-", "-o", "proto_version=1", "-o", "publication_names=tidemark_bench"
    measure("pg_recvlogical", ROWS, pg, server, client("pg_recvlogical", *options))
    measure("changes", ROWS, pg, server, catch_up)
    assert server.db.table("bench.orders").count_rows() == ROWS * 3 // 2


def latency(pg: Postgres, server: Tidemark) -> None:
    pg.sql(ORDERS)
    server.db.captures.create("bench", pg.url("postgres"), "orders")
    times = []
    with pg.connect() as connection:
        for key in range(500):
            connection.execute(insert(key, 1).encode())
            began = time.monotonic()
            while server.db.get("bench.orders", key) is None:
                time.sleep(0.001)
            times.append(1000 * (time.monotonic() - began))
    percentiles = statistics.quantiles(times, n=100)
    print(f"commit to readable: p50 {percentiles[49]:.0f} ms, p99 {percentiles[98]:.0f} ms; load {os.getloadavg()[0]:.1f}", flush=True)


def transaction(pg: Postgres, server: Tidemark) -> None:
    pg.sql(ORDERS)
    server.db.captures.create("bench", pg.url("postgres"), "orders")
    before = peak_mib(server.process.pid)
    pg.sql(insert(0, 5 * ROWS))
    measure("one transaction", 5 * ROWS, pg, server, lambda: server.db.captures.wait("bench"))
    print(f"peak resident memory: {before} MiB before, {peak_mib(server.process.pid)} MiB after", flush=True)
    assert server.db.table("bench.orders").count_rows() == 5 * ROWS


def idle(pg: Postgres, server: Tidemark) -> None:
    pg.sql(";".join(f"create table t{i} (id int primary key, v text); insert into t{i} values (1)" for i in range(500)))
    measure("copy of 500 tables", 500, pg, server, lambda: server.db.captures.create("bench", pg.url("postgres"), "*"))
    until("the reading connection is closed", lambda: len(pg.sql("select 1 from pg_stat_activity where application_name = 'tidemark'")) <= 3)
    time.sleep(20)
    measure("500 idle tables", 0, pg, server, lambda: time.sleep(60))


for step in rates, latency, transaction, idle:
    if step.__name__ in (sys.argv[1:] or [step.__name__]):
        with ExitStack() as stack:
            limit = ["--memory-limit", "128MiB"] if step is transaction else []  # the caches of tables would otherwise grow
            step(Postgres(stack, "shared_buffers=256MB", "max_wal_size=4GB"), Tidemark(stack, *limit))

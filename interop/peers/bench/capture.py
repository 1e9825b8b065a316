"""Measures a capture beside PostgreSQL's own clients and Debezium.

Usage: go run ./bench python venv-lake bench/capture.py [rates] [copies] [latency] [transaction] [idle]
"""

import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from peers.bench.rig import (
    Postgres,
    Tidemark,
    ask,
    figure,
    memory_mib,
    start_peer,
    tree_cpu_seconds,
)
from peers.capture.rig import until

ROWS = int(os.environ.get("CAPTURE_ROWS", "1000000"))
ORDERS = "create table orders (id bigint primary key, customer int, total numeric(12, 2), at timestamptz, status text, note text)"


def insert(first: int, count: int) -> str:
    return f"insert into orders select i, i % 9973, i / 7.0, now(), 'new', md5(i::text) from generate_series({first}, {first + count - 1}) i"


def measure(name: str, rows: int, pg: Postgres, server: Tidemark, work: Callable[[], object]) -> None:
    pids = server.pid, pg.pid
    began, before = time.monotonic(), list(map(tree_cpu_seconds, pids))
    work()
    seconds = time.monotonic() - began
    ours, theirs = (tree_cpu_seconds(pid) - used for pid, used in zip(pids, before, strict=True))
    figure("thousand/s", name, rows / seconds / 1000)
    print(f"{name}: {rows / seconds:,.0f} rows/s in {seconds:.1f} s; CPU: Tidemark {ours:.2f} s, PostgreSQL {theirs:.2f} s; load {os.getloadavg()[0]:.1f}", flush=True)


def start_debezium(stack: ExitStack, pg: Postgres, server: Tidemark) -> int:
    """Runs Kafka Connect on the slot debezium, with JSON without schemas and large batches, which are its faster settings."""
    cache = Path(os.environ["INTEROP_CACHE"])
    plugin = server.directory / "plugins" / "debezium"
    plugin.mkdir(parents=True)
    for jar in (cache / "debezium").glob("*.jar"):
        if not jar.name.startswith("jackson-"):  # a plugin shares its types with the worker's JsonConverter
            (plugin / jar.name).symlink_to(jar)
    worker = {
        "bootstrap.servers": server.kafka, "listeners": "http://127.0.0.1:0", "offset.storage.file.filename": server.directory / "offsets",
        "plugin.path": plugin.parent, "plugin.discovery": "service_load", "producer.batch.size": 1_000_000, "producer.linger.ms": 5,
    }
    for side in "key", "value":
        worker |= {f"{side}.converter": "org.apache.kafka.connect.json.JsonConverter", f"{side}.converter.schemas.enable": "false"}
    connector = {
        "name": "peer", "topic.prefix": "peer", "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "plugin.name": "pgoutput", "database.hostname": "127.0.0.1", "database.port": pg.port, "database.user": "postgres",
        "database.dbname": "postgres", "slot.name": "debezium", "publication.name": "tidemark_bench", "snapshot.mode": "no_data",
        "decimal.handling.mode": "string", "poll.interval.ms": 10,
    }
    files = {server.directory / "worker.properties": worker, server.directory / "connector.properties": connector}
    for file, settings in files.items():
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return start_peer(stack, "Connect", "java", "-Xmx1g", "-cp", cache / "kafka" / "*", "org.apache.kafka.connect.cli.ConnectStandalone", *files)


def through_debezium(pg: Postgres, server: Tidemark) -> None:
    """Times the changes from the first stored row on, which leaves out the start of the JVM."""

    def rows() -> int:
        ask("check_running", pid=connect)
        time.sleep(0.1)
        return server.db.table("peer").count_rows() if "peer" in server.db.tables() else 0

    server.run("topic", "create", "peer.public.orders", "--partitions", 1)
    server.run("ingest", "create", "peer", "--topic", "peer.public.orders", "--format", "debezium")
    with ExitStack() as stack:
        connect = start_debezium(stack, pg, server)
        until("Debezium sends a change", rows)
        left = ROWS - rows()
        measure("Debezium and an ingestion", left, pg, server, lambda: until("all changes are stored", lambda: rows() == ROWS))
        print(f"CPU of Kafka Connect, with its start: {tree_cpu_seconds(connect):.1f} s", flush=True)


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
    for slot in "peer", "debezium":
        pg.sql(f"select pg_create_logical_replication_slot('{slot}', 'pgoutput')")
    with pg.connect() as connection:
        for first in range(0, ROWS // 2, 50):
            connection.execute(f"{insert(ROWS + first, 50)}; update orders set status = 'paid' where id between {first} and {first + 49}".encode())
    [(end,)] = pg.sql("select pg_current_wal_lsn()")
    options = "-d", "postgres", "-S", "peer", "--start", "-E", end, "-f", "-", "-o", "proto_version=1", "-o", "publication_names=tidemark_bench"
    measure("pg_recvlogical", ROWS, pg, server, client("pg_recvlogical", *options))
    measure("changes", ROWS, pg, server, catch_up)
    assert server.db.table("bench.orders").count_rows() == ROWS * 3 // 2
    server.db.captures.pause("bench")
    through_debezium(pg, server)


def copies(pg: Postgres, server: Tidemark) -> None:
    """Compares first copies with COPY, by their rates and by the pages that the source fetches."""

    def pages(query: str) -> int:
        until("all connections have ended, and so reported", lambda: len(pg.sql("select 1 from pg_stat_activity where datname = 'postgres'")) == 1)
        return int(pg.sql(query)[0][0])

    def copy_all() -> None:
        clients = [subprocess.Popen(pg.client("psql", "-c", f"copy {t} to stdout"), stdout=subprocess.DEVNULL) for t in tables]
        assert {client.wait() for client in clients} == {0}

    shapes = {
        "serial": (1, "add primary key (id)"), "uuid": (1, "alter id type uuid using gen_random_uuid(), add primary key (id)"),
        "keyless": (1, "replica identity full"), "four": (4, "add primary key (id)"),
    }
    for name, (count, change) in shapes.items():
        tables = [f"{name}{i}" for i in range(count)]
        for t in tables:
            pg.sql(f"{ORDERS.replace(' primary key', '')}; {insert(0, ROWS // count)}; alter table orders rename to {t}; alter table {t} {change}")
        pg.sql("vacuum analyze")
        fetched = f"select sum(heap_blks_read + heap_blks_hit) from pg_statio_user_tables where relname ~ '^{name}'"
        measure(f"{name}, COPY", ROWS, pg, server, copy_all)
        before = pages(fetched)
        measure(f"{name}, first copy", ROWS, pg, server, partial(server.db.captures.create, name, pg.url("postgres"), tables))
        server.db.captures.delete(name)
        size = pages(f"select sum(relpages) from pg_class where relkind = 'r' and relname ~ '^{name}'")
        print(f"{name}: the copy fetched {(pages(fetched) - before) / size:.2f} times the {size} pages", flush=True)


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
    figure("p50 ms", "capture", percentiles[49])
    figure("p99 ms", "capture", percentiles[98])
    print(f"commit to readable: p50 {percentiles[49]:.0f} ms, p99 {percentiles[98]:.0f} ms; load {os.getloadavg()[0]:.1f}", flush=True)


def transaction(pg: Postgres, server: Tidemark) -> None:
    pg.sql(ORDERS)
    server.db.captures.create("bench", pg.url("postgres"), "orders")
    before = memory_mib("Peak", server.pid)
    pg.sql(insert(0, 5 * ROWS))
    measure("one transaction", 5 * ROWS, pg, server, lambda: server.db.captures.wait("bench"))
    print(f"peak resident memory: {before} MiB before, {memory_mib('Peak', server.pid)} MiB after", flush=True)
    assert server.db.table("bench.orders").count_rows() == 5 * ROWS


def idle(pg: Postgres, server: Tidemark) -> None:
    pg.sql(";".join(f"create table t{i} (id int primary key, v text); insert into t{i} values (1)" for i in range(500)))
    measure("copy of 500 tables", 500, pg, server, lambda: server.db.captures.create("bench", pg.url("postgres"), "*"))
    until("the reading connection is closed", lambda: len(pg.sql("select 1 from pg_stat_activity where application_name = 'tidemark'")) <= 3)
    time.sleep(20)
    measure("500 idle tables", 0, pg, server, lambda: time.sleep(60))


for step in rates, copies, latency, transaction, idle:
    if step.__name__ in (sys.argv[1:] or [step.__name__]):
        with ExitStack() as stack:
            limit = ["--memory-limit", "128MiB"] if step is transaction else []  # the caches of tables would otherwise grow
            step(Postgres(stack, "shared_buffers=256MB", "max_wal_size=4GB"), Tidemark(stack, *limit))

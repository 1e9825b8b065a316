"""Times usual calls that no other benchmark has, through each interface, on a small and a large table, beside a real PostgreSQL.

Usage: go run ./bench python venv bench/calls.py LARGE_ROWS ROUNDS [WORD]
With WORD, only the calls with that in their name run. `events` is a log, `users` has a primary key, and PostgreSQL has no other index.
"""

import io
import itertools
import os
import statistics
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack

import adbc_driver_flightsql.dbapi
import numpy as np
import psycopg
import pyarrow as pa
import pyarrow.csv
from peers.bench.rig import Postgres, Tidemark, ask

SMALL_ROWS = 1000
ROWS_FOR_A_TABLE = 10_000  # a larger database also has more tables

QUERIES = {
    "the first rows": "select * from events limit 10",
    "a count": "select count(*) from events",
    "a count of keys": "select count(*) from users",
    "the newest rows": "select * from events order by ts desc limit 10",
    "the newest time": "select max(ts) from events",
    "whether a row exists": "select exists (select 1 from events)",
    "distinct values": "select distinct city from events",
    "a search for text": "select id from users where name like '%-77' limit 10",
    "a join for one key": "select u.name, e.amount from users u join events e on e.id = u.id where u.id = 77",
    "the columns": "select column_name from information_schema.columns where table_name = 'events'",
}
# {n} differs in each call.
CHANGES = {
    "create and drop": ["create table made (id bigint primary key, name text)", "drop table made"],
    "a copy": ["create table copied as select * from events", "drop table copied"],
    "an update by another column": ["update users set city = 'c{n}' where name = 'name-77'"],
    "a new column": ["alter table users add column c{n} int"],
}

Run = Callable[[str], object]


def rows_of(count: int) -> pa.Table:
    ids = np.arange(count)
    return pa.table(
        {
            "id": ids,
            "ts": pa.array(1_700_000_000_000_000 + ids * 1000, pa.timestamp("us")),
            "name": [f"name-{n}" for n in range(count)],
            "city": [f"city-{n % 50}" for n in range(count)],
            "amount": np.random.default_rng(1).random(count),
        }
    )


def load_postgres(connection: psycopg.Connection, rows: pa.Table) -> None:
    text = io.BytesIO()
    pyarrow.csv.write_csv(rows, text)
    for table, key in (("events", ""), ("users", "primary key")):
        connection.execute(f"create table {table} (id bigint {key}, ts timestamp, name text, city text, amount float8)")
        with connection.cursor().copy(f"copy {table} from stdin (format csv, header)") as copy:
            copy.write(text.getvalue())
    connection.execute("vacuum analyze")


def through(cursor: psycopg.Cursor | adbc_driver_flightsql.dbapi.Cursor) -> Run:
    def run(statement: str) -> None:
        cursor.execute(statement)
        if cursor.description:
            cursor.fetchall()

    return run


def median_ms(run: Run, statements: list[str], rounds: int, prepare: Callable[[], int]) -> float:
    """The first call is not counted."""
    times = []
    for _ in range(rounds + 1):
        turn = prepare()
        began = time.perf_counter()
        for statement in statements:
            run(statement.format(n=turn))
        times.append(time.perf_counter() - began)
    return 1000 * statistics.median(times[1:])


def measure(count: int, rounds: int, word: str) -> None:
    with ExitStack() as stack:
        address = ask("free_address")
        server = Tidemark(stack, "--postgres-listen", address, "--sql-python", sys.executable)
        rows = rows_of(count)
        server.db.write("events", rows)
        server.db.write("users", rows, primary_key=["id"])
        postgres = stack.enter_context(psycopg.connect(Postgres(stack, "fsync=on").url("postgres"), autocommit=True))
        load_postgres(postgres, rows)
        for n in range(count // ROWS_FOR_A_TABLE):
            server.db.create_table(f"other{n}", rows.schema)
            postgres.execute(f"create table other{n} (like events)")
        wire = stack.enter_context(psycopg.connect(f"postgres://ana@{address}/tidemark", autocommit=True))
        flight = stack.enter_context(adbc_driver_flightsql.dbapi.connect(f"grpc://{server.flight}", autocommit=True))
        command = [os.environ["TIDEMARK"], "sql", "--flight", server.flight]
        writers: dict[str, Run] = {"PostgreSQL": through(postgres.cursor()), "psycopg": through(wire.cursor())}
        readers: dict[str, Run] = writers | {
            "Flight SQL": through(stack.enter_context(flight.cursor())),
            "HTTP": lambda query: urllib.request.urlopen(f"http://{server.http}/v0/sql", query.encode(), timeout=60).read(),
            "db.sql": lambda query: server.db.sql(query).fetchall(),
            "tidemark sql": lambda query: subprocess.run([*command, query], check=True, capture_output=True),
        }
        print(f"\n| ms, {count:,} rows |", *(f"{name} |" for name in readers))
        print("|---|" + "---:|" * len(readers))
        calls = [(name, [query], readers) for name, query in QUERIES.items()]
        calls += [(name, statements, writers) for name, statements in CHANGES.items()]
        turns = itertools.count()

        def prepare() -> int:
            """Changes both tables, so that no result comes from a cache."""
            server.db.write("events", rows[:1])
            server.db.write("users", rows[:1].set_column(4, "amount", [[time.time()]]))
            return next(turns)

        for name, statements, interfaces in calls:
            if word in name:
                cells = [f"{median_ms(run, statements, rounds, prepare):.1f} |" for run in interfaces.values()]
                print(f"| {name} |", *cells, flush=True)


if __name__ == "__main__":
    for size in (SMALL_ROWS, int(sys.argv[1])):
        measure(size, int(sys.argv[2]), "".join(sys.argv[3:]))

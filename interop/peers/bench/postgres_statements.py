"""Measures the CPU and the elapsed time of small statements that change rows, beside a real PostgreSQL.

Usage: go run ./bench python venv bench/postgres_statements.py STATEMENTS ROUNDS [KIND...]
psycopg sends each kind STATEMENTS times to a primary-key table. PostgreSQL has no buckets, so its rows for those are alike.
"""

import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack
from itertools import product

import psycopg
import pyarrow as pa
from peers.bench.rig import Postgres, Tidemark, ask, figure, tree_cpu_seconds

SCHEMA = pa.schema([("id", pa.int64()), ("n", pa.int64())])

Work = Callable[[psycopg.Cursor, int], object]


def insert(rows: int) -> Work:
    statement = "insert into stock values " + ", ".join(["(%s, %s)"] * rows)
    return lambda cursor, turn: cursor.execute(statement, [value for row in range(rows) for value in (turn * rows + row, row)])


def insert_many(cursor: psycopg.Cursor, turn: int) -> None:
    cursor.executemany("insert into stock values (%s, %s)", [(turn * 100 + row, row) for row in range(100)])


def by_key(statement: str) -> Work:
    return lambda cursor, turn: cursor.execute(statement, [-1 - turn])


# Each has its number of buckets.
KINDS: dict[str, tuple[int, Work]] = {
    "10 rows for one bucket": (1, insert(10)),
    "10 rows for four buckets": (4, insert(10)),
    "100 rows": (1, insert(100)),
    "100 rows by executemany": (1, insert_many),
    "INSERT of a row": (4, insert(1)),
    "UPDATE by key": (4, by_key("update stock set n = 7 where id = %s")),
    "DELETE by key": (4, by_key("delete from stock where id = %s")),
}


def main(statements: int, rounds: int, kinds: list[str]) -> None:
    with ExitStack() as stack:
        address = ask("free_address")
        postgres = Postgres(stack, "fsync=on")
        server = Tidemark(stack, "--postgres-listen", address)
        systems = {"Tidemark": (f"postgres://ana@{address}/tidemark", server.pid), "PostgreSQL": (postgres.url("postgres"), postgres.pid)}
        found = defaultdict(list)
        for _, kind, system in product(range(rounds), kinds, systems):
            url, pid = systems[system]
            buckets, work = KINDS[kind]
            with psycopg.connect(url, autocommit=True) as connection, connection.cursor() as cursor:
                if system == "Tidemark":
                    server.db.create_table("stock", SCHEMA, primary_key=["id"], buckets=buckets)
                else:
                    cursor.execute("create table stock (id int8 primary key, n int8)")
                cursor.executemany("insert into stock values (%s, 0)", [[-1 - turn] for turn in range(statements)])
                before = tree_cpu_seconds(pid)
                began = time.perf_counter()
                for turn in range(statements):
                    work(cursor, turn)
                    assert cursor.rowcount > 0
                elapsed = time.perf_counter() - began
                seconds = {"µs of CPU": tree_cpu_seconds(pid) - before, "elapsed µs": elapsed}
                cursor.execute("drop table stock")
            for unit, total in seconds.items():
                found[f"{kind}, {unit}", system].append(1e6 * total / statements)
                figure(f"{kind}, {unit}", system, 1e6 * total / statements)
        print("| | Tidemark | PostgreSQL |\n|---|---|---|")
        for what in dict.fromkeys(what for what, _ in found):
            print(f"| {what} |", *(f"{statistics.median(found[what, system]):.0f} |" for system in systems))


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:] or list(KINDS))

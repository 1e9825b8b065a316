"""Compares SQL on a cluster with DuckDB on the same rows: through the lake's files, over Flight, and by Flight SQL.

Arguments: the nodes, the authority's file, the password of alice and bob, a directory from sql/tpch.py, and FIRST:END of the seeds.
With two seeds, only every fourth query of TPC-H runs. alice may do everything with tables, and bob may only describe them.
"""

import atexit
import datetime as dt
import json
import logging
import math
import random
import sys
import threading
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path
from typing import Any
from unittest import mock

import adbc_driver_flightsql.dbapi as adbc
import duckdb
import pyarrow as pa
import tidemark
from adbc_driver_flightsql import DatabaseOptions
from pyarrow import flight

NODES = sys.argv[1].split(",")
CA, PASSWORD, TPCH = sys.argv[2:5]
SEEDS = range(*map(int, sys.argv[5].split(":")))
STEPS = 14
EPOCH = dt.datetime(1970, 1, 1)
# Each type has its values, and what it can be widened to. Sums of the floats are exact in any order.
TYPES: dict[pa.DataType, tuple[list[Any], list[pa.DataType]]] = {
    pa.int8(): ([-128, -1, 0, 5, 127], [pa.int16(), pa.int64(), pa.float64(), pa.string()]),
    pa.int16(): ([-300, 0, 5, 300], [pa.int64(), pa.decimal128(22, 2)]),
    pa.int64(): ([-(2**63), -1, 5, 2**53 + 1], [pa.decimal128(22, 2), pa.string()]),
    pa.uint64(): ([0, 5, 2**63, 2**64 - 1], []),
    pa.float32(): ([-1.5, 0.0, 5.0, math.nan], [pa.float64()]),
    pa.float64(): ([-math.inf, 0.25, 5.0, math.nan], []),
    pa.decimal128(9, 2): ([Decimal(text) for text in ("-1.29", "0.00", "1.28", "5.00")], [pa.decimal128(22, 2)]),
    pa.decimal128(22, 2): ([Decimal(text) for text in ("-1e19", "-0.01", "2.56", "1e19")], []),
    pa.string(): (["", "5", "a", "A", "é", "z" * 100], []),
    pa.bool_(): ([False, True], []),
    pa.date32(): ([dt.date(1969, 12, 31), dt.date(2024, 2, 29)], []),
    pa.timestamp("ms"): ([EPOCH + dt.timedelta(milliseconds=n) for n in (-1, 0, 10**12)], [pa.timestamp("us")]),
    pa.timestamp("us"): ([EPOCH + dt.timedelta(microseconds=n) for n in (-1, 1, 10**15)], []),
}
check = unittest.TestCase()
check.maxDiff = 2000


def connect(node: str, user: str = "alice") -> tidemark.Database:
    return tidemark.connect(node, ca=CA, user=user, password=PASSWORD)


def without_files(node: str) -> tidemark.Database:
    db = connect(node)
    with mock.patch.dict(sys.modules, {"tidemark._engine.lake.filesystem": None}):  # as without fsspec
        db.sql("select 1")
    return db


def by_flight_sql(node: str) -> Callable[[str], pa.Table]:
    login = {"username": "alice", "password": PASSWORD}
    login[DatabaseOptions.TLS_ROOT_CERTS.value] = Path(CA).read_text(encoding="utf-8")

    connection = adbc.connect(f"grpc+tls://{node}", login, autocommit=True)
    atexit.register(connection.close)

    def run(query: str) -> pa.Table:
        with connection.cursor() as cursor:
            cursor.execute(query)
            return cursor.fetch_arrow_table()

    return run


def comparable(rows: pa.Table) -> list[tuple[str, ...]]:
    def text(value: Any) -> str:
        return f"{value + 0.0:.10g}" if isinstance(value, float) else repr(value)

    return sorted(zip(*(map(text, column.to_pylist()) for column in rows.columns), strict=True))


class Fallbacks(logging.Handler):
    """Counts the tables that could have been read from files, and were not."""

    count = 0

    def emit(self, record: logging.LogRecord) -> None:
        self.count += "fsspec" not in record.getMessage()


oracle = duckdb.connect()
lakes = [connect(node) for node in NODES]
flights = [without_files(node) for node in NODES]
flight_sqls = [by_flight_sql(node) for node in NODES]
fallbacks = Fallbacks()
logging.getLogger("tidemark").addHandler(fallbacks)
logging.getLogger("tidemark").setLevel(logging.INFO)


def compare(query: str, node: int) -> None:
    want = oracle.sql(query).to_arrow_table()
    for way, db in ("lake", lakes[node]), ("Flight", flights[node]):
        got = db.sql(query).to_arrow_table()
        check.assertEqual((got.schema, comparable(got)), (want.schema, comparable(want)), f"{way}: {query}")
    check.assertEqual(comparable(flight_sqls[node](query)), comparable(want), f"Flight SQL: {query}")


def action(name: str, /, **body: Any) -> Any:
    return lakes[0]._connection.action(name, **body)


def tpch() -> None:
    """The last rows of each table are only in its log. Half of the tables have a key, and rows that were wrong at first."""
    definition = json.loads(Path(TPCH, "tpch.json").read_text(encoding="utf-8"))
    db = lakes[0]
    for at, (table, key) in enumerate(definition["keys"].items()):
        oracle.read_parquet(str(Path(TPCH, f"{table}.parquet"))).create(table)
        rows = oracle.table(table).to_arrow_table()
        tenth = rows.num_rows // 10 + 1
        options: dict[str, Any] = {"lake": True, "lake_freshness": dt.timedelta(days=1), "buckets": 3}
        if at % 2:
            wrong = rows.slice(0, 2 * tenth).select(key)
            db.write(
                table,
                pa.concat_tables([rows.slice(2 * tenth), wrong], promote_options="default"),
                primary_key=key,
                **options,
            )
            action("sync_table", name=table)
            db.write(table, rows.slice(tenth, tenth))
        else:
            db.write(table, rows.slice(tenth), **options)
        action("sync_table", name=table)
        db.write(table, rows.slice(0, tenth))
    for at, query in enumerate(definition["queries"][:: 1 if len(SEEDS) > 2 else 4]):
        compare(query, at % len(NODES))
    check.assertEqual(fallbacks.count, 0)


class RandomTable:
    """A table of the cluster, and one of the oracle that gets the same changes."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.name = f"t{seed}"
        self.keyed = seed % 2 == 1
        self.columns = {f"c{n}": self.random.choice(list(TYPES)) for n in range(4)}
        self.names = len(self.columns)  # that have been used
        self.written = 0
        self.options: dict[str, Any] = {"buckets": self.random.choice([1, 1, 5])}
        if self.random.random() < 0.4:
            self.options["partition_by"] = "p"
        if self.keyed:
            self.options["primary_key"] = ["id", "p"]
        elif self.random.random() < 0.5:
            self.options["log_retention"] = dt.timedelta(milliseconds=1)
        self.db().create_table(self.name, self.schema(), lake=True, lake_freshness=dt.timedelta(days=1), **self.options)
        oracle.from_arrow(self.schema().empty_table()).create(self.name)

    def db(self) -> tidemark.Database:
        return self.random.choice(lakes)

    def schema(self) -> pa.Schema:
        return pa.schema({"id": pa.int64(), "p": pa.int32()} | self.columns)

    def column(self) -> str:
        return self.random.choice(list(self.columns))

    def new_name(self) -> str:
        self.names += 1
        return f"c{self.names}"

    def some_keys(self) -> dict[str, list[int]]:
        count = self.random.choice([1, 10, 60])
        ids = self.random.sample(range(200), count) if self.keyed else list(range(self.written, self.written + count))
        return {"id": ids, "p": [n % 3 for n in ids]}

    def write(self) -> None:
        keys = self.some_keys()
        self.written += len(keys["id"])
        values = {}
        for name, kind in self.columns.items():
            choices = self.random.sample([None, *TYPES[kind][0]], 2)  # so that statistics rule out some files
            values[name] = self.random.choices(choices, k=len(keys["id"]))
        rows = pa.table(keys | values, self.schema())
        self.db().write(self.name, rows)
        oracle.sql(f"DELETE FROM {self.name} WHERE id IN {keys['id']}")
        oracle.from_arrow(rows).insert_into(self.name)

    def delete(self) -> None:
        placements = action("describe_table", name=self.name)["buckets"]
        if "partition_by" in self.options and placements and self.random.random() < 0.4:
            key = self.random.choice(placements)["partition_key"]
            self.db().drop_partition(self.name, key)
            oracle.sql(f"DELETE FROM {self.name} WHERE {key}")
        elif self.keyed:
            keys = self.some_keys()
            self.db().delete(self.name, list(zip(*keys.values(), strict=True)))
            oracle.sql(f"DELETE FROM {self.name} WHERE id IN {keys['id']}")
        elif len(placements) == 1 and "partition_by" not in self.options:  # where ids are offsets
            offset = self.random.randint(0, self.written)
            leader = action("find_leader", bucket=placements[0]["bucket"])["address"]
            connect(leader)._connection.action("trim", bucket=placements[0]["bucket"], offset=offset)
            oracle.sql(f"DELETE FROM {self.name} WHERE id < {offset}")

    def alter(self) -> None:
        old = self.column()
        wider = TYPES[self.columns[old]][1]
        if wider and self.random.random() < 0.7:
            self.columns[old] = self.random.choice(wider)
            self.db().alter_table(self.name, widen={old: self.columns[old]})
            oracle.sql(f"ALTER TABLE {self.name} ALTER {old} TYPE {self.sql_type(old)}")
        elif self.random.random() < 0.5:
            new = self.new_name()
            self.db().alter_table(self.name, rename={old: new})
            self.columns = {new if name == old else name: kind for name, kind in self.columns.items()}
            oracle.sql(f"ALTER TABLE {self.name} RENAME {old} TO {new}")
        else:  # the name comes back, without its values
            del self.columns[old]
            self.columns[old] = self.random.choice(list(TYPES))
            self.db().alter_table(self.name, drop=[old])
            self.db().alter_table(self.name, add={old: self.columns[old]})
            oracle.sql(f"ALTER TABLE {self.name} DROP {old}; ALTER TABLE {self.name} ADD {old} {self.sql_type(old)}")

    def sql_type(self, column: str) -> str:
        return str(oracle.from_arrow(self.schema().empty_table().select([column])).types[0])

    def sync(self) -> None:
        action("sync_table", name=self.name)

    def compact(self) -> None:
        """Makes enough small files for a merge."""
        for _ in range(5):
            self.write()
            self.sync()

    def condition(self) -> str:
        column = self.column()
        value = f"'{self.random.choice(TYPES[self.columns[column]][0])}'::{self.sql_type(column)}"
        operator = self.random.choice(["=", "<>", "<", "<=", ">", ">=", "is distinct from"])
        single = self.random.choice([f"{column} {operator} {value}"] * 4 + [f"{column} is null", "p = 1", "id < 50"])
        return (
            single
            if self.random.random() < 0.6
            else f"({single} {self.random.choice(['and', 'or'])} {self.condition()})"
        )

    def query(self) -> str:
        table, a, b, where = self.name, self.column(), self.column(), self.condition()
        return self.random.choice([
            f"select * from {table}",
            f"select * from {table} where {where}",
            f"select count(*) from {table} where {where}",
            f"select {a}, count(*), min({b}), max({b}), sum(id) from {table} group by 1",
            f"select id, {a} from {table} where {where} order by id desc limit 7",
            f"select x.id, count(y.{b}) from {table} x join (from {table} where {where}) y using ({a}) group by 1",
        ])  # fmt: skip

    def run(self) -> None:
        self.write()
        self.sync()
        for _ in range(STEPS):
            self.random.choices([self.write, self.delete, self.alter, self.sync, self.compact], [4, 3, 3, 3, 1])[0]()
            compare(self.query(), self.random.randrange(len(NODES)))
        self.db().drop_table(self.name)


def one_state_during_writes() -> None:
    """Each write gives all keys of a bucket the next value, so a mix of two states would show."""
    db = lakes[0]
    db.write("moving", {"id": range(50), "v": [0] * 50}, primary_key="id", lake=True)
    acknowledged = 0
    done = threading.Event()

    def write() -> None:
        nonlocal acknowledged
        while not done.is_set():
            db.write("moving", {"id": range(50), "v": [acknowledged + 1] * 50})
            acknowledged += 1
            if acknowledged % 3 == 0:
                action("sync_table", name="moving")

    query = "select count(*), min(x.v), max(y.v) from moving x join moving y using (id)"
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            while acknowledged < 10 and not writer.done():
                before = acknowledged
                ((count, low, high),) = lakes[before % len(NODES)].sql(query).fetchall()
                check.assertTrue(count == 50 and before <= low == high, (before, count, low, high))
        finally:
            done.set()
        writer.result()


def no_byte_without_the_right_to_read() -> None:
    plan = action("plan_files", name="orders")
    file = plan["files"][0]
    ticket = {"op": "read_file", "table": plan["table"], "file": file["name"], "offset": 0, "length": 4}
    path = f"tidemark://{plan['table']}/{file['bytes']}/{file['name']}"
    other = action("describe_table", name="part")["id"]
    for node, alice in zip(NODES, lakes, strict=True):
        check.assertEqual(alice.sql(f"select count(*) from read_parquet('{path}')").fetchall(), [(file["rows"],)])
        bob = connect(node, "bob")
        for query in "select count(*) from orders", f"from read_parquet('{path}')":
            with check.assertRaisesRegex(Exception, "not authorized"):
                bob.sql(query).fetchall()
        for name, body in ("plan_files", {}), ("hold_files", {"version": plan["version"]}):
            alice._connection.action(name, name="orders", **body)
            with check.assertRaises(tidemark.PermissionDeniedError):
                bob._connection.action(name, name="orders", **body)
        with check.assertRaises(flight.FlightUnauthenticatedError):
            bob._connection.client(node).do_get(flight.Ticket(json.dumps(ticket))).read_all()
        with check.assertRaisesRegex(Exception, "no longer has"):  # a file is found only through its own table
            alice.sql(f"from read_parquet('tidemark://{other}/{file['bytes']}/{file['name']}')")


tpch()
no_byte_without_the_right_to_read()
for seed in SEEDS:
    print("seed", seed, flush=True)
    RandomTable(seed).run()
print(fallbacks.count, "of", STEPS * len(SEEDS), "random queries fell back to Flight")
check.assertLess(fallbacks.count, STEPS * len(SEEDS) / 2)
one_state_during_writes()

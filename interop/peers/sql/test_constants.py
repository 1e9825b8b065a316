"""A constant or a text parameter has one meaning, with and without DuckDB. Runs against the server at $TIDEMARK_FLIGHT."""

import os
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

import adbc_driver_flightsql.dbapi as adbc
import duckdb
import tidemark
from peers.postgres.spellings import CONSTANTS, EXTREMES, SPELLINGS

TEXTS = {kind: list(spellings) for kinds, spellings in SPELLINGS.items() for kind in kinds}
TEXTS["bytea[]"] = ['{ab,""}']  # DuckDB's dialect refuses PostgreSQL's hex, which it would misread
KINDS = list(dict.fromkeys([*TEXTS, *EXTREMES, *CONSTANTS]))


def connect() -> adbc.Connection:
    return adbc.connect("grpc://" + os.environ["TIDEMARK_FLIGHT"], autocommit=True)


def stored_values(kind: str) -> list[tuple[str, dict[str, str | None]]]:
    """Returns each constant for a type, with the value that each way has stored, or None if that has refused it."""
    table = f"constants_{KINDS.index(kind)}"
    texts = [*TEXTS.get(kind, ()), *EXTREMES.get(kind, ())]
    constants = [*(f"'{each}'" for each in texts), *CONSTANTS.get(kind, ())]
    ways: list[list[str]] = [[] for _ in constants]
    with connect() as connection, connection.cursor() as cursor, tidemark.connect() as db:
        db.sql("set TimeZone = 'UTC'")
        cursor.execute(f"create table {table} (way text, id int, value {kind})")

        def insert(way: str, run: Callable[[str, Any], object], at: int, value: str, parameters: Any = None, ending: str = "") -> None:
            ways[at].append(way)
            with suppress(adbc.ProgrammingError, tidemark.InvalidError, duckdb.DataError, duckdb.ProgrammingError):
                run(f"insert into {table} values ('{way}', {at}, {value}) {ending}", parameters)

        for at, constant in enumerate(constants):
            insert("direct", cursor.execute, at, constant)
            insert("db.sql", db.sql, at, constant)
        for at, text in enumerate(texts):
            insert("Flight SQL parameter", cursor.execute, at, "?", [text], "returning id" if at % 2 else "")
            insert("db.sql parameter", db.sql, at, "?", [text])
        stored = {(way, at): value for way, at, value in db.sql(f"select way, id, value::text from {table}").fetchall()}
    assert stored, kind
    return [(constant, {way: stored.get((way, at)) for way in ways[at]}) for at, constant in enumerate(constants)]


class ConstantTest(unittest.TestCase):
    def setUp(self) -> None:
        self.cursor = self.enterContext(self.enterContext(connect()).cursor())
        self.db = self.enterContext(tidemark.connect())

    def test_each_way_stores_the_value_that_needs_no_worker_or_refuses_it_too(self) -> None:
        with ThreadPoolExecutor(8) as pool:  # each statement waits for the object store
            for kind, outcomes in zip(KINDS, pool.map(stored_values, KINDS), strict=True):
                for constant, values in outcomes:
                    with self.subTest(kind, constant=constant):
                        self.assertEqual(len(set(values.values())), 1, values)

    def test_a_change_of_rows_reads_its_parameters_in_the_same_way(self) -> None:
        self.cursor.execute("create table changed (id int primary key, tags text[], is_on boolean)")
        self.cursor.executemany("insert into changed values (?, ?, ?)", [(1, "{a}", "off"), (2, "{b}", "off")])
        self.cursor.executemany("update changed set tags = ?, is_on = ? where id + 0 = ?", [("{x,y}", "on", 1)])
        merge = "merge into changed using (values (2)) s(k) on id = k when matched then update set tags = $2, is_on = $1"
        self.cursor.execute(merge, ["on", "{z}"])
        self.assertEqual(self.db.sql("from changed order by id").fetchall(), [(1, ["x", "y"], True), (2, ["z"], True)])

    def test_a_merge_keeps_zero_and_minus_zero_apart(self) -> None:
        self.cursor.execute("create table zeros (id int primary key, a float8, b float8)")
        self.cursor.execute("insert into zeros values (1, 1, 1), (2, 1, 1), (3, 1, 1), (4, 1, 1)")
        merge = "merge into zeros using (values ({})) s(k) on id = k when matched then update set a = {}, b = {}".format
        self.cursor.execute(merge(1, "'0'", "'-0'"))
        self.cursor.execute(merge(2, "?", "?"), [0.0, -0.0])
        self.db.sql(merge(3, "'0'", "'-0'"))
        self.db.sql(merge(4, "?", "?"), [0.0, -0.0])
        self.assertEqual(self.db.sql("select a::text, b::text from zeros").fetchall(), [("0.0", "-0.0")] * 4)


if __name__ == "__main__":
    unittest.main()

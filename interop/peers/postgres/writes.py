"""Sends the same CREATE TABLE, INSERT and COPY FROM to the PostgreSQL listener and to a real PostgreSQL.

$TEST_SEED chooses the input. The listener must store what PostgreSQL stores, and may refuse only unusual input.
"""

import os
import random
import sys
import unittest
from contextlib import closing
from itertools import cycle, product
from typing import Any

import pandas as pd
import psycopg
import psycopg2
import sqlalchemy
from peers.capture.rig import Scene, hold_port
from peers.postgres.spellings import CONSTANTS, EXTREMES, SPELLINGS
from peers.postgres.values import COLUMNS, PIECES, VALUES, copy_out, text

SEED = int(os.environ.get("TEST_SEED") or "1")
FORMATS = ["", "(delimiter ';', null 'NULL')", "csv header", "(format csv, delimiter ';', quote '''', escape '\\', null 'a')"]
# Each gives the row 1 or 2 its values. Only the first two need no worker.
ASSIGNMENTS = [
    "insert into t (id, {columns}) values (2, {values})",
    "update t set {pairs} where id = 1",
    "insert into t (id, {columns}) values (2, {values}) returning {columns}",
    "update t set {pairs} where city = 'Bergen' returning {columns}",
    "insert into t (id, city, {columns}) values (2, upper('x'), {values})",
    "insert into t ({columns}, id) select {values}, id + 1 from t",
    "insert into t (id, {columns}) values (1, {values}) on conflict (id) do update set {excluded} where t.city is not null",
    "merge into t using (values (1)) s(k) on id = k when matched then update set {pairs}",
    "merge into t using (values (2)) s(k) on id = k when not matched then insert (id, {columns}) values (k, {values})",
]


def assignment(form: str, constants: dict[str, str]) -> bytes:
    """Takes one of ASSIGNMENTS, and the constants by their columns."""
    return form.format(
        columns=", ".join(constants),
        values=", ".join(constants.values()),
        pairs=", ".join(f"{column} = {constant}" for column, constant in constants.items()),
        excluded=", ".join(f"{column} = excluded.{column}" for column in constants),
    ).encode()


def first_row(cursor: psycopg.Cursor[Any]) -> list[bytes | None]:
    """Returns its values as they were sent."""
    result = cursor.pgresult
    assert result is not None
    return [result.get_value(0, at) for at in range(result.nfields)]


def copy_in(db: psycopg.Connection[Any], statement: str, data: bytes, piece: int = 1 << 16) -> None:
    with db.cursor().copy(statement.encode()) as copy:
        for at in range(0, len(data), piece):
            copy.write(data[at : at + piece])


class Writes(Scene):
    def start(self, *flags: str) -> None:
        port = hold_port(self.stack)
        self.use_own_tidemark("--postgres-listen", f"127.0.0.1:{port}", *flags)
        self.urls = [self.pg.url(self.name), f"postgres://ana@127.0.0.1:{port}/tidemark"]
        self.theirs, self.ours = (self.stack.enter_context(psycopg.connect(url, autocommit=True)) for url in self.urls)
        self.both("set time zone 'America/St_Johns'")

    def both(self, statement: str, values: Any = None) -> None:
        tags = [db.execute(statement.encode(), values).statusmessage for db in (self.theirs, self.ours)]
        self.assertEqual(*tags)

    def recreate(self, columns: str) -> None:
        self.both("drop table if exists t")
        self.both(f"create table t ({columns})")

    def assert_same_rows(self) -> None:
        for ours, theirs in zip(sorted(copy_out(self.ours, "t")), sorted(copy_out(self.theirs, "t")), strict=True):
            self.assertEqual(ours, theirs, f"seed {SEED}")

    def is_stored(self, statement: str, data: str | None = None) -> bool:
        """Sends PostgreSQL what the listener has taken."""
        for db in self.ours, self.theirs:
            try:
                if data is None:
                    db.execute(statement.encode())
                else:
                    copy_in(db, statement, data.encode(), 3)
            except (psycopg.DataError, psycopg.ProgrammingError) as error:
                self.assertIs(db, self.ours, f"only PostgreSQL refuses {statement} {data!r}: {error}")
                self.assertRegex(str(error), r"(?s)^(line|row) \d+: .*No row was stored$")
                return False
        return True

    def test_what_drivers_and_postgres_write_is_stored_without_a_worker(self) -> None:
        self.start("--sql=false")
        r = random.Random(SEED)
        rows = [[None if r.random() < 0.1 else value(r) for value in VALUES.values()] for _ in range(1500)]
        for mark in "%t", "%s":
            with self.subTest(mark):
                self.recreate(COLUMNS)
                marks = f"({', '.join([mark] * len(VALUES))})"
                self.both(f"insert into t values {', '.join([marks] * len(rows))}", [value for row in rows for value in row])
                self.assert_same_rows()
        with self.subTest("literals"):
            self.recreate(COLUMNS)
            with closing(psycopg2.connect(self.urls[0])) as quoter:
                self.both("insert into t values " + ", ".join(quoter.cursor().mogrify(marks, row).decode() for row in rows))
            self.assert_same_rows()
        for options in *FORMATS, "binary":
            with self.subTest(options):
                data = b"".join(copy_out(self.theirs, "t", options))
                self.recreate(COLUMNS)
                for db in self.theirs, self.ours:
                    copy_in(db, f"copy t from stdin {options}", data, r.randrange(1, 9000))
                self.assert_same_rows()

    def test_extreme_values_are_the_same_in_text_and_binary(self) -> None:
        self.start("--sql=false")
        for (kind, values), options in product(EXTREMES.items(), ["", "binary"]):
            with self.subTest(kind, options=options):
                self.recreate(f"value {kind}")
                self.both("set time zone 'UTC'")
                self.theirs.execute(f"insert into t select unnest(%s::text[])::{kind}".encode(), [values])
                copy_in(self.ours, f"copy t from stdin {options}", b"".join(copy_out(self.theirs, "t", options)))
                self.assert_same_rows()

    def test_a_binary_value_that_a_column_cannot_hold_is_refused(self) -> None:
        self.start("--sql=false")
        for kind, value in [
            ("numeric(9, 2)", "9999999.995"), ("numeric(9, 2)", "'NaN'::numeric"), ("numeric(9, 2)", "1e131000"), ("time", "time '24:00'"),
            ("timestamp", "timestamp '294276-01-01'"), ("timestamp(0)", "timestamp '2026-01-01 00:00:00.5'"), ("bigint", "1"),
            ("int[]", "'[0:0]={1}'::int[]"), ("int[]", "'{{1},{2}}'::int[]"), ("int[]", "'{1.5}'::real[]"), ("text", "1"), ("json", "'{'::text"),
        ]:
            with self.subTest(kind, value=value), self.assertRaisesRegex(psycopg.DataError, "^row 1: .*No row was stored"):
                self.recreate(f"value {kind}")
                copy_in(self.ours, "copy t from stdin binary", b"".join(copy_out(self.theirs, f"(select {value})", "binary")))

    def test_nulls_can_be_forced(self) -> None:
        self.start("--sql=false")
        self.recreate('a text, b text, "C" text, d text')
        self.assertTrue(self.is_stored('copy t from stdin (format csv, force_null (b, d), force_not_null ("C", d))', ',,,\n"","","",""\n'))
        self.assert_same_rows()

    def test_random_lines_are_divided_as_in_postgres_or_refused(self) -> None:
        self.start("--sql=false")
        r = random.Random(SEED)
        pieces = [*(piece for piece in PIECES if piece != "\r"), '"', '""', "\\x4", "\\101", "\\377", "\\0", "\\v", "\\u"]
        for options, delimiter in zip(FORMATS, "\t;,;", strict=True):
            self.recreate("a text, b text")
            stored = 0
            for _ in range(150):
                lines = [delimiter.join("".join(r.choices(pieces, k=r.randrange(3))) for _ in "ab") for _ in range(2)]
                stored += self.is_stored(f"copy t from stdin {options}", "\n".join(lines) + r.choice(["", "\n", "\n\\.\n"]))
            self.assertGreater(stored, 20)
            self.assert_same_rows()

    def test_a_spelling_has_the_meaning_that_postgres_gives_it_or_is_refused(self) -> None:
        self.start("--sql=false")
        for kinds, spellings in SPELLINGS.items():
            for kind in kinds:
                self.recreate(f"written text, value {kind}")
                for spelling in spellings:
                    with self.subTest(kind, spelling=spelling):
                        self.is_stored("copy t from stdin (format csv, quote '|')", f"|{spelling}|,|{spelling}|\n")
                        constants = [f"'{spelling}'::{cast}" for cast in kinds if not cast.startswith("text")]
                        if spelling.lstrip("-").replace(".", "").replace("e", "").isdigit():
                            constants.append(spelling)
                        for constant in constants:
                            self.is_stored(f"insert into t values ($${constant}$$, {constant})")
                with self.subTest(kind):
                    self.assert_same_rows()

    def code_of(self, form: str, constants: dict[str, str], values: Any) -> str | None:
        """Returns the SQLSTATE with which the listener refuses an assignment, or None."""
        try:
            self.ours.execute(assignment(form, constants), values)
        except psycopg.DatabaseError as error:
            return error.sqlstate
        return None

    def assert_same_in_each_statement(self, kind: str, constants: list[str], values: Any = None) -> None:
        """Each constant has PostgreSQL's value in all of ASSIGNMENTS, or is refused with and without a worker."""
        by_column = {f"v{at}": constant for at, constant in enumerate(constants)}
        self.recreate(f"id int primary key, city text, {', '.join(f'{column} {kind}' for column in by_column)}")
        self.both("insert into t (id, city) values (1, 'Bergen')")
        taken = {}
        for form, (column, constant) in zip(cycle(ASSIGNMENTS[2:4]), by_column.items()):
            if code := self.code_of(ASSIGNMENTS[1], {column: constant}, values):
                with self.subTest(kind, refused=constant, values=values):
                    self.assertEqual(self.code_of(form, {column: constant}, values), code)
            else:
                taken[column] = constant
        self.assertTrue(taken, f"{kind} takes none of {constants}")
        wanted = first_row(self.theirs.execute(assignment(ASSIGNMENTS[3], taken), values))
        for form in ASSIGNMENTS:
            self.ours.execute("delete from t where id in (1, 2)")
            self.ours.execute("insert into t (id, city) values (1, 'Bergen')")
            with self.subTest(kind, form=form, values=values):
                returned = self.ours.execute(assignment(form, taken), values)
                stored = self.ours.execute(f"select {', '.join(taken)} from t order by id desc limit 1".encode())
                for got in (returned, stored) if returned.description else (stored,):
                    self.assertEqual(list(zip(taken.values(), first_row(got), strict=True)), list(zip(taken.values(), wanted, strict=True)))

    def test_a_constant_means_the_same_whatever_else_its_statement_has(self) -> None:
        self.start("--sql-python", sys.executable)
        spellings = {kind: texts for kinds, texts in SPELLINGS.items() for kind in kinds}
        for kind in dict.fromkeys([*spellings, *EXTREMES, *CONSTANTS]):
            quoted = [f"'{text}'" for text in [*spellings.get(kind, ()), *EXTREMES.get(kind, ())]]
            with self.subTest(kind):
                self.assert_same_in_each_statement(kind, [*quoted, *CONSTANTS.get(kind, ())])

    def test_a_parameter_means_the_same_whatever_else_its_statement_has(self) -> None:
        self.start("--sql-python", sys.executable)
        r = random.Random(SEED)
        texts = {"boolean": "on", "interval": "-1 days +02:00:00", "bytea": r"\x4142", "timestamp": "2026-01-02 03:04:05+01", "text[]": "{x,y}"}
        for kind in dict.fromkeys([*VALUES, *texts]):
            values = {"typed": VALUES[kind](r)} if kind in VALUES else {}
            values |= {"untyped": texts[kind]} if kind in texts else {}
            with self.subTest(kind):
                self.assert_same_in_each_statement(kind, [f"%({name})s" for name in values], values)

    def test_pandas_creates_replaces_and_appends_with_its_default_batches(self) -> None:
        self.start("--sql-python", sys.executable)
        r = random.Random(SEED)
        kinds = ["boolean", "bigint", "double precision", "date", "time", "timestamp"]
        frame = pd.DataFrame({kind.title(): [VALUES[kind](r) for _ in range(1100)] for kind in kinds})
        frame["note"] = [r.choice([None, text(r) + "x" * 5000]) for _ in frame.index]
        frame["zoned"] = frame["Timestamp"].dt.tz_localize("UTC")
        for driver, rows in ("psycopg2", frame), ("psycopg", frame.head(20)):  # which sends a statement for each row
            self.both("drop table if exists t")
            engines = [sqlalchemy.create_engine(f"postgresql+{driver}:{url.partition(':')[2]}", isolation_level="AUTOCOMMIT") for url in self.urls]
            for part, mode, method in (rows[["note"]], "fail", None), (rows, "replace", None), (rows, "append", None), (frame, "append", "multi"):
                with self.subTest(driver, mode=mode, method=method):
                    self.assertEqual(*(part.to_sql("t", engine, if_exists=mode, method=method) for engine in engines))
                    self.assert_same_rows()
            self.assertRaisesRegex(ValueError, "already exists", rows.to_sql, "t", engines[1])
            for engine in engines:
                engine.dispose()


if __name__ == "__main__":
    unittest.main()

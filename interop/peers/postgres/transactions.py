"""Sends generated transactions from psycopg and pgJDBC to the PostgreSQL listener and to a real PostgreSQL, with an error at each position.

$TEST_SEED chooses them. Each must end as in PostgreSQL and leave its rows, or be refused and change none. $PGJDBC is the driver's jar.
"""

import os
import random
import subprocess
import threading
import unittest
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pandas as pd
import psycopg
import sqlalchemy
from peers.postgres.changes import SEED, TwoServers

TRANSACTIONS = int(os.environ.get("TRANSACTIONS") or "16")
REFUSED, NOT_SERIALIZABLE = "25001", "40001"
TABLES = ("t", "log")


@dataclass(frozen=True)
class Step:
    """A statement with sets of parameters. Several make a driver's batch."""

    text: str
    sets: tuple[tuple[int, ...], ...] = ((),)

    def with_constants(self) -> list[str]:
        return [self.text % values for values in self.sets]


class Generator:
    """t has a primary key, and log has none."""

    def __init__(self, r: random.Random) -> None:
        self.r = r
        self.last_key = 100

    def key(self) -> int:
        return self.r.randrange(8)

    def new_key(self) -> int:
        self.last_key += 1
        return self.last_key

    def step(self, text: str, *values: Callable[[], int]) -> Step:
        return Step(text, tuple(tuple(value() for value in values) for _ in range(self.r.choice([1, 1, 3]))))

    def insert(self, table: str) -> Step:
        text = self.r.choice(["values (%s, %s)", "values (%s, %s)", "values (%s, %s + 1)", "select %s, count(*) + %s from s"])
        return self.step(f"insert into {table} (id, n) {text}", self.new_key, self.key)

    def by_key(self) -> Step:
        return self.r.choice([
            self.step("insert into t (id, n) values (%s, %s) on conflict (id) do update set n = excluded.n", self.key, self.key),
            self.step("insert into t (id, n) values (%s, %s) on conflict do nothing", self.key, self.key),
            self.step("update t set n = %s where id = %s", self.new_key, self.key),
            self.step("delete from t where id = %s", self.key),
            self.insert("t"),
        ])

    def upsert(self) -> Step:
        adds = self.step("insert into t (id, n) values (%s, %s) on conflict (id) do update set n = t.n + excluded.n", self.key, self.key)
        return self.r.choice([adds, self.insert("t"), Step("insert into t (id, n) values (%s, 0) returning n", ((self.new_key(),),))])

    def alone(self) -> Step:
        table = self.r.choice(TABLES)
        return Step(self.r.choice([
            f"update {table} set n = n + 1 where id %% 2 = 0", f"delete from {table} where id > 100", f"delete from {table} where n < 3",
            f"insert into {table} (id, n) select id + {self.new_key() * 1000}, n from {table} where id < 4",
            f"merge into {table} x using (values (1), (9)) v(id) on x.id = v.id when matched then update set n = 0 when not matched then insert (id) values (v.id)",
            "truncate log",
        ]))

    def fitting(self) -> list[Step]:
        count = self.r.randint(1, 3)
        writes = self.r.choice([
            lambda: [self.by_key() for _ in range(count)], lambda: [self.upsert() for _ in range(count)],
            lambda: [self.insert("log") for _ in range(count)], lambda: [self.alone()],
        ])()
        return [*writes, *[Step("select * from s")] * self.r.randrange(2)]

    def mixed(self) -> list[Step]:
        others = [Step("select * from t"), Step("select * from log"), Step("select 1")]
        return [self.r.choice([self.by_key(), self.upsert(), self.insert("log"), self.alone(), self.r.choice(others)]) for _ in range(self.r.randint(2, 3))]

    def mistake(self) -> Step:
        table = self.r.choice(TABLES)
        return self.r.choice([
            Step("select 1 / (id - id) from s"), Step("selec 1"), Step(f"insert into {table} (id) values (null)"),
            Step(f"insert into {table} (id) values (%s)", ((self.new_key(),), (2**40,))), Step("insert into t (id) values (%s)", ((50,), (50,))),
        ])

    def transactions(self) -> Iterator[tuple[list[Step], bool]]:
        """Yields each with whether it must be accepted."""
        for number in range(TRANSACTIONS):
            fits = number % 4 > 0
            steps = self.fitting() if fits else self.mixed()
            for position in range(len(steps) + 1):
                yield [*steps[:position], self.mistake(), *steps[position:]], False
            yield steps, fits


Driver = Callable[[str, list[Step]], str]  # takes a mode, and returns the counts or a SQLSTATE


def psycopg_driver(url: str) -> Driver:
    def run(mode: str, steps: list[Step]) -> str:
        db = psycopg.connect(url, autocommit=mode in ("query", "pipeline"))
        try:
            return str(send(db, mode, steps))
        except psycopg.Error as error:
            return str(error.sqlstate)
        finally:
            db.close()

    return run


def send(db: psycopg.Connection[Any], mode: str, steps: list[Step]) -> list[int]:
    if mode == "query":
        db.execute("; ".join(text for step in steps for text in step.with_constants()).encode())
        return []
    if mode == "pipeline":
        with db.pipeline():
            cursors = [db.execute(step.text.encode(), values) for step in steps for values in step.sets]
        return [cursor.rowcount for cursor in cursors]
    counts = []
    for step in steps:
        cursor = db.cursor()
        if len(step.sets) > 1:
            cursor.executemany(step.text.encode(), step.sets)
        else:
            cursor.execute(step.text.encode(), step.sets[0])
        counts.append(cursor.rowcount)
    if mode != "disconnect":
        getattr(db, mode)()
    return counts


class Transactions(TwoServers):
    def setUp(self) -> None:
        super().setUp()
        self.create("id", buckets=3)
        self.create_source()
        self.both("create table log (id int not null, n bigint)")
        for table in TABLES:
            self.both(f"insert into {table} (id, n) values (0, 0), (1, 1), (2, 2), (3, 3), (4, 4)")

    def rows(self, db: psycopg.Connection[Any]) -> list[Any]:
        return [sorted(db.execute(f"select id, n from {table}".encode()).fetchall(), key=repr) for table in TABLES]

    def jdbc_driver(self, url: str) -> Driver:
        parts = psycopg.conninfo.conninfo_to_dict(url)
        address = f"jdbc:postgresql://{parts['host']}:{parts['port']}/{parts['dbname']}?user={parts['user']}"
        command = ["java", "-XX:TieredStopAtLevel=1", "-cp", os.environ["PGJDBC"], str(Path(__file__).with_name("JdbcTransactions.java")), address]
        java = self.stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))

        def encoded(step: Step) -> str:
            text = step.text % (("?",) * len(step.sets[0]))
            return ";".join([text, *(",".join(map(str, values)) for values in step.sets)])

        def run(mode: str, steps: list[Step]) -> str:
            assert java.stdin and java.stdout
            fields = [text for step in steps for text in step.with_constants()] if mode == "query" else map(encoded, steps)
            print(mode, *fields, sep="\t", file=java.stdin, flush=True)
            return java.stdout.readline().strip()

        return run

    def compare_generated(self, connect: Callable[[str], Driver], modes: list[str]) -> None:
        r = random.Random(SEED)
        ours, theirs = connect(self.url), connect(self.pg.url(self.name))
        for steps, fits in Generator(r).transactions():
            mode = r.choice(modes)
            got = ours(mode, steps)
            about = f"seed {SEED}, {mode}: {steps}"
            if got != REFUSED or fits:
                self.assertEqual(got, theirs(mode, steps), about)
            self.assertEqual(self.rows(self.ours), self.rows(self.theirs), about)

    def test_generated_transactions_of_psycopg(self) -> None:
        self.compare_generated(psycopg_driver, ["commit", "commit", "query", "pipeline", "rollback", "disconnect"])

    def test_generated_transactions_of_pgjdbc(self) -> None:
        self.compare_generated(self.jdbc_driver, ["commit", "commit", "query", "query", "rollback", "disconnect"])

    def test_a_conflict_at_the_commit_changes_nothing(self) -> None:
        other = self.connect()
        for own, theirs in [
            ("update t set n = n + 1 where id < 3", "update t set n = 7 where id = 1"),
            ("insert into t (id) values (10), (11)", "insert into t (id) values (11)"),
            ("delete from log where id = 1", "delete from log where id = 2"),
        ]:
            self.ours.execute(f"begin; {own}".encode())
            other.execute(theirs.encode())  # which would wait for a lock
            self.theirs.execute(theirs.encode())
            self.assertEqual(self.outcome(self.ours, "commit", None), NOT_SERIALIZABLE)
            self.assertEqual(self.rows(self.ours), self.rows(self.theirs))

    def test_repeatable_read_changes_the_rows_of_its_moment_or_fails(self) -> None:
        others = [self.stack.enter_context(psycopg.connect(url, autocommit=True)) for url in (self.pg.url(self.name), self.url)]
        for between, write in [
            ("insert into t (id, n) values (20, 0)", "update t set n = n + 1"),
            ("insert into log values (20, 0)", "update log set n = n + 1"),
            ("insert into s (id) values (99)", "insert into log select max(id), 0 from s"),
            ("update t set n = 50 where id = 1", "update t set n = 5 where id = 2"),
            ("update t set n = 51 where id = 1", "update t set n = 5 where id = 1"),
            ("update t set n = 52 where id = 1", "update t set n = n + 1 where id < 3"),
            ("delete from log where id = 0", "delete from log where id = 0"),
        ]:
            outcomes = []
            for db, other in zip((self.theirs, self.ours), others, strict=True):
                db.execute("begin isolation level repeatable read; select 1")
                other.execute(between.encode())
                outcomes.append(self.outcome(db, f"{write}; commit", None))
                db.execute("rollback")
            self.assertEqual(outcomes[1], outcomes[0], write)
            self.assertEqual(self.rows(self.ours), self.rows(self.theirs), write)

    def test_repeatable_read_keeps_the_moment_of_a_first_statement_that_creates_a_table(self) -> None:
        other = self.connect()
        for number, kind in enumerate(["table", "temporary table"]):
            before = self.ours.execute("select count(*) from log").fetchall()
            self.ours.execute(f"begin isolation level repeatable read; create {kind} copy{number} as select * from log".encode())
            other.execute("insert into log values (20, 0)")
            for table in "log", f"copy{number}":
                self.assertEqual(self.ours.execute(f"select count(*) from {table}".encode()).fetchall(), before)
            self.ours.execute("commit")

    def test_serializable_commits_only_one_of_two_that_write_what_the_other_has_read(self) -> None:
        others = [self.stack.enter_context(psycopg.connect(url, autocommit=True)) for url in (self.pg.url(self.name), self.url)]
        for own, theirs in [
            ("delete from t where id = 10; insert into t (id) values (11)", "delete from t where id = 11; insert into t (id) values (10)"),
            ("update t set n = 1 where n = 2", "update t set n = 2 where n = 1"),
        ]:
            for db, other in zip((self.theirs, self.ours), others, strict=True):
                db.execute(f"begin isolation level serializable; {own}".encode())
                other.execute(f"begin isolation level serializable; {theirs}".encode())
                db.execute("commit")
                self.assertEqual(self.outcome(other, "commit", None), NOT_SERIALIZABLE, own)
            self.assertEqual(self.rows(self.ours), self.rows(self.theirs), own)

    def test_no_query_sees_an_item_without_its_earlier_order(self) -> None:
        self.ours.execute("create table orders (id int primary key); create table items (id int)")
        stop = threading.Event()

        def write(db: psycopg.Connection[Any]) -> None:
            for number in range(1 << 30):
                for table in "orders", "items":
                    db.execute(f"insert into {table} values (%s)".encode(), [number])
                if stop.is_set():
                    return

        writer = threading.Thread(target=write, args=[self.connect()])
        writer.start()
        self.addCleanup(writer.join)
        self.addCleanup(stop.set)
        counts = ["(select count(*) from orders) - (select count(*) from items)", "-(select count(*) from items) + (select count(*) from orders)"]
        for turn in range(30):
            query = f"select {counts[turn % 2]}"
            self.assertIn(self.ours.execute(query.encode()).fetchall(), [[(0,)], [(1,)]])
            self.assertIn(self.db.sql(query).fetchall(), [[(0,)], [(1,)]])
            self.ours.execute("begin isolation level repeatable read")
            [(orders,)], [(items,)] = (self.ours.execute(f"select count(*) from {table}".encode()).fetchall() for table in ("orders", "items"))
            self.ours.execute("commit")
            self.assertIn(orders - items, (0, 1))

    def test_pandas_creates_and_appends_with_its_defaults(self) -> None:
        frame = pd.DataFrame({"id": range(2500), "note": "x"})
        for driver, rows in ("psycopg2", frame), ("psycopg", frame.head(50)):
            engine = sqlalchemy.create_engine(f"postgresql+{driver}:{self.url.partition(':')[2]}")
            self.addCleanup(engine.dispose)
            for _ in range(2):
                rows.to_sql(driver, engine, if_exists="append")
            self.assertRaisesRegex(sqlalchemy.exc.DBAPIError, "DROP|cannot read", rows.to_sql, driver, engine, if_exists="replace")
            self.assertEqual(self.ours.execute(f"select count(*) from {driver}".encode()).fetchall(), [(2 * len(rows),)])


if __name__ == "__main__":
    unittest.main()

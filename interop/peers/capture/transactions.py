"""SQL sees each transaction of a capture's source whole, also across tables and buckets."""

import os
import random
import signal
import sys
import unittest
import warnings
from contextlib import ExitStack, suppress

import tidemark
from peers.capture.rig import Scene, hold_port, repeating, until
from peers.postgres.dialect import connect

BANK = """
create table accounts (id int primary key, balance int); insert into accounts select generate_series(1, 50), 0;
create table branches (id int primary key, balance int); insert into branches select generate_series(1, 5), 0;
create table history (id serial primary key, amount int)
"""


class Transactions(Scene):
    def setUp(self) -> None:
        super().setUp()
        self.port = hold_port(self.stack)
        self.use_own_tidemark("--sql-python", sys.executable, "--postgres-listen", f"127.0.0.1:{self.port}")

    def scalar(self, query: str) -> int:
        lines = self.server.run("sql", query, "--format", "csv").splitlines()
        return int([line for line in lines if not line.startswith("warning: ")][-1])

    def with_warnings(self, query: str) -> tuple[int, str]:
        with warnings.catch_warnings(record=True) as seen:
            ((value,),) = self.db.sql(query).fetchall()
        return value, "\n".join(str(each.message) for each in seen if each.category is tidemark.ResultWarning)

    def test_a_query_during_a_rebuild_is_whole_or_has_a_warning(self) -> None:
        self.capture(BANK)
        connection = self.connect()
        transfer = "update accounts set balance = balance + 1 where id = 1; update branches set balance = balance + 1 where id = 1"
        difference = f"select (select sum(balance) from {self.name}.accounts) - (select sum(balance) from {self.name}.branches)"
        told = []

        def is_rebuilt() -> bool:
            has_new_key = self.db.table(f"{self.name}.accounts").options["primary_key"] == ["id", "kind"]
            with suppress(tidemark.AbortedError):  # by the swap
                torn, warning = self.with_warnings(difference)
                self.assertTrue(warning or not torn)
                told.append(warning)
            return bool(has_new_key and not told[-1])

        with repeating(lambda: connection.execute(transfer)):
            self.assertEqual(self.with_warnings(difference), (0, ""))
            self.sql("alter table accounts add kind int not null default 0, drop constraint accounts_pkey, add primary key (id, kind)")
            until("the table is rebuilt, and queries have no warning", is_rebuilt)
        self.assertIn(f'table "{self.name}.accounts" is being copied, rebuilt or repaired', "".join(told))
        self.db.captures.pause(self.name)
        self.assertIn("because its capture is paused", self.server.run("sql", f"select count(*) from {self.name}.branches"))

    def test_a_source_that_hangs_makes_its_capture_fail_until_it_answers(self) -> None:
        self.capture("create table t (id int primary key)")
        count = f"select count(*) from {self.name}.t"
        backends = [pid for (pid,) in self.sql("select pid from pg_stat_activity where application_name = 'tidemark' and datname = current_database()")]
        with ExitStack() as stopped:
            for pid in backends:
                with suppress(ProcessLookupError):  # a reader that has just left
                    os.kill(pid, signal.SIGSTOP)
                    stopped.callback(os.kill, pid, signal.SIGCONT)
            until("the capture fails", lambda: self.db.captures.describe(self.name).state == "failing")
            self.assertRegex(self.server.run("jobs"), "failing .* the source has stopped answering")
            self.assertIn("because its capture is failing", self.with_warnings(count)[1])
        self.step("insert into t values (1)")
        self.assertEqual(self.with_warnings(count), (1, ""))

    def test_the_sums_of_all_tables_agree_under_load(self) -> None:
        self.capture(BANK, buckets=3, lake=True)
        connection = self.connect()

        def transfer() -> None:
            amount = random.randint(1, 99)
            connection.execute(
                f"update accounts set balance = balance + {amount} where id = {random.randint(1, 50)};"
                f"update branches set balance = balance + {amount} where id = {random.randint(1, 5)};"
                f"insert into history (amount) values ({amount} - 1), (1)"
            )

        sums = [f"(select sum(balance) from {self.name}.{table})" for table in ("accounts", "branches")]
        sums.append(f"(select coalesce(sum(amount), 0) from {self.name}.history)")
        seen: set[int] = set()

        def has_seen(states: int) -> bool:
            ((accounts, branches, history),) = self.db.sql(f"select {', '.join(sums)}").fetchall()
            self.assertEqual((branches, history), (accounts, accounts))
            seen.add(accounts)
            return len(seen) >= states

        with repeating(transfer):
            until("the sums have changed often", lambda: has_seen(8))
            for table in ("accounts", "branches", "history"):  # from here on, DuckDB reads files
                self.server.run("table", "sync", f"{self.name}.{table}")
            until("the sums have changed often", lambda: has_seen(16))
            for _ in range(3):
                self.assertEqual(self.scalar(f"select {sums[0]} - {sums[2]}"), 0)
                self.assertEqual(self.scalar(f"select count(*) from {self.name}.history") % 2, 0)
        self.check()
        self.assertEqual(self.scalar(f"select {sums[0]}"), self.sql("select sum(balance) from accounts")[0][0])

    def test_a_transaction_that_was_stored_in_part_stays_hidden_through_a_restart(self) -> None:
        rows = 120_000
        self.capture("create table t (id int primary key); insert into t values (0)", buckets=2)
        name = f"{self.name}.t"
        self.sql(f"insert into t select generate_series(1, {rows})")
        until("the first rows arrive", lambda: self.db.table(name).count_rows() > 1)
        self.db.captures.pause(self.name)
        self.server.kill()
        self.server.start()
        stored = self.db.table(name).count_rows()
        self.assertIn(self.scalar(f"select count(*) from {name}"), (1, rows + 1))
        self.assertIn(self.db.sql(f"select max(id) from {name}").fetchall(), ([(0,)], [(rows,)]))
        self.assertEqual(self.scalar(f"set variable whole_transactions = false; select count(*) from {name}"), stored)
        session = connect(self.port, "-c whole_transactions=off")
        self.assertEqual(session.execute(f"select count(*) from {name}".encode()).fetchall(), [(stored,)])
        whole = connect(self.port).execute(f"select id from {name} order by id desc limit 1".encode()).fetchall()
        self.assertIn(whole, ([(0,)], [(rows,)]))
        self.db.captures.resume(self.name)
        self.wait()
        self.assertEqual(self.scalar(f"select count(*) from {name}"), rows + 1)


if __name__ == "__main__":
    unittest.main()

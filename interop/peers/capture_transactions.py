"""SQL sees each transaction of a capture's source whole, also across tables and buckets."""

import random
import sys
import unittest

from capture_rig import Scene, repeating, until

BANK = """
create table accounts (id int primary key, balance int); insert into accounts select generate_series(1, 50), 0;
create table branches (id int primary key, balance int); insert into branches select generate_series(1, 5), 0;
create table history (id serial primary key, amount int)
"""


class Transactions(Scene):
    def setUp(self) -> None:
        super().setUp()
        self.use_own_tidemark("--sql-python", sys.executable)

    def scalar(self, query: str) -> int:
        return int(self.server.run("sql", query, "--format", "csv").split()[-1])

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
        self.db.captures.resume(self.name)
        self.wait()
        self.assertEqual(self.scalar(f"select count(*) from {name}"), rows + 1)


if __name__ == "__main__":
    unittest.main()

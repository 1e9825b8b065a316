"""Random writes and DDL while both sides are killed. Then psycopg, Flight and PyIceberg must give the same rows.

Arguments: SEED ROUNDS [FLIGHT,... CATALOG]. With a cluster's addresses, the script prints "restart N" to have a node killed and
started again, and reads a line when that is done. Without them it runs a single node itself.
"""

import itertools
import os
import random
import signal
import subprocess
import sys
from contextlib import suppress

import psycopg
import tidemark
from capture_rig import (
    LARGE,
    PROGRAM,
    TIMEOUT,
    Postgres,
    Tidemark,
    assert_equal,
    await_recovery,
    repeating,
    shared,
    until,
)
from pyiceberg.catalog import load_catalog

KEYS = 600
TABLES = ["plain", "wide", "parts"]
SETUP = f"""create type mood as enum ('m0');
    create table plain (id int primary key, n int, big text, m mood default 'm0');
    create table wide (like plain including all); alter table wide replica identity full;
    create table parts (like plain including all) partition by range (id);
    {"".join(f"create table p{i} partition of parts for values from ({i * 200}) to ({i * 200 + 200});" for i in range(3))}
    insert into plain select i, 0, case when i % 5 = 0 then {LARGE} end from generate_series(0, {KEYS - 1}, 2) i;
    insert into wide table plain; insert into parts table plain"""


class Writer:
    def __init__(self, pg: Postgres, seed: int) -> None:
        self.pg = pg
        self.r = random.Random(seed)
        self.connection = pg.connect()
        self.commits = 0

    def statement(self) -> str:
        table, key, other = self.r.choice(TABLES), self.r.randrange(KEYS), self.r.randrange(KEYS)
        return self.r.choice([
            f"insert into {table} (id, n, big) values ({key}, 0, {LARGE}) on conflict do nothing",
            f"insert into {table} (id, n, big) values ({key}, 0, 'small') on conflict (id) do update set big = null",
            f"update {table} set n = n + 1 where id between {key} and {key + 5}",
            f"update {table} set id = {other} where id = {key} and not exists (select from {table} where id = {other})",
            f"delete from {table} where id = {key}",
            f"savepoint s; delete from {table} where id < {key} and id % 50 = 0; rollback to s",
        ])

    def write(self) -> None:
        with suppress(psycopg.OperationalError, psycopg.IntegrityError, psycopg.InternalError):  # restarts, deadlocks and conflicts
            if self.connection.closed:
                self.connection = self.pg.connect()
            with self.connection.transaction():
                for _ in range(self.r.randint(1, 4)):
                    self.connection.execute(self.statement().encode())
            self.commits += 1


class Migrations:
    def __init__(self, pg: Postgres, r: random.Random) -> None:
        self.pg = pg
        self.r = r
        self.numbers = itertools.count(1)

    def choose(self) -> str:
        r, n, table = self.r, next(self.numbers), self.r.choice(TABLES)
        added = [name for (name,) in self.pg.sql(f"select attname from pg_attribute where attrelid = '{table}'::regclass and attname ~ '^c[0-9]' order by 1")]
        [(label,)] = self.pg.sql("select enumlabel from pg_enum")
        i = r.randrange(3)
        bounds = f"for values from ({i * 200}) to ({i * 200 + 200})"
        choices = [
            f"alter table {table} add c{n} int {r.choice(['', 'default 7', 'default random() * 100'])}",
            f"alter table {table} alter n type {r.choice(['int', 'bigint', 'numeric(12, 1)'])} using n + 1",
            f"alter table {r.choice(['plain', 'wide'])} alter id type {r.choice(['int', 'bigint'])}",
            f"alter type mood rename value '{label}' to 'm{n}'",
            f"vacuum full {table}",
            f"alter table p{i} set unlogged; update p{i} set n = -2; delete from p{i} where id % 7 = 0; alter table p{i} set logged",
            f"truncate {r.choice([table, f'p{i}'])}",
            f"drop table p{i}; create table p{i} partition of parts {bounds}",
            f"alter table parts detach partition p{i}; update p{i} set n = -1; delete from p{i} where id % 3 = 0; alter table parts attach partition p{i} {bounds}",
            f"create table later{n} as select id, big from {table}; alter table later{n} add primary key (id)",
        ]
        if added:
            column = r.choice(added)
            choices += [
                f"alter table {table} drop {column}",
                f"alter table {table} rename {column} to c{n}",
                f"alter table {table} drop {column}; alter table {table} add {column} text default 'again'",
                f"alter table {table} alter {column} type text using 'x' || {column}",
            ]
        return r.choice(choices)

    def migrate(self) -> None:
        statement = self.choose()
        print(statement, file=sys.stderr)
        with suppress(psycopg.errors.DeadlockDetected):
            self.pg.sql(statement)


def main() -> None:
    seed, rounds = int(sys.argv[1]), int(sys.argv[2])
    r = random.Random(seed)
    single = None if sys.argv[3:] else Tidemark(shared)
    flight, catalog = (single.flight, f"http://{single.http}/iceberg") if single else sys.argv[3:]
    db = shared.enter_context(tidemark.connect(flight, retry_seconds=TIMEOUT))
    pg = Postgres(shared, "deadlock_timeout=50ms")
    pg.sql(SETUP)
    writers = [Writer(pg, seed * 10 + i) for i in range(2)]
    migrations = Migrations(pg, r)

    def restart_tidemark() -> None:
        if single:
            single.kill()
            single.start()
            return
        print("restart", r.choice([db._connection.action("describe_capture", name="random")["node"], r.randint(1, 3)]), flush=True)
        assert sys.stdin.readline()

    def restart_postgres() -> None:
        pg.stop(signal.SIGQUIT)
        pg.start()

    def let_write() -> None:
        wanted = sum(w.commits for w in writers) + r.randrange(40)
        until("the writers go on", lambda: sum(w.commits for w in writers) >= wanted)

    def compare() -> None:
        with pg.connect() as connection:
            for t in await_recovery(db, "random").tables.values():
                assert_equal(connection, t.source, db.table(t.name).to_arrow())

    db.captures.create("random", pg.url("postgres"), "public.*", wait=False, buckets=3, lake=True, copy_rate=5000)
    for _ in range(rounds):
        with repeating(*(w.write for w in writers)):
            steps = [*[migrations.migrate] * 4, restart_tidemark, r.choice([restart_postgres, let_write])]
            r.shuffle(steps)
            for step in steps:
                let_write()
                print(step.__name__, file=sys.stderr)
                step()
            await_recovery(db, "random")
        compare()
    with repeating(*(w.write for w in writers)):
        assert {v.differing for v in db.captures.verify("random", timeout=TIMEOUT).values()} == {0}
    compare()
    for t in db.captures.describe("random").tables.values():
        subprocess.run([PROGRAM, "table", "sync", t.name], env=os.environ | {"TIDEMARK_FLIGHT": flight}, check=True, stdout=sys.stderr, timeout=TIMEOUT)
        stored = load_catalog(type="rest", uri=catalog).load_table(t.name).scan().to_arrow()
        with pg.connect() as connection:
            assert_equal(connection, t.source, stored.cast(db.table(t.name).schema))


main()

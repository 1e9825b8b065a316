"""Random writes and DDL while both sides are killed and the source switches over. Then psycopg, Flight and PyIceberg must give the same
rows, and no file may have a value of an excluded column.

Arguments: SEED ROUNDS [FLIGHT,... CATALOG DIRECTORY]. With a cluster's addresses, the script prints "restart N" to have a node killed and
started again, and reads a line when that is done. Without them it runs a single node itself.
"""

import itertools
import os
import random
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import psycopg
import tidemark
from peers.capture.rig import (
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
    url_of,
)
from pyiceberg.catalog import load_catalog

KEYS = 600
KEYED = ["plain", "wide", "parts", "heir"]
TABLES = ["plain", "wide", "parts", "family", "log"]
# Every row has the first in an excluded column. The second is in a captured one, to show that the search of the files can find it.
SECRET, PUBLIC = "Zq7#Xw9!Jk2%Vb4&", "Hy3@Mn8^Tc5*Lp6~"
SETUP = f"""create type mood as enum ('m0');
    create table plain (id int primary key, n int, big text, m mood default 'm0', secret text default '{SECRET}');
    create table wide (like plain including all); alter table wide replica identity full;
    create table parts (like plain including all) partition by range (id);
    {"".join(f"create table p{i} partition of parts for values from ({i * 200}) to ({i * 200 + 200});" for i in range(3))}
    insert into plain select i, 0, case when i % 5 = 0 then {LARGE} end from generate_series(0, {KEYS - 1}, 2) i;
    create table family (like plain including all); create table heir (primary key (id)) inherits (family);
    create table log (like plain including defaults); alter table log replica identity full; create table sign as select 1 id, '{PUBLIC}' v; alter table sign add primary key (id);
    insert into wide table plain; insert into parts table plain; insert into family table plain limit 50; insert into heir table plain limit 100;
    insert into log (id, n) select id / 10, 0 from plain"""


class Source:
    """A primary and its standby."""

    def __init__(self) -> None:
        self.primary = Postgres(shared, "deadlock_timeout=50ms", "wal_keep_size=256MB")
        self.standby = self.primary.standby(shared, *self.primary.settings)

    def switch_over(self) -> None:
        self.primary.switch_over(self.standby)
        self.primary, self.standby = self.standby, self.primary


class Writer:
    def __init__(self, source: Source, seed: int) -> None:
        self.source = source
        self.r = random.Random(seed)
        self.connection = source.primary.connect()
        self.commits = 0

    def statement(self) -> str:
        table, key, other = self.r.choice([*KEYED, "family", "log"]), self.r.randrange(KEYS), self.r.randrange(KEYS)
        if table == "log":
            one = f"ctid = (select max(ctid) from log where id = {key // 10})"
            return self.r.choice([
                f"insert into log (id, n, big) values ({key // 10}, 0, {self.r.choice(['null', 'null', LARGE])})",
                f"insert into log select * from log where {one}",
                f"update log set n = 1 - n where id = {key // 10}",
                f"update log set id = {other // 10} where {one}",
                f"delete from log where {one}",
            ])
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
            if self.connection.closed or self.connection.info.port != self.source.primary.port:
                self.connection.close()
                self.connection = self.source.primary.connect()
            with self.connection.transaction():
                for _ in range(self.r.randint(1, 4)):
                    self.connection.execute(self.statement().encode())
            self.commits += 1


class Migrations:
    def __init__(self, source: Source, r: random.Random) -> None:
        self.source = source
        self.r = r
        self.numbers = itertools.count(1)

    @property
    def pg(self) -> Postgres:
        return self.source.primary

    def choose(self) -> str:
        r, n, table = self.r, next(self.numbers), self.r.choice(TABLES)
        added = [name for (name,) in self.pg.sql(f"select attname from pg_attribute where attrelid = '{table}'::regclass and attname ~ '^c[0-9]' order by 1")]
        [(label,)] = self.pg.sql("select enumlabel from pg_enum order by enumsortorder limit 1")
        [(secret,)] = self.pg.sql(f"select attname from pg_attribute where attrelid = '{table}'::regclass and attnum = 5")
        i = r.randrange(3)
        bounds = f"for values from ({i * 200}) to ({i * 200 + 200})"
        choices = [
            f"alter table {table} add c{n} int {r.choice(['', 'default 7', 'default random() * 100'])}",
            f"alter table {table} alter n type {r.choice(['int', 'bigint', 'numeric(12, 1)'])} using n + 1",
            f"alter table {r.choice(['plain', 'wide', 'family', 'log'])} alter id type {r.choice(['int', 'bigint'])}",
            f"alter type mood rename value '{label}' to 'm{n}'",
            f"vacuum full {table}",
            f"alter table p{i} set unlogged; update p{i} set n = -2; delete from p{i} where id % 7 = 0; alter table p{i} set logged",
            f"truncate {r.choice([table, f'p{i}'])}",
            f"drop table p{i}; create table p{i} partition of parts {bounds}",
            f"alter table parts detach partition p{i}; update p{i} set n = -1; delete from p{i} where id % 3 = 0; alter table parts attach partition p{i} {bounds}",
            f"create table later{n} as select id, big from {table}; alter table later{n} replica identity full",
            f"create table {table}_copy{n} as table {table}; alter table {table}_copy{n} replica identity full",
            f"alter table {table} rename {secret} to hidden{n}",
            f"alter type mood add value 'm{n}'",
            "alter table heir no inherit family; delete from heir where id % 5 = 0; alter table heir inherit family",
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
        with suppress(psycopg.errors.DeadlockDetected, psycopg.errors.DatatypeMismatch):  # heir may have kept a dropped column
            self.pg.sql(statement)


def files_with(text: str, directory: str) -> list[Path]:
    found = []
    for file in Path(directory).rglob("*"):
        with suppress(FileNotFoundError):  # the servers are running
            if file.is_file() and text.encode() in file.read_bytes():
                found.append(file)
    return found


def main() -> None:
    seed, rounds = int(sys.argv[1]), int(sys.argv[2])
    r = random.Random(seed)
    single = None if sys.argv[3:] else Tidemark(shared)
    flight, catalog, directory = (single.flight, f"http://{single.http}/iceberg", str(single.directory)) if single else sys.argv[3:]
    db = shared.enter_context(tidemark.connect(flight, retry_seconds=TIMEOUT))
    source = Source()
    source.primary.sql(SETUP)
    writers = [Writer(source, seed * 10 + i) for i in range(2)]
    migrations = Migrations(source, r)

    def restart_tidemark() -> None:
        if single:
            single.kill()
            single.start()
            return
        print("restart", r.choice([db._connection.action("describe_capture", name="random")["node"], r.randint(1, 3)]), flush=True)
        assert sys.stdin.readline()

    def restart_postgres() -> None:
        source.primary.stop(signal.SIGQUIT)
        source.primary.start()

    def let_write() -> None:
        wanted = sum(w.commits for w in writers) + r.randrange(40)
        until("the writers go on", lambda: sum(w.commits for w in writers) >= wanted)

    def compare() -> None:
        with source.primary.connect() as connection:
            for t in await_recovery(db, "random").tables.values():
                assert len(t.left_out) <= 1, t
                assert_equal(connection, t.source, db.table(t.name).to_arrow(), t.left_out)

    url, excluded = url_of("postgres", source.primary, source.standby), [f"{table}.secret" for table in TABLES]
    db.captures.create("random", url, "public.*", exclude=excluded, wait=False, buckets=3, lake=True, copy_rate=5000 * (seed % 2))
    for number in range(rounds):
        with repeating(*(w.write for w in writers)):
            steps = [*[migrations.migrate] * 4, restart_tidemark, source.switch_over if number % 3 == 1 else r.choice([restart_postgres, let_write])]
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
        with source.primary.connect() as connection:
            assert_equal(connection, t.source, stored.cast(db.table(t.name).schema), t.left_out)
    for name in db.tables("random"):  # compression can hide a value from the search below
        assert SECRET not in str(db.table(name, changes=True).to_arrow().to_pydict()), name
    assert files_with(PUBLIC, directory)
    assert not files_with(SECRET, directory), files_with(SECRET, directory)
    until("the standby has no slot", lambda: not source.standby.sql("table pg_replication_slots"))


main()

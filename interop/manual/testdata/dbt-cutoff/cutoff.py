"""Interrupts runs of dbt at each statement, runs it again, and compares its models with PostgreSQL's.

Arguments: a model, and the ways to interrupt it. For each line "restart" that this prints, its caller kills and starts the server, and
answers with a line.
"""

import itertools
import os
import random
import re
import signal
import sys
import time
from collections.abc import Callable
from contextlib import closing, suppress
from datetime import datetime, timedelta
from multiprocessing import Pipe

import psycopg2
from dbt.adapters.tidemark.connections import TidemarkConnectionManager
from dbt.cli.main import dbtRunner

ADDRESSES = {
    "tidemark": {"dbname": "tidemark"},
    "postgres": {"host": os.environ["REFERENCE_HOST"], "port": os.environ["REFERENCE_PORT"], "user": "postgres", "dbname": "postgres"},
}
SNAPSHOT = "history"
SUMMARIES = {
    "appended": "select seen, count(*), count(distinct id), sum(id)::bigint, sum(length(note))::bigint from marts.appended group by seen",
    "keyed": "select * from marts.keyed",
    "repeated": "select * from marts.repeated",
    SNAPSHOT: "select * from marts.history",
    "live": "select * from marts.live",
}
WRITE = "^(create|alter|insert|merge|drop) "
chance = random.Random(int(os.environ["TEST_SEED"]))
hours = itertools.count(step=5)
manifests: dict[str, object] = {}
observers: list[Callable[[str], None]] = []  # which are called before each statement that dbt sends to Tidemark
add_query = TidemarkConnectionManager.add_query


def observed_query(self, sql, *args, **kwargs):
    for observer in observers:
        observer(re.sub(r"^/\*.*?\*/\s*", "", sql))  # without dbt's comment
    return add_query(self, sql, *args, **kwargs)


def query(target, sql):
    with closing(psycopg2.connect(**ADDRESSES[target])) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(sql)
        return sorted(cursor.fetchall(), key=repr) if cursor.description else None


def add_events(rows=6, note_length=1):
    hour = next(hours)
    os.environ["NOW"] = str(datetime(2026, 1, 1) + timedelta(hours=hour))
    for target in ADDRESSES:
        query(
            target,
            f"insert into raw.events select {hour} * 100000 + n, timestamp '2026-01-01' + ({hour} + n % 3) * interval '1 hour',"
            f" (n + {hour}) % 7, repeat(md5(n::text), {note_length}) from generate_series(1, {rows}) g(n)",
        )


def dbt(target, *args):
    return dbtRunner(manifests.get(target)).invoke([*args, "--target", target, "--log-level", "none", "--log-level-file", "none", "--no-write-json"])


def command(args):
    return "snapshot" if SNAPSHOT in args else "run"


def run(target, *args):
    result = dbt(target, command(args), *args)
    assert result.success, result.exception or [each.message for each in result.result]


def compare(model):
    run("postgres", "--select", model)
    assert_same(SUMMARIES[model])


def assert_same(sql):
    got, wanted = (query(target, sql) for target in ADDRESSES)
    assert wanted, sql
    assert got == wanted, f"{sql}: only in Tidemark: {set(got) - set(wanted)}, only in PostgreSQL: {set(wanted) - set(got)}, {len(got)} and {len(wanted)} rows"


def leftovers():
    return query("tidemark", "select tablename from pg_tables where schemaname = 'marts' and tablename ~ '__dbt_'")


def restart_server():
    print("restart", flush=True)
    sys.stdin.readline()


class HeldRun:
    """A process of dbt that waits before a statement, after some others that match the pattern too. sql is None if the run has ended."""

    def __init__(self, args, pattern, position=0):
        self._pipe, other = Pipe()
        self._pid = os.fork()  # which saves the seconds that dbt needs to start
        if self._pid == 0:
            numbers = itertools.count()

            def wait(sql):
                if re.search(pattern, sql) and next(numbers) == position:
                    other.send(sql)
                    other.recv()
                    observers.clear()

            try:
                observers.append(wait)
                dbt("tidemark", command(args), *args)
                other.send(None)
            finally:
                os._exit(0)
        other.close()
        self.sql = self._pipe.recv()

    def resume(self):
        self._pipe.send(None)

    def kill(self):
        os.kill(self._pid, signal.SIGKILL)
        self.wait()

    def wait(self):
        os.waitpid(self._pid, 0)


def killed(held, model):
    """dbt and the server die while the statement runs, or soon after."""
    held.resume()
    time.sleep(chance.choice([0, 0.002, 0.01, 0.05]))
    held.kill()
    restart_server()
    run("tidemark", "--select", model)


def late(held, model):
    """dbt dies, and its statement takes effect at some point of the next run, or after it."""
    held.kill()
    before = chance.randrange(24)
    numbers = itertools.count()

    def deliver(_):
        if next(numbers) == before:
            with suppress(psycopg2.Error):
                query("tidemark", held.sql)

    observers.append(deliver)
    run("tidemark", "--select", model)
    observers.clear()
    for _ in range(before + 1):
        deliver(None)


def overtaken(held, model):
    """A second run begins and ends while the first one waits."""
    run("tidemark", "--select", model)
    held.resume()
    held.wait()


def at_each_statement(interrupt, pattern, model, *args):
    for position in itertools.count():
        add_events()
        held = HeldRun(["--select", model, *args], pattern, position)
        if held.sql is None:
            held.wait()
            assert position >= (4 if model == SNAPSHOT else 5), "the run has failed early"
            compare(model)
            return
        print(interrupt.__name__, *args, position, re.sub(r"\s+", " ", held.sql)[:160], flush=True)
        if model != SNAPSHOT:  # a snapshot would have one version more if the interrupted run has stored its own
            add_events()
        interrupt(held, model)
        compare(model)
        if leftovers():  # whose drop would shift the positions of the next run's statements
            run("tidemark", "--select", model)
            compare(model)
        assert leftovers() == []


def within_the_append(model):
    """dbt and the server die when the model has some of the new rows. A kill that comes too late is repeated."""
    count = f"select count(*) from marts.{model}"
    rows = 4000
    for _ in range(5):
        [(before,)] = query("tidemark", count)
        add_events(rows, note_length=500)
        held = HeldRun(["--select", model], f'"{model}" append from')
        held.resume()
        while query("tidemark", count) == [(before,)]:
            pass
        held.kill()
        restart_server()
        [(after,)] = query("tidemark", count)
        print(f"killed with {after - before} of {rows} rows", flush=True)
        add_events()
        run("tidemark", "--select", model, "--no-populate-cache")  # so that only the model's own run can finish the append
        compare(model)
        if after < before + rows:
            return
    raise AssertionError("no kill came within the append")


def main(model, *ways):
    os.environ["MODEL"] = model
    TidemarkConnectionManager.add_query = observed_query
    for target in ADDRESSES:
        query(target, "create schema raw")
        query(target, "create table raw.events (id bigint, seen timestamp, item int, note text)")
        manifests[target] = dbt(target, "parse", "--no-partial-parse").result
    add_events(rows=9)
    for target in ADDRESSES:
        assert dbt(target, "build", "--select", model, "live").success
    tests = {
        "killed": lambda: at_each_statement(killed, "", model),
        "refresh": lambda: at_each_statement(killed, WRITE, model, "--full-refresh"),
        "late": lambda: at_each_statement(late, WRITE, model),
        "overtaken": lambda: at_each_statement(overtaken, f"{WRITE}|pg_tables", model),
        "within": lambda: within_the_append(model),
    }
    for way in ways:
        tests[way]()
    run("tidemark", "--select", model)
    compare(model)
    query("tidemark", "refresh materialized view marts.live")  # which only waits for the server
    compare("live")


if __name__ == "__main__":
    main(*sys.argv[1:])

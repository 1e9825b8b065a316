"""Kills Debezium before it has saved its offsets, and compares the tables with PostgreSQL after it has sent its events again.

Usage: debezium/restart.py TIDEMARK KAFKA FLIGHT CACHE REGISTRY
"""

import itertools
import json
import random
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from peers.debezium.rig import (
    TIMEOUT,
    Postgres,
    encoding,
    read,
    run_until_exit,
    start_connect,
    tidemark,
    until,
)

VERSIONED = ["--primary-key", "id", "--version-column", "v", "--versioned-deletes"]
# The deletes of "whole" have the row's version, and those of "keys" a placeholder.
INGESTIONS = {"whole": ("whole", VERSIONED), "keys": ("keys", VERSIONED), "plain": ("keys", [])}
rng = random.Random(1)
markers = itertools.count(1000)


def change(db: Postgres, statement: str) -> None:
    db.sql(statement.format("whole") + statement.format("keys"))


def random_statement() -> str:
    key = rng.randrange(8)
    upsert = f"insert into {{0}} values ({key}) on conflict (id) do update set v = {{0}}.v + 1;"
    return rng.choice([upsert, upsert, f"delete from {{0}} where id = {key};"])


def describe(name: str) -> dict[str, Any]:
    return dict(json.loads(tidemark("ingest", "describe", name, "--wait", "--output", "json")))


def compare(db: Postgres) -> None:
    marker = next(markers)
    change(db, f"insert into {{0}} values ({marker});")
    for name, (table, _) in INGESTIONS.items():

        def has_arrived(name: str = name) -> bool:
            return describe(name)["records"] > 0 and marker in read(name)["id"].to_pylist()

        until(f"the row {marker} arrives in {name}", has_arrived)
        want = json.loads(db.sql(f"select json_agg(t order by id) from {table} t"))
        got = read(name).sort_by("id").to_pylist()
        assert got == want, (name, got, want, describe(name))


def main(stack: ExitStack) -> None:
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    db = Postgres(stack, directory)
    change(db, "create table {0} (id integer primary key, v integer not null default 1);")
    db.sql("alter table whole replica identity full; create publication everything for all tables;")
    for table in "whole", "keys":
        tidemark("topic", "create", f"typed.public.{table}")
    for name, (table, flags) in INGESTIONS.items():
        tidemark("ingest", "create", name, "--topic", f"typed.public.{table}", "--table", name, *flags)
    debezium = start_connect(stack, directory, {"typed": db.connector("typed") | encoding("typed")})
    command = debezium.args
    assert isinstance(command, list)
    for _ in "snapshot", "stream":
        compare(db)
    debezium.terminate()  # which saves its offsets for the last time
    debezium.wait(TIMEOUT)
    with (directory / "worker.properties").open("a") as settings:
        settings.write("offset.flush.interval.ms=86400000\n")

    debezium = run_until_exit(stack, command)
    change(db, "".join(random_statement() + "select pg_sleep(random() / 500);" for _ in range(200)))
    compare(db)
    records = describe("keys")["partitions"][0]["end"]
    debezium.kill()
    debezium.wait(TIMEOUT)
    run_until_exit(stack, command)
    compare(db)
    repeated = describe("keys")["partitions"][0]["end"] - records - 1
    assert repeated > 100, f"only {repeated} records were sent again"
    print(f"{repeated} records were sent again; errors:", {name: describe(name)["errors"] for name in INGESTIONS})


with ExitStack() as cleanups:
    main(cleanups)

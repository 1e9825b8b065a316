"""Changes a real PostgreSQL at random while Debezium captures it, and compares the ingested tables with the source.

Usage: debezium/peer.py TIDEMARK KAFKA FLIGHT CACHE REGISTRY
"""

import datetime as dt
import json
import random
import subprocess
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from decimal import Decimal
from pathlib import Path
from typing import Any

from peers.debezium.rig import Postgres, encoding, read, start_connect, tidemark, until

Row = dict[str, Any]
rng = random.Random(1)

# Each column has its type, a random literal, and how to read PostgreSQL's JSON as the table's value.
COLUMNS: dict[str, tuple[str, Callable[[], str], Callable[[Any], Any]]] = {
    "name": ("text", lambda: f"'naïve {rng.random()}'", str),
    "small": ("smallint", lambda: str(rng.randint(-32768, 32767)), int),
    "ratio": ("double precision", lambda: str(rng.random()), float),
    "flag": ("boolean", lambda: rng.choice(["true", "false"]), bool),
    "price": ("numeric(12, 2)", lambda: f"{rng.uniform(-1e9, 1e9):.2f}", Decimal),
    "amount": ("numeric", lambda: f"{rng.uniform(-9, 9):.{rng.randint(1, 9)}f}", lambda v: format(Decimal(v).normalize(), "f")),  # Debezium drops trailing zeros
    "day": ("date", lambda: f"date '1950-01-01' + {rng.randint(0, 40000)}", dt.date.fromisoformat),
    "clock": ("time", lambda: f"time '00:00' + interval '{rng.uniform(0, 86399):.6f} s'", dt.time.fromisoformat),
    "wall": ("timestamp", lambda: f"timestamp '1960-01-01' + interval '{rng.uniform(0, 2e9):.6f} s'", dt.datetime.fromisoformat),
    "instant": ("timestamptz", lambda: f"to_timestamp({rng.uniform(-1e8, 2e9):.6f})", dt.datetime.fromisoformat),
    "tags": ("text[]", lambda: f"array['a', '{rng.random()}']", list),
    "body": ("text", lambda: f"repeat('{rng.random()}', 400)", str),  # stored out of line, so that updates leave it out
    "blob": ("bytea", lambda: f"decode(repeat('{rng.getrandbits(32):08x}', 2000), 'hex')", lambda v: bytes.fromhex(v[2:])),
}
# Without schemas, nothing says what a number or a base64 text stands for.
DECLARED = "id int32, ratio float64, price decimal(12, 2), day date, clock time, wall timestamp, instant timestamp(us, UTC), blob binary"


def source_rows(db: Postgres) -> list[Row]:
    rows = [json.loads(line, parse_float=Decimal) for line in db.sql("select row_to_json(u) from users u order by id").splitlines()]
    return [{name: value if value is None or name not in COLUMNS else COLUMNS[name][2](value) for name, value in row.items()} for row in rows]


def literal(column: str) -> str:
    return "null" if rng.random() < 0.15 else COLUMNS[column][1]()


def insert(key: int) -> str:
    return f"insert into users (id, {', '.join(COLUMNS)}) values ({key}, {', '.join(map(literal, COLUMNS))}) on conflict do nothing;"


def changes(count: int) -> str:
    """Transactions of inserts, updates of a few columns, and deletes. Some are rolled back."""
    statements = []
    for _ in range(count):
        statements.append("begin;")
        for _ in range(rng.randint(1, 5)):
            key, columns = rng.randrange(60), rng.sample(list(COLUMNS), 2)
            update = f"update users set {', '.join(f'{c} = {literal(c)}' for c in columns)} where id = {key};"
            statements.append(rng.choices([insert(key), update, f"delete from users where id = {key};"], [3, 5, 1])[0])
        statements.append(rng.choices(["commit;", "rollback;"], [9, 1])[0])
    return "\n".join(statements)


def ingested(table: str) -> list[Row]:
    return sorted(read(table).to_pylist(), key=lambda row: row["id"])


def compare(db: Postgres, debezium: subprocess.Popen[bytes], marker: int) -> None:
    """Inserts last rows, enough for each partition to get one, and compares once they have arrived."""
    markers = set(range(marker, marker + 20))
    db.sql("".join(map(insert, sorted(markers))))
    want = source_rows(db)
    for name in "typed", "bare":
        def arrived(name: str = name) -> bool:
            assert debezium.poll() is None, "Kafka Connect has ended"
            state = json.loads(tidemark("ingest", "describe", name, "--wait", "--output", "json"))
            assert state["errors"] == 0, state
            return state["records"] > 0 and markers <= {row["id"] for row in ingested(name)}

        until(f"the rows from {marker} arrive in {name}", arrived)
        got = ingested(name)
        assert [row["id"] for row in got] == [row["id"] for row in want], name
        for have, row in zip(got, want):
            for column, value in row.items():
                unlabelled = name == "bare" and column == "amount"  # it stays {"scale", "value"}
                assert unlabelled or have.get(column) == value, (name, row["id"], column, have.get(column), value)
    print(f"{len(want)} rows are equal", flush=True)


def main(stack: ExitStack) -> None:
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    db = Postgres(stack, directory)
    db.sql(f"""create table users (id integer primary key, {', '.join(f'{name} {c[0]}' for name, c in COLUMNS.items())});
        alter table users alter body set storage external, alter blob set storage external;
        create publication everything for all tables;""" + changes(40))
    for name, partitions, flags in ("typed", "4", ["--buckets", "3"]), ("bare", "2", ["--format", "debezium", "--schema", DECLARED]):
        tidemark("topic", "create", f"{name}.public.users", "--partitions", partitions)
        tidemark("ingest", "create", name, "--topic", f"{name}.public.users", *flags)
    debezium = start_connect(stack, directory, {name: db.connector(name) | encoding(name) for name in ("typed", "bare")})
    compare(db, debezium, 1000)
    db.sql(changes(300))
    compare(db, debezium, 2000)
    COLUMNS["visits"] = ("bigint", lambda: str(rng.getrandbits(62)), int)
    db.sql("alter table users add visits bigint, alter small type integer;" + changes(100))
    compare(db, debezium, 3000)
    db.sql("truncate users;" + changes(20))
    compare(db, debezium, 4000)
    # Within a transaction only the LSN orders the changes. In a backlog, the partitions are read in any order.
    for name in "typed", "bare":
        tidemark("ingest", "pause", name)
    db.sql(changes(50) + "truncate users;" + changes(50))
    db.sql("".join(["begin;", *map(insert, range(100, 120)), "truncate users;", *map(insert, range(110, 130)), "commit;"]) + changes(20))
    for name in "typed", "bare":
        tidemark("ingest", "resume", name)
    compare(db, debezium, 5000)


with ExitStack() as cleanups:
    main(cleanups)

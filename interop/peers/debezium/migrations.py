"""Runs a seeded series of migrations and writes on a real PostgreSQL under Debezium, in each encoding.

A person is simulated who does only what `ingest describe` says. After each round every table must equal its source, except in the
columns whose values a migration has changed, and `describe` must have named each such migration.

Usage: debezium/migrations.py TIDEMARK KAFKA FLIGHT CACHE REGISTRY. The variable TEST_SEED picks another series.
"""

import datetime as dt
import json
import os
import random
import re
import shlex
import subprocess
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from peers.debezium.rig import (
    REGISTRY,
    TIMEOUT,
    Postgres,
    encoding,
    read,
    start_connect,
    tidemark,
    until,
)

ENCODINGS = ("typed", "bare", "avro")
TABLES, ROUNDS, KEYS = 3, 14, 30
SEED = int(os.environ.get("TEST_SEED", "1"))
rng = random.Random(SEED)
Description = dict[str, Any]

# A random literal of each type. Values of the large types are stored out of line, so that an update leaves them out.
LITERALS: dict[str, Callable[[], str]] = {
    "smallint": lambda: str(rng.randint(-999, 999)),
    "integer": lambda: str(rng.randint(-2**31, 2**31 - 1)),
    "bigint": lambda: str(rng.getrandbits(50)),
    "double precision": lambda: str(rng.randint(-999, 999) + 0.5),
    "boolean": lambda: rng.choice(["true", "false"]),
    "varchar": lambda: f"'word {rng.random()}'",
    "text": lambda: f"repeat('{rng.random()}', 200)",
    "integer[]": lambda: rng.choice(["'{}'", f"array_fill({rng.randrange(999)}, array[700])"]),
    "date[]": lambda: f"array_fill(date '2026-01-31' + {rng.randrange(999)}, array[700])",
    "float8[]": lambda: f"array_fill({rng.randrange(999)}.5, array[350])",
}
LARGE = ("text", "integer[]", "date[]", "float8[]")
# The changes of type that keep every value.
RETYPED = {"smallint": ["integer", "double precision", "varchar"], "integer": ["bigint", "varchar"], "bigint": ["varchar"], "boolean": ["varchar"]}


@dataclass
class Source:
    """A table of the database. Its methods that return SQL expect it to be run."""

    name: str
    key: str = "id"
    key_type: str = "integer"
    columns: dict[str, str] = field(default_factory=lambda: {"n": "smallint", "flag": "boolean", "body": "text", "days": "date[]", "counts": "integer[]"})
    partitions: int = 1
    names: int = 0
    marker: int = 1000
    # What the round's migration has done: the new names by the old ones, and what describe has to say.
    renamed: dict[str, str] = field(default_factory=dict)
    expected: tuple[str, str] | None = None
    loses_large_value: bool = False
    # The new columns whose older values no event has, and how often an ingestion has waited for them.
    computed: list[str] = field(default_factory=list)
    waits: int = 0
    # The columns whose values a migration has changed.
    rewritten: set[str] = field(default_factory=set)

    def new_name(self, stem: str) -> str:
        self.names += 1
        return f"{stem}{self.names}"

    def storage(self, column: str) -> str:
        return f"alter table {self.name} alter {column} set storage external;" if self.columns[column] in LARGE else ""

    def create(self) -> str:
        columns = ", ".join(f"{name} {kind}" for name, kind in self.columns.items())
        return f"create table {self.name} (id integer primary key, {columns});" + "".join(map(self.storage, self.columns))

    def literal(self, column: str) -> str:
        return "null" if rng.random() < 0.1 else LITERALS[self.columns[column]]()

    def key_literal(self, number: int) -> str:
        """Some keys do not fit the first type, once the column has another."""
        if self.key_type == "integer" or number % 3 > 0:
            return f"'{number}'"
        return f"'{2**40 + number}'" if self.key_type == "bigint" else f"'key {number}'"

    def insert(self, key: str) -> str:
        return f"insert into {self.name} ({self.key}, {', '.join(self.columns)}) values ({key}, {', '.join(map(self.literal, self.columns))}) on conflict do nothing;"

    def update(self, key: str, columns: list[str]) -> str:
        return f"update {self.name} set {', '.join(f'{c} = {self.literal(c)}' for c in columns)} where {self.key} = {key};"

    def writes(self, count: int) -> str:
        statements = []
        for _ in range(count):
            key = self.key_literal(rng.randrange(KEYS))
            choices = [self.insert(key), self.update(key, [rng.choice(list(self.columns))]), f"delete from {self.name} where {self.key} = {key};"]
            statements += rng.choices(choices, [3, 6, 1])
        return "\n".join(statements)

    def mark(self) -> str:
        self.marker += 1
        return self.insert(f"'{self.marker}'")

    def add_column(self) -> str:
        name = self.new_name("added")
        self.columns[name] = rng.choice(list(LITERALS))
        self.expected = ("added", name)
        return f"alter table {self.name} add {name} {self.columns[name]};" + self.storage(name)

    def add_column_with_default(self) -> str:
        name = self.new_name("filled")
        self.columns[name] = "integer"
        self.expected = ("added", name)
        self.rewritten.add(name)
        return f"alter table {self.name} add {name} integer default 7;"

    def add_computed_columns(self) -> str:
        """Later steps and writes leave them alone."""
        self.computed = [self.new_name("computed") for _ in range(3)]
        self.expected = ("added", self.computed[0])
        self.rewritten.update(self.computed)
        number, created, token = self.computed
        return (f"alter table {self.name} add {number} integer generated by default as identity, add {created} timestamptz default now(), "
                f"add {token} uuid default gen_random_uuid();")

    def drop_column(self) -> str:
        name = rng.choice(list(self.columns))
        del self.columns[name]
        self.expected = ("dropped", name)
        return f"alter table {self.name} drop {name};"

    def rename_column(self) -> str:
        old, new = rng.choice(list(self.columns)), self.new_name("renamed")
        self.columns = {new if name == old else name: kind for name, kind in self.columns.items()}
        self.renamed = {old: new}
        self.expected = ("dropped", old)
        if old in self.rewritten:
            self.rewritten.add(new)
        return f"alter table {self.name} rename {old} to {new};"

    def retype_column(self) -> str:
        candidates = [name for name, kind in self.columns.items() if kind in RETYPED]
        if not candidates:
            return self.add_column()
        name = rng.choice(candidates)
        self.columns[name] = rng.choice(RETYPED[self.columns[name]])
        return f"alter table {self.name} alter {name} drop default, alter {name} type {self.columns[name]};"

    def widen_key(self) -> str:
        self.key_type = "bigint" if self.key_type == "integer" else "varchar"
        return f"alter table {self.name} alter {self.key} type {self.key_type};"

    def rename_key(self) -> str:
        old, self.key = self.key, self.new_name("key")
        return f"alter table {self.name} rename {old} to {self.key};"

    def move_row(self) -> str:
        """An update of the key does not carry the large values. They are written again, as the error advises."""
        self.marker += 2
        old, new = f"'{self.marker - 1}'", f"'{self.marker}'"
        texts = "".join(f"update {self.name} set {c} = {LITERALS['text']()} where {self.key} = {old};" for c, kind in self.columns.items() if kind == "text")
        self.loses_large_value = texts != ""
        return self.insert(old) + texts + f"update {self.name} set {self.key} = {new} where {self.key} = {old};" + self.update(new, list(self.columns))

    def truncate(self) -> str:
        return f"truncate {self.name};"

    def add_partition(self) -> str:
        self.partitions += 1
        for name in ENCODINGS:
            tidemark("topic", "alter", f"{name}.public.{self.name}", "--partitions", str(self.partitions))
        time.sleep(2)  # for the producers to notice
        return ""


STEPS = [Source.add_column, Source.add_column_with_default, Source.drop_column, Source.rename_column, Source.rename_column, Source.retype_column,
         Source.retype_column, Source.widen_key, Source.widen_key, Source.rename_key, Source.move_row, Source.truncate, Source.add_partition,
         Source.add_computed_columns]


def describe(ingestion: str) -> Description:
    result: Description = json.loads(tidemark("ingest", "describe", ingestion, "--output", "json"))
    return result


def run(command: str) -> None:
    print("  running", command, flush=True)
    tidemark(*shlex.split(command)[1:])


def canonical(value: Any) -> Any:
    """A column that has become text holds the same values. Without a schema a date is its number."""
    if isinstance(value, list):
        return [canonical(item) for item in value]
    if isinstance(value, str) and re.fullmatch(r"\d{4}-\d\d-\d\d", value):
        value = dt.date.fromisoformat(value)
    if isinstance(value, dt.date):
        value = (value - dt.date(1970, 1, 1)).days
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    return value if value is None or isinstance(value, str) else json.dumps(value)


def differences(db: Postgres, source: Source, table: str) -> Iterator[str]:
    def by_key(rows: list[dict[str, Any]]) -> dict[Any, dict[str, Any]]:
        return {canonical(row.get(source.key)): {name: canonical(value) for name, value in row.items() if name not in source.rewritten} for row in rows}

    want = by_key([json.loads(line) for line in db.sql(f"select row_to_json(t) from {source.name} t").splitlines()])
    got = by_key(read(table).to_pylist())
    for key in want.keys() ^ got.keys():
        yield f"only the {'source' if key in want else 'table'} has the key {key}"
    for key in want.keys() & got.keys():
        for name in want[key].keys() | got[key].keys():
            if got[key].get(name) != want[key].get(name):
                yield f"{name} of {key} is {got[key].get(name)!r:.60}, not {want[key].get(name)!r:.60}"


def await_marker(worker: subprocess.Popen[bytes], source: Source, ingestion: str) -> None:
    """Follows the advice of an ingestion that waits for a person."""
    def arrived() -> bool:
        assert worker.poll() is None, "Kafka Connect has ended"
        state = describe(ingestion)
        if advice := re.search(r"`(tidemark .*?)`", state.get("reason", "")):
            columns = read(ingestion, stale=True).column_names
            if source.key not in columns or any(old in columns for old in source.renamed):  # the reason outlasts its cause for a moment
                run(advice[1])
            elif any(name not in columns for name in source.computed):
                assert all(name in advice[1] for name in source.computed), advice[1]
                source.waits += 1
                run(advice[1])
            return False
        if state["records"] == 0 or state["lag"] > 0:
            return False
        rows = read(ingestion)
        return source.key in rows.column_names and str(source.marker) in map(str, rows[source.key].to_pylist())

    until(f"{ingestion} gets the row {source.marker}", arrived)


def follow(source: Source, ingestion: str, errors_before: int) -> None:
    state = describe(ingestion)
    migrations = state.get("migrations", [])
    if source.expected:
        kind, column = source.expected
        assert any(column in m.get(kind, []) for m in migrations), (ingestion, source.expected, migrations)
    for m in migrations:
        is_rename = any(name in source.renamed for name in m.get("dropped", []))
        for command in m.get("if_renamed" if is_rename else "if_dropped", []):
            if "--drop" in command:  # which is refused while rejected events may have the column's values
                tidemark("table", "drop", "--if-exists", f"{ingestion}_errors")
            run(command)
    new_errors = state["errors"] - errors_before
    if source.loses_large_value:
        assert new_errors > 0, (ingestion, state)
    else:
        assert new_errors == 0 or source.renamed, (ingestion, state)
    if new_errors > 0:
        tidemark("ingest", "replay", ingestion)


def settle(db: Postgres, worker: subprocess.Popen[bytes], source: Source, errors: dict[str, int]) -> None:
    for name in ENCODINGS:
        ingestion = f"{name}_{source.name}"
        await_marker(worker, source, ingestion)
        follow(source, ingestion, errors.get(ingestion, 0))
        # The marker can overtake the last records of another partition.
        deadline = time.monotonic() + TIMEOUT / 20
        while found := list(differences(db, source, ingestion)):
            assert time.monotonic() < deadline, (ingestion, found[:10], describe(ingestion))
            time.sleep(1)
        errors[ingestion] = describe(ingestion)["errors"]
    assert source.waits == (2 if source.computed else 0), "the encodings with a schema wait"
    source.computed = []
    source.waits = 0
    source.renamed = {}
    source.expected = None
    source.loses_large_value = False


def main(stack: ExitStack) -> None:
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    db = Postgres(stack, directory)
    sources = [Source(f"t{n}", partitions=1 + n) for n in range(TABLES)]
    db.sql("".join(s.create() + s.writes(40) + s.mark() for s in sources) + "create publication everything for all tables;")
    request = urllib.request.Request(f"{REGISTRY}/config", b'{"compatibility": "NONE"}', {"Content-Type": "application/json"}, method="PUT")
    urllib.request.urlopen(request, timeout=60).close()
    for s in sources:
        for name in ENCODINGS:
            tidemark("topic", "create", f"{name}.public.{s.name}", "--partitions", str(s.partitions))
            tidemark("ingest", "create", f"{name}_{s.name}", "--topic", f"{name}.public.{s.name}", "--buckets", "2")
    refresh = {"producer.override.metadata.max.age.ms": 500}
    worker = start_connect(stack, directory, {name: db.connector(name) | encoding(name) | refresh for name in ENCODINGS})
    errors: dict[str, int] = {}
    for s in sources:
        settle(db, worker, s, errors)
    series = {s.name: rng.sample(STEPS, ROUNDS) for s in sources}
    done: Counter[str] = Counter()
    for number in range(ROUNDS):
        for s in sources:
            step = series[s.name][number]
            # In a backlog, the changes from before and after the step are read together.
            paused = [f"{name}_{s.name}" for name in ENCODINGS if rng.random() < 0.5]
            print(f"seed {SEED}, round {number}: {step.__name__} of {s.name}", flush=True)
            for ingestion in paused:
                tidemark("ingest", "pause", ingestion)
            db.sql(s.writes(20) + s.mark())
            await_sent(worker, s)
            db.sql(step(s) + s.writes(40) + s.mark())
            await_sent(worker, s)
            for ingestion in paused:
                tidemark("ingest", "resume", ingestion)
            done[step.__name__] += 1
        for s in sources:
            settle(db, worker, s, errors)
    print(f"{len(sources) * len(ENCODINGS)} tables followed {dict(done)}, with {sum(errors.values())} reported events", flush=True)


def await_sent(worker: subprocess.Popen[bytes], source: Source) -> None:
    """Debezium asks the database for a table's key when it reads a change, so it must not be behind when the key is renamed."""
    marker = str(source.marker).encode()
    forms = (b":" + marker + b"}", b'"' + marker + b'"')
    for name in ENCODINGS:
        def sent(name: str = name) -> bool:
            assert worker.poll() is None, "Kafka Connect has ended"
            keys = [key for key in read(f"kafka.{name}.public.{source.name}")["key"].to_pylist() if key]
            if name == "avro":
                return any(key[5:] in (varint(source.marker), varint(len(marker)) + marker) for key in keys)
            return any(form in key for key in keys for form in forms)

        until(f"{name} sends the row {source.marker}", sent)


def varint(number: int) -> bytes:
    """Returns Avro's form of a number from 0 to 8191."""
    doubled = 2 * number
    return bytes([doubled]) if doubled < 128 else bytes([doubled % 128 + 128, doubled // 128])


if __name__ == "__main__":
    with ExitStack() as cleanups:
        main(cleanups)

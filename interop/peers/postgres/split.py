"""Cuts generated queries at their subqueries into plain views, materialized views and tables, here and in a real PostgreSQL.

Values and kinds of number must be equal, unless there is an error or a warning. That must still hold when the source has got other
types, and for readers with other settings. $TEST_SEED chooses the queries, and $SQL_COUNT / 3 is their number.
"""

import os
import random
import sys
import unittest
import warnings
from collections import Counter
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

import psycopg
from peers.capture.rig import Postgres, Tidemark, hold_port, shared
from peers.postgres.dialect import connect

SEED = int(os.environ.get("TEST_SEED") or "1")
COUNT = int(os.environ.get("SQL_COUNT") or "60") // 3
SUBQUERY, PLAIN, MATERIALIZED, TABLE = "subquery", "view", "materialized view", "table"
EQUAL, WARNED, ERROR = "equal", "warned", "error"
READERS = ["-c postgres_semantics=on -c TimeZone=UTC", "-c postgres_semantics=off -c TimeZone=Europe/Berlin"]

COLUMNS = "id int, g int, x int, y numeric(12, 2), name text, began timestamptz, ended timestamptz"
# These make a number of the source's other columns. Summer time in Berlin starts between the two instants.
FIRST_VALUES = [
    "x", "x", "x", "y", "y", "length(name)", "(ended at time zone 'UTC')::date - (began at time zone 'UTC')::date",
    "date_part('hour', ended - began) * 60 + date_part('minute', ended - began)", "extract(hour from ended - began)",
    "extract(epoch from ended - began)",
]
# In these, @ is a number and # another.
VALUES = [
    "@", "@", "@ / 100", "@ / 60", "@ / 2", "@::numeric / 100", "@ / 4.0", "@ + #", "@ * 3 - #", "@ / (g + 2)", "@::numeric", "abs(@)",
    "round(@::numeric / 7, 2)", "floor(@ / 3)", "coalesce(nullif(@, 3), #)", "case when g > 1 then @ else # end", "greatest(@, #)", "sign(@)",
    "(@ / (g + 2))::numeric", "@ - 0.005",
]
TOTALS = ["sum(@)", "sum(@)", "sum(@) / count(*)", "max(@)", "count(*)", "avg(@)", "round(avg(@)::numeric, 2)", "sum(@) / 100", "sum(@ / 2)"]
KINDS = {20: "integer", 21: "integer", 23: "integer", 700: "float", 701: "float", 1700: "numeric"}


@dataclass
class Model:
    name: str
    kind: str
    query: str


@dataclass
class Chain:
    models: list[Model]
    notices: list[str] = field(default_factory=list)  # that its author got
    is_built: bool = False


def generated(r: random.Random, number: int) -> Chain:
    """Each step has the columns id, g, x and y."""

    def value(templates: list[str]) -> str:
        one, other = r.sample("xy", 2)
        return r.choice(templates).replace("@", one).replace("#", other)

    queries = [f"select id, g, {r.choice(FIRST_VALUES)} as x, {r.choice(FIRST_VALUES)} as y from {{}}"]
    for _ in range(r.randint(1, 2)):
        rows = f"select id, g, {value(VALUES)} as x, {value(VALUES)} as y from {{}}"
        totals = f"select id % 5 as id, min(g) as g, {value(TOTALS)} as x, {value(TOTALS)} as y from {{}} group by 1"
        query = r.choice([rows, rows, totals])
        queries.append(r.choice([query, f"with final as ({query}) select * from final"]))
    models = []
    source = "s.facts"
    for at, query in enumerate(queries, 1):
        kind = r.choice([PLAIN, PLAIN, MATERIALIZED, MATERIALIZED, TABLE, *[SUBQUERY] * (at < len(queries))])
        model = Model(f"s.m{number}_{at}", kind, query.format(source))
        source = f"({model.query}) u" if kind == SUBQUERY else model.name
        models += [] if kind == SUBQUERY else [model]
    return Chain(models)


def inserted(r: random.Random, ids: range, has_cents: bool) -> str:
    def row(at: int) -> str:
        x = Decimal(r.randint(-500, 5000)).scaleb(-2 if has_cents else 0)
        ended = f"2026-03-{r.randint(29, 31)} {r.randint(3, 23)}:{r.randint(0, 59)}:00+00"
        return f"({at}, {at % 4}, {x}, {Decimal(r.randint(0, 99999)).scaleb(-2)}, '{'a' * r.randint(1, 9)}', '2026-03-28 12:00:00+00', '{ended}')"

    return f"insert into s.facts values {', '.join(map(row, ids))}"


def answer(db: psycopg.Connection[Any], name: str) -> tuple[list[str], list[Any]]:
    cursor = db.execute(f"select x, y from {name} order by id".encode())
    return [KINDS[column.type_code] for column in cursor.description or ()], [value for row in cursor for value in row]


def are_equal(one: Any, other: Any) -> bool:
    """A sum of floats depends on its order. A quotient has at least 16 digits, and more if its dividend has more decimals."""
    if one is None or other is None or one == other:
        return bool(one == other)
    return bool(abs(one - other) < max(1, abs(other)) / (10**12 if isinstance(other, float) else 10**15))


class Split(unittest.TestCase):
    def test_generated_chains(self) -> None:
        r = random.Random(SEED)
        self.port = hold_port(shared)
        self.server = Tidemark(shared, "--postgres-listen", f"127.0.0.1:{self.port}", "--sql-python", sys.executable)
        self.theirs = connect(Postgres(shared).port)
        self.notices: list[str] = []
        self.author = self.connect(READERS[0])
        self.chains = [generated(r, number) for number in range(COUNT)]
        self.on_both("create schema s", f"create table s.facts ({COLUMNS})", inserted(r, range(12), has_cents=False))
        for chain in self.chains:
            self.build(chain)
        self.check("as created")

        self.change_in_postgres("numeric(12, 2)")
        self.server.run("table", "alter", "s.facts", "--widen", "x decimal(12, 2)")
        self.on_both(inserted(r, range(12, 20), has_cents=True))
        self.check("integer to decimal")

        for kind in "bigint", "float8":
            self.change_in_postgres(kind)
            self.author.execute(f"create table s.next as select * replace (x::{kind} as x) from s.facts".encode())
            self.author.execute("alter table s.facts replace with s.next")
            self.check(f"then to {kind}")

    def connect(self, options: str) -> psycopg.Connection[Any]:
        db = connect(self.port, options)
        db.add_notice_handler(lambda notice: self.notices.append(notice.message_primary or ""))
        return db

    def on_both(self, *statements: str) -> None:
        for statement in statements:
            self.theirs.execute(statement.encode())
            self.author.execute(statement.encode())

    def build(self, chain: Chain) -> None:
        """In PostgreSQL, a plain view stands for a materialized one, since that is to stay current."""
        self.notices.clear()
        for model in chain.models:
            self.theirs.execute(f"create {TABLE if model.kind == TABLE else PLAIN} {model.name} as {model.query}".encode())
        try:
            for model in chain.models:
                self.author.execute(f"create {model.kind} {model.name} as {model.query}".encode())
            chain.is_built = True
        except psycopg.DatabaseError as error:
            print(f"{chain.models}: {error}", file=sys.stderr)
        chain.notices = list(self.notices)

    def change_in_postgres(self, kind: str) -> None:
        """PostgreSQL changes no column that a view reads."""
        views = [model for chain in self.chains for model in chain.models if model.kind != TABLE]
        drops = [f"drop view {model.name}" for model in reversed(views)]
        creates = [f"create view {model.name} as {model.query}" for model in views]
        self.theirs.execute(";".join([*drops, f"alter table s.facts alter x type {kind}", *creates]).encode())

    def check(self, step: str) -> None:
        readers = list(map(self.connect, READERS))
        outcomes = Counter[str]()
        for chain in self.chains:
            with self.subTest(step, models=chain.models, seed=SEED):
                outcomes[self.outcome(chain, readers) if chain.is_built else ERROR] += 1
        print(f"{step}: {dict(outcomes)}", file=sys.stderr)
        self.assertGreater(outcomes[EQUAL], outcomes[ERROR] + outcomes[WARNED] // 2, "too few were compared")

    def outcome(self, chain: Chain, readers: list[psycopg.Connection[Any]]) -> str:
        name = chain.models[-1].name
        kinds, wanted = answer(self.theirs, name)
        materialized = [model.name for model in chain.models if model.kind == MATERIALIZED]
        try:
            for view in materialized:
                self.author.execute(f"refresh materialized view {view}".encode())
            self.notices[:] = chain.notices
            answers = [answer(reader, name) for reader in readers]
        except psycopg.DatabaseError as error:
            print(f"{chain.models}: {error}", file=sys.stderr)
            return ERROR
        for view in materialized[-1:]:
            self.assertIn("equals its query", self.server.run("view", "verify", view))
        if self.notices:
            return WARNED
        with warnings.catch_warnings(action="error"):
            answers.append((kinds, [value for row in self.server.db.sql(f"select x, y from {name} order by id").fetchall() for value in row]))
        for got_kinds, got in answers:
            self.assertEqual(got_kinds, kinds)
            self.assertEqual([pair for pair in zip(got, wanted, strict=True) if not are_equal(*pair)], [])
        return EQUAL


if __name__ == "__main__":
    unittest.main()

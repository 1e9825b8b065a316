"""Compares seeded statements with plain DuckDB through every path. Usage: sql/differential.py SEED COUNT EVERY CONSOLE PATH...

Of COUNT statements, all go to db.sql, and each EVERYth to the other PATHs: adbc, command, console, and those of
postgres/paths.py: psycopg, psycopg-binary and pgjdbc.
Then a few statements write, each through one path.
TIDEMARK_FLIGHT names the server, and CONSOLE is the address of its HTTP listener.
"""

import csv
import io
import json
import os
import random
import subprocess
import sys
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import duckdb
import pyarrow as pa
import tidemark
from peers.sql.tables import COMMON, RARE, write_tables

POOLS = COMMON | RARE
REFUSAL = "DuckDB would"
NULL = "<null>"
COMPARISONS = ["=", "=", "<>", "<", "<=", ">", ">="]
COMMENTS = ["/* log_none; */", "/* a /* b */ where id = 1; -- */", "/* it's */", '-- "; /*\n', "-- x\r", "\n", "/**/"]


def quoted(text: str, mark: str = "'") -> str:
    return mark + text.replace(mark, mark * 2) + mark


@dataclass
class Query:
    """A statement, as the server and as plain DuckDB get it."""

    text: str = ""
    plain: str = ""
    may_be_refused: bool = False
    parameters: list[pa.Scalar] = field(default_factory=list)
    comparisons: list[str] = field(default_factory=list)  # each as a query of all rows, for plain DuckDB

    def check_comparisons(self, reference: duckdb.DuckDBPyConnection) -> None:
        """Raises if a comparison fails for some row. Whether the statement reaches that row depends on its plan."""
        for query in self.comparisons:
            reference.execute(query).fetchall()


class Generator:
    def __init__(self, r: random.Random, reference: duckdb.DuckDBPyConnection, tables: dict[str, list[str]]) -> None:
        self.r = r
        self.reference = reference
        self.tables = tables
        self.query = Query()
        self.has_parameters = False
        self.spellings: list[tuple[str, str]] = []

    def either(self, text: str, plain: str) -> str:
        """Returns a mark for text that plain DuckDB needs otherwise."""
        self.spellings.append((text, plain))
        return f"\0{len(self.spellings) - 1}\0"

    def table(self, name: str) -> str:
        prefix = self.r.choice(["", "", "", "default.", '"default".', "tidemark.default.", "main."])
        return self.either(prefix + self.r.choice([name, name, name, f'"{name}"', name.upper()]), name)

    def gap(self) -> str:
        return f" {self.r.choice(COMMENTS)} " if self.r.random() < 0.12 else " "

    def name(self, column: str) -> str:
        is_word = column.isidentifier() and self.r.random() < 0.8
        return self.r.choice([column, column, column.upper()]) if is_word else quoted(column, '"')

    def constant(self, column: str, path: str) -> str:
        """Writes a value of the column, or one beside it, in one of the ways that people do."""
        pool = POOLS[column]
        values = f"select distinct {path}::varchar, typeof({path}) from log_none where {path} is not null order by 1"
        text, kind = self.r.choice(self.reference.execute(values).fetchall())
        typed = f"{quoted(text)}::{kind}"
        if self.has_parameters and "." not in path and self.r.random() < 0.7:
            self.query.parameters.append(pool[self.r.randrange(len(pool))])
            return self.either("?", self.literal_of(self.query.parameters[-1], kind))
        exact = [typed, quoted(text), quoted(text)]
        beside = []
        is_finite = text[-1:].isdigit()
        if is_finite and (pa.types.is_floating(pool.type) or pa.types.is_integer(pool.type) or "DECIMAL" in kind):
            fraction = text + ("1" if "." in text else ".5")
            exact += [text, text, text, fraction, fraction + "e0", text + "e0"]
            beside = [quoted(fraction)]
        elif is_finite and kind.startswith(("TIMESTAMP", "DATE")):
            local = text.removesuffix("+00") + (" 00:00:00" if kind == "DATE" else "")
            finer = local + ("" if "." in local else ".") + self.r.choice(["5", "0004", "000", "0000001"])
            exact += [f"date '{local[:10]}'", quoted(local[:10]), f"date '{local[:10]}' + interval '1 day 2 hours'"]
            times = [local, local, finer, local + "Z", local + "+02:00"]
            beside = [f"{keyword} '{time}'" for keyword in ("", "timestamp", "timestamptz") for time in times]
        elif kind in ("TIME", "TIME_NS"):
            beside = [f"time '{text}'", quoted(text + ("" if "." in text else ".") + "0000001")]
        elif kind == "INTERVAL":
            exact += [f"interval '{each}'" for each in ("90 minutes", "1 second", "-1 millisecond", "1.5 hours")]
        elif kind == "BLOB" and "." not in path:
            value = self.r.choice(pool.to_pylist()).hex()
            exact.append(self.either(f"X'{value}'", f"unhex('{value}')"))
        elif kind == "VARCHAR":
            exact += [f"$q${text}$q$", "e" + quoted(text.replace("\\", "\\\\"))]
        if beside and self.r.random() < 0.4:
            self.query.may_be_refused = True
            return self.r.choice(beside)
        return self.r.choice(exact)

    def literal_of(self, value: pa.Scalar, kind: str) -> str:
        values = pa.repeat(value, 1)
        if pa.types.is_decimal(value.type) or pa.types.is_float16(value.type):
            return f"'{value.as_py()}'::{kind}"
        ((text,),) = self.reference.from_arrow(pa.table({"v": values})).project("v::varchar").fetchall()
        return f"{quoted(text)}::{kind}"

    def condition(self, table: str, alias: str = "", depth: int = 0) -> str:
        r = self.r
        if depth < 2 and r.random() < 0.25:
            left, right = self.condition(table, alias, depth + 1), self.condition(table, alias, depth + 1)
            return f"{r.choice(['', '', 'not '])}({left}{self.gap()}{r.choice(['and', 'or'])} {right})"
        marked = self.comparison(table, alias)
        self.query.comparisons.append(f"select count({self.spell(marked)[1]}) from {table} a")
        return marked

    def comparison(self, table: str, alias: str) -> str:
        r = self.r
        column = r.choice(self.tables[table])
        kind = POOLS[column].type
        inner = "." + quoted(r.choice(kind.names), '"') if pa.types.is_struct(kind) else ""
        name = alias + self.name(column) + inner
        form = r.choice(["compare"] * 5 + ["mirror", "in", "in", "between", "null", "column", "like"])

        def constant() -> str:
            return self.constant(column, quoted(column, '"') + inner)

        if form == "null" or (pa.types.is_nested(kind) and not inner):
            return f"{name} is {r.choice(['', 'not '])}null"
        if form == "mirror":
            return f"{constant()} {r.choice(COMPARISONS)} {name}"
        if form == "in":
            return f"{name} {r.choice(['', '', 'not '])}in ({', '.join(constant() for _ in range(r.randint(1, 4)))})"
        if form == "between":
            return f"{name} between {constant()} and {constant()}"
        if form == "column":
            return f"{name} {r.choice(COMPARISONS)} {alias}{self.name(self.similar(table, column))}"
        if form == "like":
            pattern = r.choice(["a%", "_", "s", "I%", "k", "Σ", "%;%"])
            return f"{alias}word {r.choice(['like', 'ilike', 'ilike', 'not like'])} {quoted(pattern)}"
        return f"{name}{self.gap()}{r.choice(COMPARISONS)} {constant()}"

    def similar(self, table: str, column: str) -> str:
        def family(name: str) -> str:
            kind = POOLS[name].type
            is_number = pa.types.is_integer(kind) or pa.types.is_floating(kind) or pa.types.is_decimal(kind)
            return "number" if is_number else str(kind).replace("date", "timestamp")[:5]

        return self.r.choice([other for other in self.tables[table] if family(other) == family(column)])

    def words(self) -> list[str]:
        r = self.r
        name, other = r.choice(list(self.tables)), r.choice(list(self.tables))
        column = r.choice([each for each in self.tables[name] if each in self.tables[other]])
        table, key = self.table(name), self.name(column)
        form = r.choice(["rows", "rows", "rows", "count", "sorted", "join", "join", "subquery", "group", "twice"])
        if form in ("rows", "sorted"):
            order = ["order by id"] if form == "sorted" else []
            return ["select", f"id, {key}", "from", table, "where", self.condition(name), *order]
        if form == "count":
            return ["select", "count(*)", "from", table, "where", self.condition(name)]
        if form == "group":
            return ["select", "count(*), min(id)", "from", table, "where", self.condition(name), "group by", key]
        if form == "twice":
            start = ["with c as not materialized (from", table, "where", self.condition(name), ")"]
            return [*start, f"select count(*), sum(a.id) from c a join c b on a.{key} = b.{key}"]
        few = f"id % 37 = {r.randrange(37)}"
        if form == "subquery":
            return ["select id from", table, f"where {key} in (select {key} from", self.table(other), f"where {few})"]
        join = r.choice(["join", "join", "left join", "semi join", "anti join"])
        equals = r.choice(["=", "=", "=", "is not distinct from"])
        right = [f"(select {key} from", self.table(other), f"where {few}) b"]
        where = ["where", self.condition(name, "a.")] if r.random() < 0.3 else []
        return ["select a.id from", table, "a", join, *right, f"on a.{key} {equals} b.{key}", *where]

    def next(self) -> Query:
        self.query = Query()
        self.has_parameters = self.r.random() < 0.15
        self.spellings = []
        return self.finish("".join(word + self.gap() for word in self.words()))

    def spell(self, marked: str) -> list[str]:
        """Returns the text for the server, and that for plain DuckDB."""
        parts = marked.split("\0")
        return ["".join(self.spellings[int(p)][side] if at % 2 else p for at, p in enumerate(parts)) for side in (0, 1)]

    def finish(self, marked: str) -> Query:
        self.query.text, self.query.plain = self.spell(marked)
        return self.query


def from_text(rows: list[list[str | None]], width: int) -> pa.Table:
    return pa.table({f"text{at}": pa.array([row[at] for row in rows], pa.string()) for at in range(width)})


def through_command(query: Query) -> pa.Table:
    arguments = ["tidemark", "sql", "-", "--format", "csv", "--null", NULL]
    done = subprocess.run(arguments, input=query.text.encode(), capture_output=True, check=False)
    if done.returncode:
        raise RuntimeError(done.stderr.decode())
    header, *rows = csv.reader(io.StringIO(done.stdout.decode(), newline=""))
    return from_text([[None if cell == NULL else cell for cell in row] for row in rows], len(header))


def through_console(address: str, query: Query) -> pa.Table:
    body = json.dumps({"statement": query.text}).encode()
    request = urllib.request.Request(f"http://{address}/api/v1/sql", body, {"Content-Type": "application/json"})
    try:
        with urllib.request.urlopen(request, timeout=300) as answer:
            result = json.load(answer)
    except urllib.error.HTTPError as error:
        raise RuntimeError(error.read().decode()) from None
    assert not result["more"] and not result["shortened"]
    return from_text(result["rows"], len(result["columns"]))


def through_adbc(query: Query) -> pa.Table:
    import adbc_driver_flightsql.dbapi as adbc  # which not every environment has

    names = [str(at) for at in range(len(query.parameters))]
    values = pa.record_batch([pa.repeat(value, 1) for value in query.parameters], names) if names else None
    with adbc.connect("grpc://" + os.environ["TIDEMARK_FLIGHT"], autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute(query.text, values)
        return cursor.fetch_arrow_table()


def through_postgres(path: str, query: Query) -> pa.Table | None:
    """Returns None for parameters that the path cannot send."""
    from peers.postgres import paths  # whose driver not every environment has

    if not paths.takes(query.parameters) or (query.parameters and path == "pgjdbc"):
        return None
    if path == "pgjdbc":
        return from_text(*paths.through_jdbc(query.text))
    return from_text(*paths.through_psycopg(query.text, query.parameters, binary=path == "psycopg-binary"))


def as_text(reference: duckdb.DuckDBPyConnection, rows: pa.Table, types: list[Any]) -> Counter[tuple[Any, ...]]:
    """Has DuckDB read each value as the type that it should have, also from the text that was printed."""
    columns = {}
    values = []
    for at, (column, kind) in enumerate(zip(rows.columns, types, strict=True)):
        if pa.types.is_float16(column.type) or pa.types.is_decimal256(column.type):
            column = column.cast(pa.float32() if pa.types.is_float16(column.type) else pa.decimal128(38, 2))
        columns[f"c{at}"] = column
        is_json = column.type == pa.string() and kind.id in ("list", "struct", "map")
        values.append(f"c{at}{'::json' if is_json else ''}::{kind}::varchar")
    return Counter(reference.from_arrow(pa.table(columns)).project(", ".join(values)).fetchall())


def compare_writes(generator: Generator, db: tidemark.Database, paths: dict[str, Callable[[Query], Any]], count: int) -> list[str]:
    """Copies a table, deletes by a random condition and inserts the rows again, each time through the next path."""
    reference = generator.reference
    failures = []
    deleted = 0
    for number in range(count):
        path = list(paths)[number % len(paths)]
        source = generator.r.choice(["log_current", "keyed_current"])
        name = f"copy_{number}"
        generator.has_parameters = False
        generator.query = Query()
        where = generator.finish(generator.condition(source))
        try:
            where.check_comparisons(reference)
        except duckdb.Error:
            continue
        if where.may_be_refused and path.startswith("psycopg"):  # where it has PostgreSQL's meaning
            path = "db.sql"
        reference.execute(f"create table {name} as from {source} limit 0")
        db.create_table(name, db.table(source).schema, **({"primary_key": "id"} if "keyed" in source else {}))
        for template in (
            f"insert into {name} from {source}",
            f"delete from {name} where @",
            f"create table {name}_rest as from {name}",
        ):
            text = template.replace("@", where.text + "\n")
            try:
                rows = int(paths[path](Query(text))[0][0].as_py())
            except Exception as error:  # noqa: BLE001 - each path has its own classes
                is_allowed = (where.may_be_refused and REFUSAL in str(error)) or "DELETE on a log table" in str(error)
                is_allowed = is_allowed or ("log" in source and "needs an offset" in str(error))
                failures += [] if is_allowed else [f"{path}: {text!r}\n  {str(error)[:300]}"]
                continue
            ((want,),) = reference.execute(template.replace("@", where.plain + "\n")).fetchall()
            deleted += rows if text.startswith("delete") else 0
            failures += [] if rows == want else [f"{path}: {text!r} counts {rows} rows, not {want}"]
        if failures:  # a table may be missing
            break
        for table in name, f"{name}_rest":
            kept = reference.table(table)
            want = as_text(reference, kept.to_arrow_table(), kept.types)
            if as_text(reference, db.sql(f"from {table}").to_arrow_table(), kept.types) != want:
                failures.append(f"{path}: {table} has other rows after {where.text!r}")
    assert deleted or failures, "no statement deleted a row"
    return failures


def check_parameters(db: tidemark.Database, reference: duckdb.DuckDBPyConnection) -> None:
    """Checks each way of writing a parameter, and a result that is larger than DuckDB's buffer."""
    for text, parameters in (
        ("select ?, ? + 1, '?' as \"$1\", date '2026-01-01' < ? from range(3) limit ?", ["a", 2, "2026-02-01", 2]),
        ("select $2 || $1 || $2, current_date < $3, 127::tinyint + $4", ["a", "b", None, 1]),
        ("select current_date = any(?), [current_date] = ?", [[], [None]]),
        ("select $City as a, $n::tinyint as a, $city", {"city": "Oslo", "n": 1}),
    ):
        got, want = db.sql(text, parameters), reference.sql(text, params=parameters)
        assert (got.columns, got.types, got.fetchall()) == (want.columns, want.types, want.fetchall()), text
    rows = 2_000_000
    db.write("many_rows", reference.sql(f"select range as n from range({rows})").to_arrow_table())
    assert db.sql("select n from many_rows where n + 1 > ?", [0]).to_arrow_table().num_rows == rows


def main(seed: str, count: int, every: int, console: str, others: list[str]) -> None:
    r = random.Random(seed)
    db, reference = tidemark.connect(progress=False), duckdb.connect()
    db.sql("set TimeZone = 'UTC'")
    reference.execute("set TimeZone = 'UTC'")
    paths: dict[str, Callable[[Query], pa.Table]] = {
        "db.sql": lambda query: db.sql(query.text, query.parameters or None).to_arrow_table(),
        "adbc": through_adbc,
        "command": through_command,
        "console": lambda query: through_console(console, query),
    }
    check_parameters(db, reference)
    generator = Generator(r, reference, write_tables(r, db, reference))
    seen: Counter[str] = Counter()
    failures = []
    for number in range(count):
        query = generator.next()
        try:
            query.check_comparisons(reference)
            relation = reference.sql(query.plain)
            types = relation.types
            want = Counter(relation.project(", ".join(f"#{at + 1}::varchar" for at in range(len(types)))).fetchall())
        except duckdb.Error:
            seen["invalid in DuckDB"] += 1
            continue
        outcomes: dict[str, str] = {}
        for path in ["db.sql", *(others if number % every == 0 else [])]:
            if query.parameters and path in ("command", "console"):
                continue
            if path not in paths and outcomes["db.sql"] == "refused":  # postgres/dialect.py has what it means there
                continue
            try:
                rows = paths[path](query) if path in paths else through_postgres(path, query)
                if rows is None:
                    continue
                got = as_text(reference, rows, types)
                outcomes[path] = "same" if got == want else f"lacks {list(want - got)[:3]}, adds {list(got - want)[:3]}"
            except Exception as error:  # noqa: BLE001 - each path has its own classes
                outcomes[path] = "refused" if query.may_be_refused and REFUSAL in str(error) else str(error)[:200]
            seen[path] += 1
        seen["with rows"] += bool(want)
        seen["refused"] += "refused" in outcomes.values()
        if set(outcomes.values()) not in ({"same"}, {"refused"}):
            failures.append(f"{number}: {query.text!r} {[str(value.type) for value in query.parameters]}\n  {outcomes}")
    writers = {path: paths.get(path) or partial(through_postgres, path) for path in ["db.sql", *others] if path != "pgjdbc"}
    failures += compare_writes(generator, db, writers, max(count // 25, len(writers)))
    print(f"DuckDB {duckdb.__version__}, seed {seed}: {dict(seen)}")
    assert not failures, f"{len(failures)} statements differ:\n" + "\n".join(failures[:30])
    assert seen["with rows"] > count // 2 and seen["refused"] < count // 5 and all(seen[path] for path in others)


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), sys.argv[4], sys.argv[5:])

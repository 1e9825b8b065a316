"""Walks the functions, aggregates, operators and casts of a real PostgreSQL, and computes each one there and with postgres_semantics.

Wherever PostgreSQL has a value, ours must be equal or an error. A notice of the translation is one. The statements are translated and run in this
process, with its version of DuckDB. Arguments select some functions by name. $TEST_SEED chooses the samples of arguments.
"""

import datetime as dt
import json
import math
import os
import random
import re
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from functools import cache
from itertools import count, product
from pathlib import Path
from typing import Any

import duckdb
import psycopg
import pyarrow as pa
from peers.capture.rig import Postgres, shared
from peers.postgres.arguments import (
    AGGREGATES,
    SPELLINGS,
    SYNTAX,
    TYPES_WITH_SIZE,
    VALUES,
    WINDOWS,
    WORDS,
)
from psycopg.types.string import TextLoader
from tidemark._client.connection import Description
from tidemark._client.errors import Error
from tidemark._client.quoting import quote_text
from tidemark._engine.syntax.statement import Statement
from tidemark._server.postgres.catalog import Catalog
from tidemark._server.postgres.constants import constant
from tidemark._server.postgres.objects import Objects
from tidemark._server.postgres.parameters import Parameters
from tidemark._server.postgres.rewrite import rewrite
from tidemark._server.postgres.session import Session
from tidemark._server.postgres.tokens import respelled

MANUAL = Path(__file__).parents[3] / "docs" / "reference" / "postgres-differences.md"
SEED = os.environ.get("TEST_SEED") or "1"
CONSTANTS = int(os.environ.get("SQL_COUNT") or "2")  # how many rows of a form are also written as constants
ZONE = "Europe/Berlin"
MAX_ROWS = 300
EQUAL, REFUSED, WARNED, DIFFERENT = "equal", "refused", "refused by a rule", "different"

ELEMENTS = ["integer", "text"]
STORED_AS = {"numeric": "DECIMAL(12, 2)", "jsonb": "JSON", "json": "JSON", "bytea": "BLOB", "integer[]": "INTEGER[]", "text[]": "VARCHAR[]"}
ANY_ELEMENT = {"anyelement", "anynonarray", "anycompatible", "anycompatiblenonarray", '"any"'}
ANY_ARRAY = {"anyarray", "anycompatiblearray"}
# Those that describe the server, or that users write as an operator or in SYNTAX, are left out.
FUNCTIONS = r"""
    select proname, proargtypes::regtype[]::text[], pronargdefaults, provariadic::regtype::text, coalesce(aggkind, prokind)::text, proretset
    from pg_proc left join pg_aggregate on aggfnoid = oid
    where pronamespace = 'pg_catalog'::regnamespace and provolatile <> 'v' and (pronargs > 0 or prokind <> 'f' or provolatile = 'i')
        and proname !~ '^(_?pg_|has_|to_reg|current_|(position|extract)$)|_description$'
    order by 1, 2"""
OPERATORS = "select oprname, array_remove(array[oprleft, oprright], 0)::regtype[]::text[] from pg_operator order by 1, 2"
IMPLICIT_CASTS = "select castsource::regtype::text, casttarget::regtype::text from pg_cast where castcontext = 'i' and castsource <> casttarget"
# Returns the ids of the rows or groups for which a query has a value.
ANSWERED = """create function answered(query text, ids int[]) returns setof int language plpgsql as $$
    declare id int;
    begin
        foreach id in array ids loop
            begin
                execute query using id;
                return next id;
            exception when others then null;
            end;
        end loop;
    end $$"""

Texts = tuple[str | None, ...]
Results = dict[int, list[Any]]


@dataclass(frozen=True)
class Form:
    """An expression of $1, $2 and so on, with the type and the values of each."""

    name: str
    text: str
    types: tuple[str, ...]
    values: tuple[Texts, ...]
    scope: str = "row"  # or "group" or "window"

    def __str__(self) -> str:
        return re.sub(r"\$(\d)", lambda match: self.types[int(match[1]) - 1], self.text)


def form(name: str, text: str, types: Sequence[str], scope: str = "row") -> Form:
    words = {at: texts for at, texts in WORDS.get(name, {}).items() if types[at : at + 1] == ("text",)}
    return Form(name, text, tuple(types), tuple((None, *words.get(at, VALUES[kind])) for at, kind in enumerate(types)), scope)


class Forms:
    """Reads the catalog."""

    def __init__(self, db: psycopg.Connection[Any]) -> None:
        self._db = db
        self._narrower: dict[str, list[str]] = defaultdict(list)
        for source, target in db.execute(IMPLICIT_CASTS):
            if source in VALUES and source not in ("smallint", "real"):
                self._narrower[target].append(source)

    def __iter__(self) -> Iterator[Form]:
        return iter(dict.fromkeys([*self._functions(), *self._operators(), *self._syntax(), *self._casts()]))

    def _instances(self, declared: Sequence[str]) -> Iterator[tuple[str, ...]]:
        """Yields the types that some parameters take, also those that PostgreSQL converts by itself."""
        for element in ELEMENTS if ANY_ARRAY.intersection(declared) else VALUES if ANY_ELEMENT.intersection(declared) else [""]:
            types = tuple(element if each in ANY_ELEMENT else f"{element}[]" if each in ANY_ARRAY else each for each in declared)
            if all(each in VALUES for each in types):
                yield types
                for at, kind in enumerate(() if element else types):
                    yield from ((*types[:at], other, *types[at + 1 :]) for other in self._narrower[kind])

    def _functions(self) -> Iterator[Form]:
        for name, declared, defaults, variadic, kind, _ in self._db.execute(FUNCTIONS).fetchall():
            lists = [declared[: len(declared) - omitted] for omitted in range(defaults + 1)]
            if variadic != "-":
                lists = [[*declared[:-1], variadic], [*declared[:-1], variadic, variadic], [*declared[:-1], "text", variadic]]
            for types in (each for parameters in lists for each in self._instances(parameters)):
                yield from self._calls(name, kind, types)

    def _calls(self, name: str, kind: str, types: tuple[str, ...]) -> Iterator[Form]:
        arguments = ", ".join(f"${at + 1}" for at in range(len(types)))
        if kind == "n":
            yield form(name, f"{name}({arguments + ' order by id' if types else '*'}) filter (where id > 4)", types, "group")
        elif kind == "w":
            yield form(name, f"{name}({arguments}) over (partition by part order by id)", types, "window")
        elif kind in ("o", "h"):
            direct = [""] if name == "mode" else ["array[0.25, 1]"] if types[0].endswith("]") else ["0", "0.25", "0.5", "1"]
            for first, order in product(direct, ["", " desc"]):
                yield form(name, f"{name}({first}) within group (order by $1{order})", types[-1:], "group")
        elif name != "generate_series" or set(types) == {"integer"}:  # the others could have billions of rows
            yield form(name, f"{name}({arguments})", types)

    def _operators(self) -> Iterator[Form]:
        for name, declared in self._db.execute(OPERATORS).fetchall():
            for types in self._instances(declared):
                yield form(name, f"$1 {name} $2" if len(types) == 2 else f"{name} $1", types)

    def _syntax(self) -> Iterator[Form]:
        for text, *declared in SYNTAX:
            name = re.sub(r"\(.*", "", text) if text[0].isalpha() else "syntax"
            for each in VALUES if "T" in declared else ELEMENTS:
                yield form(name, text, [re.sub("[TE]", each, kind) for kind in declared])
        for scope, texts in ("window", WINDOWS), ("group", AGGREGATES):
            yield from (form("syntax", text, [kind], scope) for text, kind in product(texts, VALUES))
        zones = tuple(name for (name,) in self._db.execute("select abbrev from pg_timezone_abbrevs"))
        yield Form("zones", "$1 at time zone $2", ("timestamp with time zone", "text"), (("2026-07-01 12:00:00+00",), zones))

    def _casts(self) -> Iterator[Form]:
        for source, target in product(VALUES, [*VALUES, *TYPES_WITH_SIZE]):
            texts = [*VALUES.get(target, ()), *SPELLINGS.get(target, ())] if source == "text" else []
            yield Form("cast", f"cast($1 as {target})", (source,), ((None, *(texts or VALUES[source])),))


class Systems:
    """Has the same tables in PostgreSQL and in DuckDB."""

    def __init__(self, theirs: psycopg.Connection[Any]) -> None:
        self.theirs = theirs
        theirs.execute(f"set timezone = '{ZONE}'".encode())
        for kind in "date", "time", "timestamp", "timestamptz", "interval", "json", "jsonb", "uuid":
            theirs.adapters.register_loader(kind, TextLoader)
        theirs.execute(ANSWERED)
        self._names = (f"t{number}" for number in count())
        self.restart()

    def restart(self) -> None:
        self.ours = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False, "enable_external_access": False})
        self.ours.execute(f"set timezone = '{ZONE}'")
        self._objects = Objects(Catalog({"user": "", "schemas": [], "settings": {}}, self.ours, None), self.ours)
        self._described: dict[str, Description] = {}
        self._tables: dict[Any, tuple[str, list[Texts]]] = {}

    def table(self, form: Form) -> tuple[str, list[Texts]]:
        """Returns a table with combinations of the values, and its rows by id. A part is a group of one to five rows."""
        key = form.types, form.values, form.scope == "row"
        if key not in self._tables:
            name = next(self._names)
            rows = _combinations(form)
            columns = "".join(f", a{at + 1}" for at in range(len(form.types)))
            for db, literal in (self.theirs, _their_value), (self.ours, _our_value):
                values = (", ".join([str(at), str(_part(at, form)), *map(literal, row, form.types)]) for at, row in enumerate(rows))
                db.execute(f"create table {name} as select * from (values ({'), ('.join(values)})) v(id, part{columns})")
            self._tables[key] = name, rows
            schema = self.ours.sql(f"from {name} limit 0").to_arrow_table().schema
            for at in (at for at, kind in enumerate(form.types, 2) if "json" in kind):
                schema = schema.set(at, schema.field(at).with_type(pa.json_()))
            self._described[name] = Description(f"default.{name}", 1, {}, schema, 0, [], "")
        return self._tables[key]

    def translate(self, query: str, table: str = "", keeps_calls: bool = False) -> tuple[str, set[str]]:
        described = {f"default.{table}": self._described[table]} if table else {}
        session = Session(True, False, Parameters([], {}), self._objects, list(described), lambda _: self.ours, lambda: described)
        session.keeps_calls = keeps_calls
        return rewrite(respelled(Statement(query)).text, session), session.notices

    @cache  # noqa: B019 - there is one instance
    def knows(self, name: str, arguments: int) -> bool:
        """Spares the tables for the thousands of functions that only PostgreSQL has."""
        try:
            self.ours.sql(self.translate(f"select {name}({', '.join(['null'] * arguments)})")[0])
        except (Error, duckdb.Error) as error:
            return f"with name {name} does not exist" not in str(error)
        return True

    def their_results(self, query: str, parts: list[int]) -> Results:
        """query has the columns part, id and the value, and takes a condition."""
        try:
            cursor = self.theirs.execute(query.replace("@where", "true").encode())
        except psycopg.ProgrammingError:
            return {}
        except psycopg.DatabaseError:
            found = self.theirs.execute("select answered(%s, %s::int[])", [query.replace("@where", "part = $1"), parts]).fetchall()
            parts = [part for (part,) in found]
            if not parts:
                return {}
            cursor = self.theirs.execute(query.replace("@where", _among(parts)).encode())
        assert cursor.description
        kind = cursor.description[2].type_display
        return _by_part(parts, [(part, at, _their_result(value, kind)) for part, at, value in cursor.fetchall()])

    def our_results(self, query: str, parts: list[int]) -> Results:
        """Leaves out the parts that fail."""
        try:
            result = self.ours.sql(query.replace("'@where'", _among(parts))).to_arrow_table()
        except (duckdb.BinderException, duckdb.CatalogException, duckdb.ParserException):
            return {}
        except (duckdb.InternalException, duckdb.FatalException):  # after which DuckDB refuses everything
            self.restart()
            return {}
        except (duckdb.Error, OSError, pa.ArrowException):
            return {} if len(parts) == 1 else {key: value for part in parts for key, value in self.our_results(query, [part]).items()}
        return _by_part(parts, list(zip(result[0].to_pylist(), result[1].to_pylist(), map(_our_result, result[2]), strict=True)))


def _combinations(form: Form) -> list[Texts]:
    chance = random.Random(f"{SEED} {form.types}")
    if form.scope == "row" and math.prod(map(len, form.values)) <= MAX_ROWS:
        return list(product(*form.values))
    return [tuple(map(chance.choice, form.values)) for _ in range(MAX_ROWS if form.scope == "row" else 150)]


def _part(row: int, form: Form) -> int:
    return row if form.scope == "row" else row // 15 * 5 + (0, 1, 1, 2, 2, 2, 3, 3, 3, 3, 4, 4, 4, 4, 4)[row % 15]


def _among(parts: list[int]) -> str:
    return f"part in ({', '.join(map(str, parts))})"


def _by_part(parts: list[int], rows: list[Any]) -> Results:
    results: Results = {part: [] for part in parts}
    for part, _, value in sorted(rows, key=lambda row: row[:2]):
        results[part].append(value)
    return results


def _their_value(text: str | None, kind: str) -> str:
    return f"{'null' if text is None else quote_text(text)}::{'numeric(12, 2)' if kind == 'numeric' else kind}"


def _our_value(text: str | None, kind: str) -> str:
    return f"{constant(text, STORED_AS.get(kind, ''))}::{STORED_AS.get(kind, kind)}"


def _literal(text: str | None, kind: str) -> str:
    """Writes a value as users do."""
    if text is not None and kind in ("integer", "numeric"):
        return f"({text}{'.0' if kind == 'numeric' and '.' not in text else ''})"
    return quote_text(text) if text is not None and kind == "text" else f"({_their_value(text, kind)})"


@dataclass(frozen=True)
class Json:
    value: Any


@dataclass(frozen=True)
class Real:
    value: float


def _their_result(value: Any, kind: str) -> Any:
    kind = re.sub(r"\(.*\)|\[\]", "", kind)
    if isinstance(value, list):
        return [_their_result(each, kind) for each in value]
    if value is None:
        return None
    if kind in ("json", "jsonb"):
        return Json(json.loads(value))
    if kind == "interval":
        years, months, days = (int((re.search(rf"(-?\d+) {unit}", value) or [0, 0])[1]) for unit in ("year", "mon", "day"))
        sign, hours, minutes, seconds = (re.findall(r"(-?)(\d+):(\d+):([\d.]+)", value) or [("", 0, 0, 0)])[0]
        return 12 * years + months, days, int(f"{sign}1") * int((int(hours) * 3600 + int(minutes) * 60 + Decimal(seconds)) * 10**9)
    if kind == "time" and value == "24:00:00":  # which Python would read as 00:00
        return "out of Python's range"
    if reader := {"date": dt.datetime, "time": dt.time, "timestamp": dt.datetime, "timestamptz": dt.datetime}.get(kind):
        try:
            return reader.fromisoformat(value)  # type: ignore[attr-defined]
        except ValueError:
            return "out of Python's range"
    return Real(value) if kind == "float4" else value


def _our_result(scalar: pa.Scalar) -> Any:
    if not scalar.is_valid:
        return None
    if pa.types.is_list(scalar.type):
        return list(map(_our_result, scalar.values))
    try:
        if pa.types.is_time(scalar.type) and scalar.value >= 86400 * 10**6:
            raise OverflowError
        value = scalar.as_py()
    except (OverflowError, ValueError):
        return "out of Python's range"
    if isinstance(value, dt.datetime):
        return value.astimezone(dt.UTC) if value.tzinfo else value
    return dt.datetime.combine(value, dt.time()) if isinstance(value, dt.date) else value


def _as_interval(value: Any) -> Any:
    """Where PostgreSQL makes an interval of times, DuckDB has a time with the same text."""
    if not isinstance(value, dt.time):
        return value
    return 0, 0, ((value.hour * 3600 + value.minute * 60 + value.second) * 10**6 + value.microsecond) * 1000


def is_same(theirs: Any, ours: Any) -> bool:
    """The kind of a number does not count, nor do the last digits of a float, or the spaces and the order of keys in JSON."""
    if isinstance(theirs, list):
        return isinstance(ours, list) and len(theirs) == len(ours) and all(map(is_same, theirs, ours))
    if isinstance(theirs, Json):
        try:
            return json.dumps(json.loads(ours, parse_int=float), sort_keys=True) == json.dumps(json.loads(json.dumps(theirs.value), parse_int=float), sort_keys=True)
        except (TypeError, ValueError):
            return False
    if isinstance(theirs, tuple):  # the server refuses an interval whose nanoseconds do not fit Arrow's type
        return bool(theirs == _as_interval(ours) or abs(theirs[2]) >= 2**63)
    if isinstance(theirs, bool) != isinstance(ours, bool):
        return False
    tolerance = 1e-6 if isinstance(theirs, Real) else 1e-12
    theirs = theirs.value if isinstance(theirs, Real) else theirs
    if all(isinstance(each, int | float | Decimal) for each in (theirs, ours)) and float in (type(theirs), type(ours)):
        return math.isclose(theirs, ours, rel_tol=tolerance, abs_tol=1e-12) or (math.isnan(theirs) and math.isnan(ours))
    return bool(theirs == ours)


def _has(arguments: str) -> Callable[[str, list[Any], list[Any]], bool]:
    return lambda given, theirs, ours: bool(re.search(arguments, given))


def _loses_digits(given: str, theirs: list[Any], ours: list[Any]) -> bool:
    are_floats = all(isinstance(each, float) for each in theirs + ours)
    return "9007199254740993" in given or "1e15" in given or (are_floats and math.isclose(theirs[0], ours[0], rel_tol=1e-8, abs_tol=1e-8))


def _same_characters(given: str, theirs: list[Any], ours: list[Any]) -> bool:
    return sorted(repr(theirs).replace(" ", "")) == sorted(repr(ours).replace(" ", ""))


def _same_length(given: str, theirs: list[Any], ours: list[Any]) -> bool:
    """Takes intervals, and allows them a millisecond."""
    lengths = [(each[0] * 30 + each[1]) * 86400 * 10**9 + each[2] for each in map(_as_interval, theirs + ours) if isinstance(each, tuple)]
    return len(lengths) == 2 and abs(lengths[0] - lengths[1]) < 10**6


# The differences that remain, by their example in the manual: which forms have them, and for which arguments and results.
KNOWN: dict[str, tuple[str, Callable[[str, list[Any], list[Any]], bool]]] = {
    "10 / 3.0": (r"^(pow|to_char|regr_|covar_|corr)| \^ ", _loses_digits),
    "percentile_cont(0.5) within group (order by x) from (values ('-Infinity'::float8), (1)) t(x)": ("^(percentile_cont|mode)", _has("NaN|Infinity")),
    """'{"a": {"b": 1.50}}'::jsonb ->> 'a'""": ("json", _same_characters),
    "'1'::json || '2'": (r"^(jsonb ->>? integer|json \|\| text|text \|\| json)$", _has(r"^\[\('[^\[{]|', '0'\)")),
    "avg(x) from (values (interval '1 s'), ('1 s'), ('0 s')) t(x)": (r"^(avg|max|min|mode|percentile_).*(interval|time)|interval [*/]|\* interval", _same_length),
    "'10:00:00.1234567'::time": (r"^cast\(text as time", _has(r"\.\d{7}")),
    "make_timestamptz(12, 1, 1, 0, 0, 0, 'Europe/Oslo')": ("^make_timestamptz", _has(r"^\[\('-?\d\d?'")),
}


@dataclass
class Outcome:
    verdict: str
    examples: list[str]


def compare(systems: Systems, form: Form, constants: dict[int, str | None]) -> Outcome | None:
    """Some arguments are constants, by their index. Returns None if PostgreSQL has no value at all."""
    table, rows = systems.table(form)

    def argument(match: re.Match[str]) -> str:
        at = int(match[1]) - 1
        return _literal(constants[at], form.types[at]) if at in constants else f"a{at + 1}"

    value = re.sub(r"\$(\d)", argument, form.text)
    query = f"select part, {'0' if form.scope == 'group' else 'id'} as n, {value} as v from {table} where @where"
    query += " group by part" if form.scope == "group" else ""
    distinct = {tuple(text for at, text in enumerate(row) if at not in constants): number for number, row in enumerate(rows)}
    parts = sorted({_part(number, form) for number in (distinct.values() if form.scope == "row" else range(len(rows)))})
    if len(parts) < len(rows):
        query = query.replace("@where", f"@where and {_among(parts)}")
    quoted = translated = query.replace("@where", "'@where'")
    notices: set[str] = set()
    try:
        translated, notices = systems.translate(quoted, table)
        systems.ours.sql(translated.replace("'@where'", "true"))
    except (Error, duckdb.Error):
        if translated == quoted:
            return Outcome(REFUSED, [])
    theirs = systems.their_results(query, parts)
    if not theirs:
        return None
    ours = systems.our_results(translated, list(theirs))
    examples = []
    if translated != quoted and (failed := [part for part in theirs if part not in ours]):
        if "takes no NaN" in translated:
            spoiled = {_part(at, form) for at, row in enumerate(rows) if {"NaN", "Infinity", "-Infinity"} & {*row, *constants.values()}}
            failed = [part for part in failed if part not in spoiled]
        earlier = systems.our_results(systems.translate(quoted, table, keeps_calls=True)[0], failed[:20]) if failed else {}
        examples += [f"{rows[part]} with {constants}: only its correction fails" for part in earlier if is_same(theirs[part], earlier[part])]
        notices = notices if ours and not examples else set()
    for part in (part for part in ours if not is_same(theirs[part], ours[part])):
        given = [tuple(constants.get(at, text) for at, text in enumerate(row)) for number, row in enumerate(rows) if _part(number, form) == part]
        if not any(re.search(forms, str(form)) and holds(repr(given), theirs[part], ours[part]) for forms, holds in KNOWN.values()):
            examples.append(f"{given}: {theirs[part]!r:.150} in PostgreSQL, {ours[part]!r:.150} here")
    return Outcome(WARNED if notices else DIFFERENT if examples else EQUAL if ours else REFUSED, examples)


def outcomes(systems: Systems, form: Form) -> Iterator[Outcome]:
    """Tries columns, and then constants, on which a translation may depend."""
    first = compare(systems, form, {})
    words = WORDS.get(form.name, {})
    if first:
        yield first
    if not first or not form.types or (first.verdict == REFUSED and not words):
        return
    chance = random.Random(f"{SEED} {form}")
    rows = systems.table(form)[1]
    later = [at for at in range(len(form.types)) if at in words or (at and 0 not in words)]
    choices = [{at: row[at] for at in later} for row in rows] if later else []
    if form.name == "cast":
        choices = [{0: row[0]} for row in rows]
    choices = list({tuple(each.items()): each for each in choices}.values())
    depends_on_constants = words or first.verdict == WARNED or (form.name == "cast" and form.types == ("text",))
    choices = chance.sample(choices, min(len(choices), 20 * CONSTANTS if depends_on_constants else CONSTANTS // 2))
    if form.scope == "row":
        choices += [dict(enumerate(row)) for row in chance.sample(rows, min(len(rows), CONSTANTS // 2))]
    yield from filter(None, (compare(systems, form, each) for each in choices))


def connect(port: int) -> Systems:
    """The database knows the letters outside ASCII, and orders texts by their bytes."""
    url = f"postgres://postgres@127.0.0.1:{port}/"
    database = f"walk{os.getpid()}"
    with psycopg.connect(url + "postgres", autocommit=True) as db:
        db.execute(f"create database {database} template template0 lc_ctype 'C.UTF-8'".encode())
    return Systems(shared.enter_context(psycopg.connect(url + database, autocommit=True, prepare_threshold=None)))


def walk(systems: Systems, names: Sequence[str]) -> Iterator[str]:
    """Yields the differences that are not refused."""
    counts: Counter[str] = Counter()
    for each in Forms(systems.theirs):
        if names and each.name not in names:
            continue
        if re.match(rf"{re.escape(each.name)}\([$*]", each.text) and each.name != "cast" and not systems.knows(each.name, len(each.types)):
            counts["unknown here"] += 1
            continue
        try:
            found = list(outcomes(systems, each))
        except Exception as error:  # noqa: BLE001 - one fault must not hide the others
            yield f"{each} fails with {error!r:.300}"
            continue
        verdicts = {outcome.verdict for outcome in found}
        counts[next((verdict for verdict in (DIFFERENT, WARNED, EQUAL, REFUSED) if verdict in verdicts), "without a value in PostgreSQL")] += 1
        if examples := [example for outcome in found if outcome.verdict == DIFFERENT for example in outcome.examples]:
            yield f"{each} differs {len(examples)} times" + "".join(f"\n    {example}" for example in examples[:: len(examples) // 3 + 1])
    print(f"DuckDB {duckdb.__version__}, forms: {dict(counts)}")


def check_manual() -> Iterator[str]:
    """Yields what the manual lacks. postgres/dialect.py checks the results of its examples."""
    listed = MANUAL.read_text().partition("## What still differs")[2]
    examples = [each.replace(r"\|", "|") for each in re.findall(r"(?m)^\| `(.*?)` \|", listed)]
    yield from (f"the manual lacks the difference: {each}" for each in KNOWN if each not in examples)


def main() -> int:
    systems = connect(Postgres(shared).port)
    faults = [*walk(systems, sys.argv[1:]), *check_manual()]
    print("\n".join(faults))
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())

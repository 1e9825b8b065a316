"""Captures a real PostgreSQL, and sends generated queries to both. Each answer must be equal, be an error, or have a warning.

$TEST_SEED chooses the queries, and $SQL_COUNT how many of each kind.
"""

import os
import random
import sys
import unittest
import warnings
from pathlib import Path
from typing import Any, ClassVar

import psycopg
from peers.capture.rig import Postgres, Tidemark, as_owner, hold_port, programs, shared
from peers.postgres.dialect import connect, rows

SEED = int(os.environ.get("TEST_SEED") or "1")
COUNT = int(os.environ.get("SQL_COUNT") or "60")
EQUAL, NEEDLESS, WARNED, ERROR = "equal", "equal with a warning", "different with a warning", "error"
REFUSED = "refused by the setting"

UUID = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a1"
# Where a type allows it, its values sort otherwise as text, and two are equal in different spellings.
TYPES = {
    "urgency": ["low", "medium", "high"],
    "urgency[]": ["{low}", "{high}", "{medium,low}"],
    "priority": ["low", "medium", "high"],
    "pair": ["(9,a)", "(10,a)", "(09,a)"],
    "interval": ["10 minutes", "1 day", "24 hours", "20 hours"],
    "citext": ["Ana", "ana", "Bo"],
    "char(3)": ["NO", "USA", "NO "],
    "bpchar": ["a", "a ", "b"],
    "numeric[]": ["{9.5}", "{20}", "{9.50}"],
    "numeric": ["9.5", "20", "9.50"],
    "numeric(50, 0)": ["9", "10", "1e45"],
    "uuid": [UUID + "1", UUID.upper() + "2", UUID.replace("-", "") + "1"],
    "jsonb": ['{"a":9}', '{"a": 10}', '{"a": 9.0}', '"a"', '[1, "b"]'],
    "inet": ["9.0.0.1", "10.0.0.1", "9.0.0.1/32"],
    "cidr": ["9.0.0.0/8", "10/8"],
    "macaddr": ["08:00:2b:01:02:03", "0A-00-2B-01-02-03"],
    "money": ["9", "10", "-1"],
    "timetz": ["10:00+02", "09:00+00"],
    "int4range": ["[9,10]", "[10,12)", "[9,11)"],
    "nummultirange": ["{[9,10]}", "{[10,12)}", "{[9.0,10]}"],
    "varbit": ["1", "01", "10"],
    "tsvector": ["b a", "a b", "c"],
    "ltree": ["a.b", "a_b", "a"],
    "pg_lsn": ["9/0", "10/0"],
    "text": ["a", "B", "a "],
    'text collate "C"': ["a", "B"],
    'text collate "da-x-icu"': ["aa", "b"],
    "text collate caseless": ["Ana", "ana", "Bo"],
    "char(1)": ["a", "B"],
    "text[]": ['{a,"b c",NULL,"null",""}', r'{B,"\"\\","{,}"}', "{}"],
    "bool[]": ["{t}", "{f}"],
    "json": ['"a"', "[1]", '{"a": 2}'],
    "varchar(5)": ["a", "B"],
    "bool": ["t", "no"],
    "int2": ["9", "10"],
    "int8": ["9", "-10"],
    "float4": ["0.1", "NaN", "-0"],
    "float8": ["0.1", "NaN", "-0", "0"],
    "bytea": ["a", "\\x00ff"],
    "date": ["2026-01-02", "infinity"],
    "time": ["9:00", "10:00"],
    "timestamp": ["2026-01-02", "2026-01-02 9:00"],
    "timestamptz": ["2026-01-02 10:00+02", "2026-01-02 9:00Z"],
    "int[]": ["{9}", "{10}"],
}
# In these, @ is a column and ? one of its values. Every type gets the first ones.
BASIC_USES = [
    "select count(*) from kinds where @ = ?",
    "select count(*) from kinds where @ >= ?",
    "select id from kinds order by @, id",
    "select count(distinct @) from kinds",
]
OTHER_USES = [
    "select id from kinds where @ in (?, ?) order by id",
    "select id from kinds where not ? < @ order by id",
    "select id from kinds where coalesce(@, ?) between ? and ? order by id",
    "select case @ when ? then 1 end, nullif(@, ?) is null from kinds order by id",
    "select min(id) from kinds group by @ order by 1",
    "with u(i, x) as (select id, @ from kinds) select rank() over (order by x) from (select * from u) v order by i",
    "select count(*) over (partition by @) from kinds order by id",
    "select count(*) from kinds a join kinds b using (@)",
    "select count(*) from (select @ from kinds union select @ from kinds) u",
    "select id from (select id, @ as x from kinds order by 2, 1 limit 1) u",
    "select count(*) from kinds where @ in (select @ from kinds where id = 0)",
    "select id from kinds a where exists (select 1 from kinds b where b.@ > a.@) order by id",
    "select id from staged order by @, id",
    "select count(*) from staged where @ > ?",
]
SCHEMA = """
create extension citext; create extension ltree;
create collation caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
create type urgency as enum ('low', 'medium', 'high'); create domain priority as urgency; create type pair as (n int, t text);
create table customers (id uuid primary key, name text, country char(2), email citext);
insert into customers select md5(n::text)::uuid, 'name ' || n, (array['NO', 'SE', 'US'])[n % 3 + 1], n || '@a.example' from generate_series(0, 29) n;
create table orders (id int primary key, customer uuid, urgency urgency, day date, n int, amount numeric(12, 2), rate numeric(4, 1), fee numeric, tip numeric(6, 2));
insert into orders select i, md5((i % 28)::text)::uuid, (enum_range(null::urgency))[i % 3 + 1], date '2026-01-01' + i % 90, i % 12 + 1,
    (i * 7919 % (10 ^ (i % 7 + 1))::int - 3) * 0.01, (i % 9 + 1) * 2.5, (i % 40 + 1) * 0.125, nullif(i % 5, 0) * 0.35 from generate_series(1, 2000) i;
create table payments (amount numeric(12, 2)); alter table payments replica identity full; insert into payments values (2.01), (2.01), (5);
"""
# In these, @ is the database.
VIEWS = {
    "staged": "select * from @kinds",
    "paid": "select * from @payments",
    "paid_once": "select distinct * from @payments",
    "shares": "select id, amount / 2 as half, amount::float8 / 2 as inexact from @orders",
    "share_totals": "select id % 700 as id, sum(half) as half from @shares group by 1",
}
# With the setting, these are never an error.
EVERYDAY_MONEY = [
    "select round(amount / 2, 2), round(amount * 15 / 100, 2), round(amount / n, 2), round(amount / 12 * 3, 2), round(tip / n, 2) from orders order by id",
    "select round(amount / (1 + rate / 100), 2), round(amount * (1 - rate / 100) * (1 + n / 100.0), 2), round(amount / n / 2, 2) from orders order by id",
    "select (amount / n)::numeric(12, 2), round((amount / fee)::numeric, 2), floor(amount / 0.1), to_char(amount / n, 'FM999990.00') from orders order by id",
    "select round(avg(amount), 2), round(sum(amount) / count(*), 2), round(sum(amount / n), 2), round(avg(n) / 100, 2) from orders group by id / 2 order by min(id)",
    "select round(avg(tip) filter (where n > 6), 2), round(avg(distinct amount), 2), round(100.0 * sum(n) / sum(sum(n)) over (), 3) from orders group by id / 2 order by min(id)",
    "with a as (select id, avg(amount) over (order by id rows 1 preceding) as mean from orders) select round(mean, 2), round(mean, 1) from a order by id",
    "select round(amount / n, 1), count(*) from orders group by round(amount / n, 1) order by 1",
    "select round(amount / n / 3, 1), count(*) from orders group by round(amount / n / 3, 1) order by 1",
    "select round(amount / n, 2) from orders group by amount / n order by 1",
    "select round(round(amount / n, 2) / 2, 2), round(coalesce(amount / nullif(n - 1, 0), 0), 2), round(id::numeric / '8', 2) from orders order by id",
]


def with_english_collation(data: Path) -> None:
    locale = ["--no-locale", "--locale-provider=icu", "--icu-locale=en-US"]
    as_owner(programs() / "initdb", "-D", data, "-U", "postgres", "-E", "UTF8", *locale, "--no-sync", "-A", "trust")


def arithmetic(r: random.Random, depth: int) -> str:
    if depth == 0:
        return r.choice(["amount", "amount", "tip", "fee", "amount * n"])
    left = arithmetic(r, depth - 1)
    factor = r.choice(["2", "3", "12", "100", "365", "1.25", "1.19", "n", "rate", "fee", "(1 + rate / 100)", "(rate / n)"])
    others = [f"{left} * {factor}", f"({left} {r.choice('+-')} {arithmetic(r, depth - 1)})", f"abs({left})", f"greatest({left}, 0)"]
    return f"{left} / {factor}" if r.random() < 0.55 else r.choice(others)


def money_query(r: random.Random) -> str:
    value = arithmetic(r, r.randint(1, 3))
    rounded = r.choice(["round({}, 2)"] * 4 + ["round({})", "round({}, 4)", "trunc({}, 2)", "ceil({})", "({})::numeric(20, 2)", "({})::bigint"])
    total = rounded.format(f"{r.choice(['avg', 'sum', 'max'])}({value})")
    return r.choice([
        f"select {rounded.format(value)} from orders order by id",
        f"select {rounded.format('x')} from (select id, {value} as x from orders) u order by id",
        f"select {total} from orders group by id % 700 order by min(id)",
    ])


def ordinary_query(r: random.Random) -> str:
    """Rounds no quotient, which without the setting always has a warning."""
    source = f"orders o {r.choice(['', 'left'])} join customers c on c.id = o.customer"
    where = r.choice(["true", "urgency = 'high'", "country in ('NO', 'SE')", "day >= '2026-02-01'", "lower(email) like '1%'", "tip is not null"])
    group = r.choice(["country", "name", "day", "to_char(day, 'YYYY-MM')", "n"])
    total = r.choice(["sum(amount)", "count(*)", "max(day)", "count(distinct customer)", "round(sum(amount * rate), 2)", "sum(n)"])
    key = r.choice(["amount", "day", "amount * n", "name", "coalesce(tip, 0)"])
    return r.choice([
        f"select {group}, {total} as total from {source} where {where} group by 1 order by {r.choice(['2', 'total', total])} desc, 1 limit 10",
        f"select o.id, name from {source} where {where} order by {key} desc, o.id limit 10",
        f"select distinct {group} from {source} where {where} order by 1 desc",
        f"select {total} from {source} where {where} group by urgency order by 1",
        f"select id from (select o.id, row_number() over (partition by {group} order by {key} desc, o.id) r from {source} where {where}) u where r < 3 order by 1",
        f"with t as (select {group} as g, {total} as total from {source} group by 1) select *, rank() over (order by total desc) from t order by total desc, g",
        f"select array_agg(o.id order by {key} desc, o.id) from {source} where {where} group by {group} order by 1",
    ])


class Generated(unittest.TestCase):
    theirs: ClassVar[psycopg.Connection[Any]]
    servers: ClassVar[dict[str, tuple[Tidemark, int]]]

    @classmethod
    def setUpClass(cls) -> None:
        source = Postgres(shared, make=with_english_collation)
        cls.theirs = connect(source.port)
        source.sql(SCHEMA + f"create table kinds (id int primary key, {', '.join(f'c{at} {kind}' for at, kind in enumerate(TYPES))})")
        for row in range(5):
            values = (f"'{each[row]}'" if row < len(each) else "null" for each in TYPES.values())
            source.sql(f"insert into kinds values ({row}, {', '.join(values)})")
        r = random.Random(SEED)
        words = ("".join(r.choices("aabbnzAB19 _-éñß", k=r.randint(1, 3))) for _ in range(3 * COUNT))
        pairs = ", ".join(f"({at}, '{word}')" for at, word in enumerate(["Bo", "Ana Li", "Ana", *words]))
        source.sql(f"create table words (id int primary key, word text); insert into words values {pairs}")
        for name, query in VIEWS.items():
            source.sql(f"create view {name} as {query.replace('@', '')}")
        cls.servers = {}
        for version, python in {"oldest": sys.executable, "newest": os.path.join(os.environ["INTEROP_CACHE"], "venv", "bin", "python")}.items():
            port = hold_port(shared)
            server = Tidemark(shared, "--postgres-listen", f"127.0.0.1:{port}", "--sql-python", python)
            server.run("capture", "create", f"shop_{version}", "--from", source.url("postgres"), "--tables", "public.*", "--wait")
            for name, query in VIEWS.items():
                server.db.views.create(f"shop_{version}.{name}", query.replace("@", f"shop_{version}."))
            cls.servers[version] = server, port

    def outcomes(self, name: str, semantics: str, queries: list[str]) -> dict[str, list[str]]:
        """Fails for an answer that differs in silence. Returns the queries by their outcome, once for each version of DuckDB."""
        found: dict[str, list[str]] = {EQUAL: [], NEEDLESS: [], WARNED: [], REFUSED: [], ERROR: []}
        notices: list[Any] = []
        for version, (_, port) in self.servers.items():
            ours = connect(port, f"-c postgres_semantics={semantics} -c search_path=shop_{version}")
            ours.add_notice_handler(notices.append)
            for query in queries:
                wanted = rows(self.theirs, query)
                notices.clear()
                try:
                    got = rows(ours, query)
                except psycopg.DatabaseError as error:
                    is_refused = str(error).endswith("SET postgres_semantics = off")
                    found[REFUSED if is_refused else ERROR].append(query if is_refused else f"{query}: {error}")
                    continue
                if notices and semantics == "off":
                    found[NEEDLESS if got == wanted else WARNED].append(query)
                    continue
                with self.subTest(query, duckdb=version, seed=SEED):
                    self.assertEqual([pair for pair in zip(got, wanted, strict=True) if pair[0] != pair[1]][:3], [])
                    found[EQUAL].append(query)
        print(f"{name}, setting {semantics}:", {key: len(each) for key, each in found.items()}, file=sys.stderr)
        return found

    def test_with_the_setting_rounded_money_is_postgresqls_or_an_error(self) -> None:
        found = self.outcomes("everyday money", "on", EVERYDAY_MONEY)
        self.assertEqual(found[ERROR] + found[REFUSED], [])
        r = random.Random(SEED)
        found = self.outcomes("money", "on", [money_query(r) for _ in range(COUNT)])
        self.assertEqual(found[REFUSED], [])
        self.assertGreater(len(found[EQUAL]), len(found[ERROR]), found[ERROR])

    def test_without_the_setting_rounded_money_is_postgresqls_or_has_a_warning(self) -> None:
        r = random.Random(SEED)
        found = self.outcomes("money", "off", [money_query(r) for _ in range(COUNT)] + EVERYDAY_MONEY)
        self.assertEqual(found[ERROR], [])

    def test_every_captured_type_compares_as_in_its_source_or_is_refused(self) -> None:
        r = random.Random(SEED)
        queries = []
        for at, values in enumerate(TYPES.values()):
            for use in BASIC_USES + r.sample(OTHER_USES, min(COUNT // 20, len(OTHER_USES))):
                cast = "::pair" if values is TYPES["pair"] else ""
                first, *parts = use.replace("@", f"c{at}").split("?")
                queries.append(first + "".join(f"'{r.choice(values)}'{cast}{part}" for part in parts))
        for kind in "citext", "char(3)", "bpchar":
            uses = ["@::text = 'NO'", "lower(@) = 'no'", "@ like 'a%'", "@ ~ '^a'", "length(@) = 2", "rtrim(@) = 'NO'"]
            queries += ["select count(*) from kinds where " + use.replace("@", f"c{list(TYPES).index(kind)}") for use in uses]
        found = self.outcomes("types", "on", list(filter(self.is_valid, queries)))
        self.assertGreater(len(found[REFUSED]), len(found[ERROR]), found[ERROR])

    def test_the_text_of_an_array_is_postgresqls_or_has_a_warning(self) -> None:
        uses = ["select @::text from kinds order by id", "select count(*) from staged where format('%s', @) like '{%'"]
        queries = [use.replace("@", f"c{at}") for at, kind in enumerate(TYPES) if kind.endswith("[]") for use in uses]
        self.assertCountEqual(self.outcomes("arrays", "off", queries)[WARNED], 2 * queries)
        of_booleans = [use.replace("@", f"c{list(TYPES).index('bool[]')}") for use in uses]
        found = self.outcomes("arrays", "on", queries)
        self.assertCountEqual(found[REFUSED] + found[ERROR], 2 * of_booleans)

    def test_a_scalar_is_its_own_first_element_in_jsonb_and_not_in_json(self) -> None:
        uses = ["@ ->> 0", "@ -> -1", "@ ->> 1", "@ -> 'a' ->> 0", "@ -> 0 -> 0 ->> 0", "@ ->> (id % 3)", "@::jsonb ->> 0", "@::json ->> 0"]
        columns = [f"c{list(TYPES).index(kind)}" for kind in ("json", "jsonb")]
        queries = [f"select {use.replace('@', column)} from staged order by id" for column in columns for use in uses]
        found = self.outcomes("scalars", "off", queries)
        self.assertEqual(found[WARNED] + found[NEEDLESS] + found[ERROR], [])

    def test_a_part_of_jsonb_is_refused_unless_it_is_read_as_text(self) -> None:
        different = ["@ -> 'a' > '9'", "@ #> '{a}' > '9'", """@::jsonb = '{"a":10}'::jsonb""", "right((@ || '[1]'::jsonb)::text, 3) = '[1]'"]
        same = ["@ ->> 'a' = '10'", """@ -> 1 = '"b"' """, "@ -> 'a' is null", "@ ? 'a'", """@ @> '{"a": 9}'""", "jsonb_typeof(@ -> 'a') = 'number'"]
        column = f"c{list(TYPES).index('jsonb')}"
        for uses, outcome in (different, REFUSED), (same, EQUAL):
            queries = [f"select id from kinds where {use.replace('@', column, 1)} order by id" for use in uses]
            found = self.outcomes("parts of jsonb", "on", queries)
            self.assertEqual(found[outcome], 2 * queries, found)

    def test_rounding_a_quotient_that_a_view_stores_is_refused_or_has_a_warning(self) -> None:
        rounding = [f"select round(half, 2) from {view} order by id" for view in ("shares", "share_totals")]
        others = ["select floor(inexact), id::bigint from shares order by id", "select count(*) from shares where half > 1"]
        for semantics, outcome in ("on", REFUSED), ("off", WARNED):
            found = self.outcomes("stored quotients", semantics, rounding + others)
            self.assertEqual((found[outcome], found[EQUAL]), (2 * rounding, 2 * others))

    def test_comparing_a_quotient_of_decimals_is_exact_or_has_a_warning(self) -> None:
        count = "select count(*) from payments where "
        different = [count + each for each in ("amount / 3 = 0.67", "0.67 <= amount / 3", "amount / 3 in (0.67, 1)")]
        same = [count + each for each in ("amount::float8 / 3 = 0.67", "amount = 3 * 0.67", "amount >= (select avg(amount) from payments where amount < 3)")]
        found = self.outcomes("compared quotients", "off", different + same)
        self.assertEqual((found[WARNED], found[EQUAL]), (2 * different, 2 * same))
        r = random.Random(SEED)
        exact = [*different, *same, count + "round(amount / 3, 2) = 0.67", "select count(*) from orders where amount / n * n = amount"]
        self.assertEqual(self.outcomes("compared quotients", "on", exact)[EQUAL], 2 * exact)
        generated = [f"select count(*) from orders where {arithmetic(r, 2)} {r.choice('<=>')} {arithmetic(r, 1)}" for _ in range(COUNT // 2)]
        self.assertNotEqual(self.outcomes("generated comparisons", "on", generated)[EQUAL], [])

    def test_the_star_of_a_table_without_a_key_has_only_its_sources_columns(self) -> None:
        queries = [f"select {star} from {table} order by 1" for table in ("payments", "paid", "paid_once") for star in ("*", "distinct *")]
        queries.append("select column_name from information_schema.columns where table_name = 'payments'")
        found = self.outcomes("stars", "off", queries)
        self.assertEqual(found[EQUAL], 2 * queries, found)

    def test_collated_text_has_a_warning_only_if_its_values_may_sort_otherwise(self) -> None:
        keys = ["word", "word", "lower(word)", "upper(word)::text", "word || 'x'", "coalesce(nullif(word, 'a'), 'B')"]
        silent = 0
        for first in range(0, 3 * COUNT, 3):  # with db.sql, since a worker would check its copy of the whole table
            query = f"select id from @words where id between {first} and {first + 2} order by {keys[first // 3 % len(keys)]}, id"
            with warnings.catch_warnings(record=True) as caught:
                warnings.simplefilter("always")
                got = self.servers["oldest"][0].db.sql(query.replace("@", "shop_oldest.")).fetchall()
            if not caught:
                silent += 1
                self.assertEqual(got, rows(self.theirs, query.replace("@", "")), query)
        self.assertGreater(silent, 0)
        same = ['select word from words order by word collate "C"', "select max(name), min(upper(name)) from customers"]
        same += ["select count(distinct word) from words", """select count(*) from words where word > 'a' collate "C" """]
        different = ["select word from words order by 1", "select id from words order by initcap(word), id", "select count(*) from customers where name > 'Z'"]
        found = self.outcomes("collations", "off", same + different)
        self.assertEqual((found[EQUAL], found[WARNED]), (2 * same, 2 * different))
        different += ["select min(word), max(word) from words", "select word as w from words union select name from customers order by w desc"]
        different += ["select count(*) from words where word between 'a' and 'B'", "select rank() over (order by upper(word)) from words order by id"]
        self.assertEqual(self.outcomes("collations", "on", same + different)[EQUAL], 2 * (same + different))

    def is_valid(self, query: str) -> bool:
        """PostgreSQL lacks some operators for json, and for a domain of an enum."""
        try:
            rows(self.theirs, query)
        except psycopg.errors.UndefinedFunction:
            return False
        return True

    def test_few_ordinary_queries_have_a_needless_warning(self) -> None:
        r = random.Random(SEED)
        found = self.outcomes("ordinary", "off", [ordinary_query(r) for _ in range(COUNT)])
        self.assertEqual(found[ERROR] + found[WARNED], [])
        self.assertLess(len(found[NEEDLESS]), 0.02 * len(found[EQUAL]), found[NEEDLESS])
        found = self.outcomes("ordinary", "on", [ordinary_query(r) for _ in range(COUNT)])
        self.assertEqual(found[ERROR] + found[REFUSED], [])

    def test_python_filters_and_new_views_warn_of_a_type_that_is_not_emulated(self) -> None:
        server = self.servers["oldest"][0]
        column = f"c{list(TYPES).index('inet')}"
        self.assertIn("has the type inet", server.run("read", "shop_oldest.kinds", "--where", f"{column} > '9' and id = 1"))
        self.assertIn("has the type inet", server.run("view", "create", "top", f"select max({column}) from shop_oldest.kinds", "--dry-run"))
        for address, count in ("9.0.0.1", 0), ("9.0.0.1/32", 1):
            with warnings.catch_warnings(record=True) as caught:
                warnings.simplefilter("always")
                server.db.sql(f"select id from shop_oldest.kinds where {column} = ?", [address]).fetchall()
            self.assertEqual(len(caught), count)


if __name__ == "__main__":
    unittest.main()

"""Sends the same SQL to a real PostgreSQL and to the PostgreSQL listener, with the oldest and the newest DuckDB that workers accept.

With UPDATE=1 it writes the results into the manual's list of differences, to which you may add a row with only its SQL.
"""

import datetime as dt
import os
import re
import sys
import unittest
from decimal import Decimal
from pathlib import Path
from typing import Any, ClassVar

import psycopg
import pyarrow as pa
from peers.capture.rig import Postgres, Tidemark, hold_port, shared
from psycopg import errors
from psycopg.types.numeric import Float4

MANUAL = Path(__file__).parents[3] / "docs" / "reference" / "postgres-differences.md"
ZONE = "Europe/Berlin"
BEGAN = dt.datetime(2026, 3, 28, 12, 0, 5, tzinfo=dt.UTC)
ENDED = [BEGAN + dt.timedelta(days=1), BEGAN + dt.timedelta(days=300, microseconds=1500), None, BEGAN]
SECONDS = [int(BEGAN.timestamp()) + at for at in range(4)]
# Each column has its type in PostgreSQL, and its values.
COLUMNS = {
    "id": ("bigint", pa.array([1, 2, 3, 4])),
    "n": ("int", pa.array([7, None, -7, 2], pa.int32())),
    "name": ("text", pa.array(["keep_a", "keepXb", "a\\b%\nÉ", None])),
    "pattern": ("text", pa.array(["keep\\_%", "keep\\_%", "a\\\\b\\%%", "%"])),
    "total": ("numeric(9, 2)", pa.array([Decimal("1.50"), Decimal("2.50"), None, Decimal(0)], pa.decimal128(9, 2))),
    "ratio": ("float8", pa.array([0.5 / 7, 2.675, -1234567.125, None])),
    "began": ("timestamptz", pa.array([BEGAN] * 4, pa.timestamp("us", "UTC"))),
    "ended": ("timestamptz", pa.array(ENDED, pa.timestamp("us", "UTC"))),
    "day": ("date", pa.array([each and each.date() for each in ENDED])),
    "day64": ("date", pa.array([each and each.date() for each in ENDED], pa.date64())),
    "doc": ("jsonb", pa.array(['{"a": {"b": [1, "x", {"c": null}]}, "$os": "linux", "/p": 2, "on": true}', '["a", 1.5, ["b"]]', '"a"', None])),
    "unix": ("int", pa.array(SECONDS, pa.int32())),
    "unix_float": ("float8", pa.array([each + 0.5 for each in SECONDS])),
    "unix_ns": ("bigint", pa.array([each * 10**9 + 1 for each in SECONDS])),
}
TIMES = [f"t_{unit}{zone}" for unit in ("s", "ms", "us", "ns") for zone in ("", "_zoned")]
for each in TIMES:
    arrow = pa.timestamp(each.split("_")[1], "UTC" if "zoned" in each else None)
    seconds = pa.array(SECONDS, pa.timestamp("s", arrow.tz))
    COLUMNS[each] = ("timestamptz" if arrow.tz else "timestamp", seconds.cast(arrow))
CLOCKS = {"clock_s": pa.time32("s"), "clock_ms": pa.time32("ms"), "clock_us": pa.time64("us"), "clock_ns": pa.time64("ns")}
COLUMNS |= {name: ("time", pa.array([dt.time(12, 0, 5 + at) for at in range(4)], kind)) for name, kind in CLOCKS.items()}
ROWS = pa.table({name: values for name, (_, values) in COLUMNS.items()})

# These have PostgreSQL's values for each row, whatever the setting is, and get no notice.
SAME = r"""
name like 'keep\_%', name not like 'keep\_%', name ilike 'KEEP\_%', name not ilike '%\\b\%_É', name like pattern
array_length((select regexp_matches(name, 'KEEP', 'i')), 1), array_length((select regexp_matches(name, '(k)(?:e+)[(p](\()?', '')), 1)
(select regexp_matches(name, 'p(_)?(.)'))[1], (select regexp_matches(name, '%.É'))[1], (select regexp_matches(name, 'KEEP', 'ic'))[1]
name like 'keep' || '\_' || '%', name like 'keep\_%' escape '', name like 'keep!_%' escape '!', name ~~ 'keep\_%'::text
name similar to 'keep%', name not similar to '(keep|x)\_[a-c]+', name similar to 'keep.a', (name similar to 'a%_')
'é' || name ~ 'eep', name !~ 'b$', name ~* 'KEEP', name !~* '^K', (name ~ '%.É'), not name ~ 'X', name operator(pg_catalog.~) 'p_'
round(cast(ratio as numeric), 5), round(ratio::decimal, 2), ratio::numeric, (total * 1.2345)::numeric, (id * 1e15::bigint)::numeric
1.23456::numeric, '1.23456'::numeric, numeric '1e-25', 1.23456::numeric(18, 3), ratio::float4::numeric, ratio::text::dec
coalesce(n::numeric, 0.12345), array[1.2345]::numeric[], (ratio::numeric * 2)::numeric, null::numeric, n::text::int::numeric
cast(123456789 as float)::bigint, (123456789::float)::bigint, float '0.1' = 0.1::float8, 16777217::real::int, array[0.1]::float[]
format('%s!', name), format('%2$s %s%% {%1$L}', name, n, total), format('%I.%I %I %s', 'a', 'B "c', 'select', n > 0)
(n, id) > (7, 0), (n, id) <= (2, 3), (id, n) < (2, 5), (n, id) = (n, id), (n, id) <> (1, 2), (id, n, total) >= (2, 1, 0)
(n, id) in ((7, 1), (1, 2)), (id, n) not in ((2, 2), (9, 9)), (id, n) between (1, 8) and (2, 5), (total, id) > ('1.499', 9)
(n, null) is null, (n, name) is not null, (n, id) is distinct from (null::int, 2::bigint)
ended - began, extract(epoch from began - ended), ended - day, ended - t_us, timestamptz '2026-04-01 00:00:00Z' - began, ended - interval '1 day', day - date '2026-01-01'
total * 2 > '2.999', coalesce(total, 0) <= '1.499', total in ('1.501', '2.5'), -total between '-1.499' and '0', total > '1.499'
coalesce(total, '0.001'), greatest(total, '1.505'), case when n > 2 then total else '1e-3' end, nullif(total, '1.504'), name <> '1.5'
least(sum(total) over (), 3.999), '3.999' in (select sum(total) from t), ratio > '2.6749'
to_char(ended, 'YYYY-MM-DD"T"HH24:MI:SS.US MS'), to_char(day, 'Dy DY day Day, FMDD FMMonth MONTH Mon yy Q'), to_char(t_us, 'HH12 am PM 100%')
to_char(ended, 'IYYY-IW-ID DDD D WW W'), to_char(ended - began, 'DD HH24:MI:SS'), to_char(t_ns, 'yyyymmdd'), to_char(t_ns_zoned, 'HH24')
to_char(total, '999.99'), to_char(ratio, 'FM9,999,990.0009'), to_char(n, '000'), to_char(ratio, '$9G999D9'), to_char(total, 'FM9.99%'), to_char(n, '9')
date_bin('15 minutes', ended, '2001-01-01'), date_bin(interval '2 days', ended, timestamptz '2030-01-01 00:00:01'), date_bin('2 s', t_s, t_us - interval '1 s')
(select json_agg(n order by id desc) filter (where id > 1) from t), (select json_agg(n) from t where false)
json_agg(json_build_object('a', n, 'b', name)) over (order by id), (select jsonb_agg(u order by id) from (select id, name from t) u)
id = any('{1, 3}'), name <> all('{keep_a,"a,\"b"}'), n = any('{}'), n <> all('{7,NULL}'), id <> all(null), day = any('{2026-03-29}')
'{1.23456,NULL}'::numeric[], cast('{ a b , "", "NULL",\\}' as text[]), '\x4142'::bytea, '{"\\x00ff",a\\001}'::bytea[], '{}'::int[], array[n]::text::bigint[]
doc #>> '{a,b,1}', doc#>array['a', 'b']::text[], doc #>> array[(id - 2 + abs(id - 2))::text], doc #> '{}', doc ->> '$os', doc -> '/p'
doc ? 'a', doc::jsonb ? 'b', doc ?| array['x', 'on'], doc ?& '{a,on}', not doc ? name, jsonb_typeof(doc), jsonb_array_length(doc -> 'a' -> 'b')
doc -> 'a' is not null, id > 0 and doc -> 'a' -> 'b' ->> -2 = 'x', '1.5' = doc ->> 1, doc::jsonb ->> 0, not doc ->> 'on' like 't%'
doc @> '{"a": {"b": [{"c": null}, 1.0]}, "on": true}', doc @> '{"b": [1]}', doc @> '"a"', doc @> '["b"]', '[["b"], 1.50]'::jsonb <@ doc, doc @> '{}', array[id, 5] @> array[1::bigint]
initcap('hELLO o''neil-x_y 1st ' || id), initcap(''), initcap(left(name, 4)), to_date('5 dec 2026', 'DD Mon YYYY'), to_date(to_char(day, 'yyyymmdd'), 'YYYYMMDD')
to_timestamp('2026-07-01 3:04 PM', 'YYYY-MM-DD HH12:MI AM'), to_date('2026-3', 'YYYY-MM'), to_timestamp(unix), to_char(unix_ns::numeric * 100 + 1, '999999999999999999999')
ratio / 2, total / 2, n / 2.0, interval '1 hour' / 2, n / 4::numeric, 1e0::float8 / 4, name like pattern and 5e0 / 2 > 2
""".strip().splitlines()
SAME += [f"to_char({each}, 'YYYY-MM-DD HH24:MI:SS.MS Dy')" for each in ["day", "day64", *TIMES]]
SAME += [f"to_char({each}, 'HH24:MI:SS.MS')" for each in CLOCKS]
SAME += [f"date_bin('2 s', {each}, '2001-01-01'), date_bin('5 hours', {each}, timestamp '2001-01-01'), date_bin('7 s', {each}, began)" for each in TIMES]
SAME += ["date_bin('7 days', day, timestamp '2001-01-01'), date_bin('5 hours', day64, began)"]
SAME_QUERIES = [
    "select percentile_cont(0.25) within group (order by n desc) from t",
    "select id from t where n is not null order by n desc limit 1",
    "select name, sum(unix) as s, rank() over (order by max(began) desc) from t group by 1 order by s desc",
    "select sum(total) from t having sum(total) > '3.999'",
    "select t.ended - began, count(*) from t group by ended - began order by 1",
    "select to_char(day, 'YYYY'), sum(id) / count(*), round(avg(ratio)::numeric, 4) from t group by to_char(day, 'YYYY') order by 1",
    "select id from t where (id, n) in (select id, n from t) order by id desc",
    "select name like pattern as x, count(*) as c from t group by 1 order by c desc, 1 desc nulls last",
    "select x from (values (1.5), ('1.25')) u(x) union all select '0.125' union all select sum(total) from t order by 1",
    "select count(*), sum(c.n::numeric) from t a cross join t b right join t c on b.id = c.n, (values (1)) d(x)",
    "select total from (select t.total from t union all select '0.125') u where total > '1.499' or total < '1' order by total",
    r"select count(*) from t where name like 'keep\_%'",
    r"select id from t where name not like 'x' and name not like 'keep\_%' and id = 2",
    "select id from t where id in (select id from (select id::int from t where id > 2) u) order by id",
    "with u as (select count(*), max(id), max(n) from t), v as (select n::text from t) select count from u, v where n = '7'",
    "select a.id, b.id from (select id, array[n, 2] as l from t) a left join t b on b.id > 1 and b.id = any(a.l) order by 1, 2",
    r"with u as (select name from t where name not like 'keep\_%') select * from u union all select 'x' order by 1",
]
# What Grafana's macros expand to. The server answers the plain selections without a worker if it can.
FROM, TO = "'2026-03-28T12:00:05.4Z'", "'2026-03-28T12:00:07.623Z'"
MACROS_ON_TIMES = [
    f"select id from t where @ BETWEEN {FROM} AND {TO}",  # $__timeFilter
    "select id from t where @ BETWEEN '2026-03-28T12:00:06Z' AND '2026-03-28T23:30:00Z'",
    f'select floor(extract(epoch from @)/2)*2 AS "time", count(*) from t where @ BETWEEN {FROM} AND {TO} group by 1',  # $__timeGroupAlias
    # $__timeEpoch, $__timeGroup, $__timeFrom and $__timeTo
    f"select extract(epoch from @), floor(extract(epoch from @)/0.5)*0.5 from t where @ >= {FROM} and @ <= {TO}",
]
MACROS = [query.replace("@", column) for query in MACROS_ON_TIMES for column in ["day", "day64", *TIMES]]
# $__time. Nanoseconds are sent as text, so they need the cast that the manual advises.
MACROS += ["select day, day64, t_s, t_s_zoned, t_ms, t_ms_zoned, t_us, t_us_zoned, t_ns::timestamp, t_ns_zoned::timestamptz from t"]
MACROS += [f"select extract(epoch from {each}), floor(extract(epoch from {each})/2)*2 from t" for each in CLOCKS]
for each, unit in ("unix", 1), ("unix_float", 1), ("unix_ns", 10**9):  # $__unixEpochFilter and $__unixEpochNanoFilter
    MACROS.append(f"select id from t where {each} >= {SECONDS[1] * unit} AND {each} <= {SECONDS[3] * unit}")
MACROS += [f'select floor(({each})/2)*2 AS "time", count(*) from t group by 1' for each in ("unix", "unix_float")]  # $__unixEpochGroup
# These need the setting, and without it get a notice.
SETTLED = [
    "select 7 / 2",
    "select array[n, 2]::text, cast(array[name] as varchar), array[total]::text, array[ended]::text, n::text from t order by id",
    "select round((total + 0.51) / 2, 2) from t order by id",
    "select id from (select id, row_number() over (order by n desc) as r from t) u where r = 1",
    "select array_agg(distinct n order by n desc), string_agg(distinct name, ',' order by name desc) from t",
    "select n from t union select 1 order by 1 desc",
    "select * from (select n from t) u order by 1 desc",
    "select n / 2, id / 2 / 2, -id / '3', (n / 2)::numeric, n / 2 * 1.5, ratio / 2, interval '1 hour' / id from t order by id",
    "select sum(n) / count(*), sum(id) / 4, max(extract(year from day)) / 4 from t",
    "select half / 2, count(*) from (select n / 2 as half from t) u group by half / 2 order by 1",
    "select id from t order by n desc limit 1",
    "select n as id, rank() over (order by id) from t order by id desc",
    "select rank() over (order by total desc) from t order by id",
    "select array_agg(id order by name desc) from t",
    "select count(*) from (select generate_series(1, 3)) s",
]
# These need the setting, and without it have DuckDB's meaning. postgres/functions.py compares such calls one by one.
CORRECTED = [
    "select percentile_cont(0.25) within group (order by total), round(percentile_cont(0.125) within group (order by total)::numeric, 2) from t",
    "select ended at time zone 'PST', t_us at time zone 'CET', day at time zone 'UTC+2', date_trunc('month', day)::text from t order by id",
    "select ended at time zone z from t, (values ('BST'), ('Asia/Tokyo')) u(z) order by id, z",
    """select doc::jsonb || '{"a": 2}' || '{"b": null}', json_build_object('t', ended, 'r', ratio) from t order by id""",
    "select substr(name, n), count(*), string_agg(id::varchar(1), '' order by id) from t group by substr(name, n) order by 1",
    "select round(ratio * 0 + 2.5), round(extract(epoch from interval '150 s') / 60), round(total / 1), extract(second from ended) from t order by id",
    "select concat(n > 0, ended - began, ratio * 1e15), array_length(string_to_array(left(name, 0), ','), 1) from t order by id",
    "select string_agg(distinct name || ratio::text, ',' order by name || ratio::text) from t",
    "select regexp_split_to_table(lower(name), '') from t where id = 1",
    "select total / 3 * 3 = total, (total + 0.51) / 3 = 0.67, total / id between 1.25 and 1.5, total / 3 > (select avg(total) from t) from t order by id",
    "select id, total / 3 / 7 in (1, 2) from (select *, avg(total) over () as mean from t) u where '0.2' < abs(total - mean) / mean order by id",
    "select id from t where name <> '1-2-3' and name not like '01/02/03' and '1-2-3'::text <> '' order by id",
    "select ('1'::jsonb || '[]') -> 0 ->> 0, round(var_pop(ratio)::numeric, 2), round(corr(ratio, id)::numeric, 6) from t",
    "select x::text from (values (9), (10)) t(x) order by x",
    "select at, max(at) over (order by at) from (select t_us as at from t) u where at > '2026-01-01' order by at",
]
# PostgreSQL answers these, and DuckDB would give another value.
REFUSED = [
    "select doc @> doc from t",
    "select doc #>> '{-1}' from t",
    "select to_date('69', 'YY')",
    "select name similar to pattern from t",
    "select format(pattern, 1) from t where id = 0",
    "select format('%5s', 1)",
    "select to_char(began, 'DDth') from t",
    "select to_char(began, 'SSSS') from t",
    "select (1e-20::float8 / 3)::numeric",
    "select (id, n) > any (select 1, n from t) from t",
]
# These would have another value, so the setting refuses them.
DIFFERENT = r"""
substr('abcdef', -2)
substring('abc' from '2')
overlay('abc' placing 'x' from 2 for -1)
'a'::char(3) = 'a '
format('{}', 1)
decode('61', 'hex')
e'\u00e9'
regexp_matches('abc', 'b')
'a b' ~ 'a\b'
'a b' ~ p from (values ('a\b')) t(p)
regexp_replace('abc', 'a|ab', '')
regexp_replace('ab', 'a*', '-', 'g')
regexp_replace(e'a\nb', '^b', '', 'n') like '%b'
concat_ws('', x) from (values (array[1, 2])) t(x)
null || x from (values (array[1])) t(x)
array[x] from (values (null::int[])) t(x)
'{"a": 1}'::jsonb ->> '$.a'
'[1, 2]'::jsonb = '[1,2]'
to_json(row(1))
date_trunc('century', timestamp '2026-01-01')
date_part(u, time '10:00:01.5') from (values ('second')) t(u)
'2026-01-01 10:00:00.126'::timestamp(2)
'01/02/03'::date
greatest(x, '1 day', '1 hour') from (values (interval '100 hours')) t(x)
to_char(1234567::real, '9999999.9')
max(n) from (select ntile(x) over (order by x desc) as n from (values (2), (1)) t(x)) u
"A" from (select 1 as a, 2 as "A") t
pg_typeof(sum(1))
""".strip().splitlines()


def rows(db: psycopg.Connection[Any], query: str, *values: Any) -> list[Any]:
    return [tuple(map(comparable, row)) for row in db.execute(query.encode(), values or None)]


def comparable(value: Any) -> Any:
    """The type of a number is not compared."""
    if isinstance(value, list):
        return list(map(comparable, value))
    return Decimal(repr(value)) if isinstance(value, float) else value


def printed(db: psycopg.Connection[Any], expression: str) -> str:
    try:
        result = db.execute(f"select {expression}".encode()).pgresult
    except psycopg.DatabaseError:
        return "error"
    assert result is not None
    values = [result.get_value(row, 0) for row in range(result.ntuples)]
    return ", ".join("null" if value is None else f"`{value.decode()}`" if value else "empty" for value in values)


def connect(port: int, options: str = "") -> psycopg.Connection[Any]:
    url = f"postgres://postgres@127.0.0.1:{port}/postgres"
    db = psycopg.connect(url, autocommit=True, options=f"-c TimeZone={ZONE} {options}", cursor_factory=psycopg.RawCursor)
    return shared.enter_context(db)


def fill(db: psycopg.Connection[Any]) -> None:
    db.execute(f"create table t ({', '.join(f'{name} {kind}' for name, (kind, _) in COLUMNS.items())})".encode())
    for row in ROWS.to_pylist():
        db.execute(f"insert into t values ({', '.join(f'${at + 1}' for at in range(len(row)))})".encode(), list(row.values()))


def supported(version: str, queries: list[str]) -> list[str]:
    """DuckDB 2.0.0 has no functions for a zoned timestamp in nanoseconds."""
    return [each for each in queries if version == "newest" or "t_ns_zoned" not in each]


class Dialect(unittest.TestCase):
    """The server with the oldest DuckDB begins its sessions with postgres_semantics off."""

    theirs: ClassVar[psycopg.Connection[Any]]
    servers: ClassVar[dict[str, tuple[Tidemark, int]]]

    @classmethod
    def setUpClass(cls) -> None:
        cls.theirs = connect(Postgres(shared).port)
        fill(cls.theirs)
        cls.servers = {}
        newer = os.path.join(os.environ["INTEROP_CACHE"], "venv", "bin", "python")
        for version, flags in {"oldest": [sys.executable, "--postgres-semantics=false"], "newest": [newer]}.items():
            port = hold_port(shared)
            server = Tidemark(shared, "--postgres-listen", f"127.0.0.1:{port}", "--sql-python", *flags)
            server.db.write("t", ROWS, primary_key="id", buckets=1)
            cls.servers[version] = server, port

    def setUp(self) -> None:
        self.notices: list[str] = []

    def sessions(self, semantics: str) -> dict[str, psycopg.Connection[Any]]:
        found = {version: connect(port, f"-c postgres_semantics={semantics}") for version, (_, port) in self.servers.items()}
        for db in found.values():
            db.add_notice_handler(lambda notice: self.notices.append(notice.message_primary or ""))
        return found

    def check(self, semantics: str, queries: list[str]) -> None:
        for version, ours in self.sessions(semantics).items():
            for query in supported(version, queries):
                with self.subTest(query, duckdb=version):
                    self.notices.clear()
                    self.assertEqual((rows(ours, query), self.notices), (rows(self.theirs, query), []))

    def test_what_nobody_means_otherwise_has_postgresqls_values(self) -> None:
        self.check("off", [f"select {values} from t order by id" for values in SAME] + SAME_QUERIES)

    def test_grafanas_macros_work_on_every_type_of_time(self) -> None:
        self.addCleanup(self.theirs.execute, "reset timezone")
        for version, ours in self.sessions("off").items():
            for zone in "UTC", ZONE:
                for db in ours, self.theirs:
                    db.execute(f"set timezone = '{zone}'".encode())
                for query in supported(version, MACROS):
                    with self.subTest(query, duckdb=version, zone=zone):
                        self.assertCountEqual(rows(ours, query), rows(self.theirs, query))

    def test_the_setting_gives_postgresqls_division_and_order(self) -> None:
        self.check("on", [*SETTLED, *CORRECTED, *(f"select {each} from t order by id" for each in SAME)])

    def test_without_the_setting_duckdbs_meaning_stays_with_a_notice(self) -> None:
        for version, ours in self.sessions("off").items():
            for query in SETTLED:
                with self.subTest(query, duckdb=version):
                    self.notices.clear()
                    self.assertNotEqual(rows(ours, query), rows(self.theirs, query))
                    self.assertRegex("".join(self.notices), "SET postgres_semantics = on$")
            self.assertEqual(rows(ours, r"select format('{}%', 5), list_transform([7], lambda x: x::numeric)"), [("5%", [7])])
            rows(ours, "pivot (select id, n from t) on id using sum(n)")
            self.assertIn("PIVOT without IN", self.notices[-1])

    def test_a_session_overrides_the_servers_setting(self) -> None:
        for version, initial, other, quotients in ("newest", "on", "off", (3, 3.5)), ("oldest", "off", "on", (3.5, 3)):
            ours = connect(self.servers[version][1])
            self.assertEqual(rows(ours, "show postgres_semantics"), [(initial,)])
            before = rows(ours, "select 7 / 2")
            ours.execute(f"set postgres_semantics = {other}".encode())
            self.assertEqual(before[0] + rows(ours, "select 7 / 2")[0], quotients)

    def test_what_cannot_have_postgresqls_value_is_refused(self) -> None:
        for version, ours in self.sessions("off").items():
            for query in REFUSED:
                with self.subTest(query, duckdb=version):
                    rows(self.theirs, query)
                    self.assertRaises((errors.FeatureNotSupported, errors.InvalidParameterValue), rows, ours, query)

    def test_parameters_and_column_names_are_as_in_postgresql(self) -> None:
        query = b"select id / $1, to_char(day, $2), total::numeric from t where name like $3 or total * 2 > $4 order by id"
        values = [b"2", b"YYYY", rb"keep\_%", b"4.999"]
        for ours in self.sessions("on").values():
            results = []
            for db in ours, self.theirs:
                db.pgconn.prepare(b"", query)
                described = db.pgconn.describe_prepared(b"")
                result = db.pgconn.exec_prepared(b"", values)
                self.assertEqual(result.ntuples, 2, described.error_message + result.error_message)
                results.append([(described.fname(at), described.ftype(at), result.get_value(1, at)) for at in range(3)])
            self.assertEqual(*results)
            self.assertEqual(rows(ours, "select id from t where name like $1", r"keep\_%"), [(1,)])
            self.assertEqual(rows(ours, "select sum(total) from t having sum(total) > $1", "3.999"), [(4,)])

    def test_results_tables_and_views_have_postgresqls_names(self) -> None:
        def names(db: psycopg.Connection[Any], query: str, *values: Any) -> list[str]:
            return [column.name for column in db.execute(query.encode(), values or None).description or []]

        query = "select n::bigint, upper(name), count(*), extract(year from day), trim(name), n + 1 from t group by n, name, day"
        others = "select $1, u.*, array(select 1), percentile_cont(0.5) within group (order by 1) from (select max(n) from t) u group by 2"
        view = "select ended::date, count(*) from t group by ended::date"
        for version, ours in self.sessions("on").items():
            self.assertEqual(names(ours, others, b"x"), names(self.theirs, others, b"x"))
            self.assertEqual(rows(ours, 'select "count_star()" from (select count(*) from t)'), [(4,)])
            ours.execute(f"create table named as {query}".encode())
            for each in query, "table named":
                self.assertEqual(names(ours, each), names(self.theirs, query))
            ours.execute(f"create materialized view daily as {view}".encode())
            self.assertEqual(rows(ours, "select ended, count from daily order by 1"), rows(self.theirs, view + " order by 1"))
            self.servers[version][0].run("view", "delete", "daily")

    def test_the_dbt_adapter_compares_tables_without_a_notice(self) -> None:
        for ours in self.sessions("on").values():
            rows(ours, "select sum(md5_number_lower(to_json(dbt_row)::text))::text from (select began, ratio from t) dbt_row")
        self.assertEqual(self.notices, [])

    def test_constants_give_a_new_table_types_that_take_later_values(self) -> None:
        statements = [
            'create table started as with u as (select 1 as id, 0.0 as "Sum", null as note, 0::numeric as n, now() as at) select * from u',
            "insert into started (id, \"Sum\", note, n, at) values (2, 12.25, 'late', 0.5, '2020-01-01')",
            "delete from started where at > '2021-01-01'",
        ]
        for statement in statements:
            self.theirs.execute(statement.encode())
        for ours in self.sessions("on").values():
            for statement in statements:
                ours.execute(statement.encode())
            self.assertEqual(rows(ours, "table started"), rows(self.theirs, "table started"))

    def test_a_session_takes_the_variables_that_errors_advise(self) -> None:
        took = pa.array([1500], pa.duration("ns"))
        self.servers["oldest"][0].db.write("precise", pa.table({"t": took}), buckets=1)
        ours = self.sessions("off")["oldest"]
        query = "select epoch_us(t) from precise"
        self.assertRaisesRegex(errors.Error, "SET VARIABLE cut_nanoseconds = true;", rows, ours, query)
        ours.execute("SET VARIABLE cut_nanoseconds = true; SET VARIABLE whole_transactions = false;")
        self.assertEqual(rows(ours, query) + rows(ours, "show whole_transactions"), [(1,), ("off",)])

    def test_a_parameter_keeps_its_type_and_its_number(self) -> None:
        for ours in self.sessions("off").values():
            self.assertEqual(rows(ours, "select 0.1::real = $1", Float4(0.1)), [(True,)])
            self.assertRaises(errors.SyntaxError, rows, ours, "select ?::int, $1", 1)
            many = "values " + ", ".join(f"(${at}, ${at + 1})" for at in range(1, 2000, 2))
            self.assertEqual(rows(ours, many, *range(2000)), [(at, at + 1) for at in range(0, 2000, 2)])

    def test_a_write_follows_the_search_path(self) -> None:
        for version, ours in self.sessions("off").items():
            db = self.servers[version][0].db
            db.create_database("first")
            for name in "placed", "first.placed":
                db.write(name, pa.table({"id": [1], "day": [BEGAN.date()]}), primary_key="id", buckets=1)
            ours.execute("set search_path = absent, first")
            ours.execute("insert into placed values ($1, $2)", ["2", "2026-01-01"])
            ours.execute("delete from placed where id = $1", ["1"])
            ours.execute("create table made as select id from placed")
            self.assertEqual(rows(ours, 'select a.id, b.id from first.made a, "default".placed b'), [(2, 1)])

    def test_a_division_by_a_parameter_without_a_type_gets_the_notice(self) -> None:
        for version, ours in self.sessions("off").items():
            for query, value, want, notices in (
                (b"select id / $1 from t where id = 3", b"2", 1.5, 1),
                (b"select id / $1 from t where id = 3", b"1.5", 2, 0),
                (b"select id / $1::float8 from t where id = 3", b"2", 1.5, 0),
                (b"select total / $1 from t where id = 1", b"2", 0.75, 0),
            ):
                with self.subTest(query, value=value, duckdb=version):
                    self.notices.clear()
                    ours.pgconn.prepare(b"", query)
                    ours.pgconn.describe_prepared(b"")
                    got = float(ours.pgconn.exec_prepared(b"", [value]).get_value(0, 0) or "nan")
                    self.assertEqual((got, len(self.notices)), (want, notices))

    def test_parameters_are_exact_also_where_the_tree_is_of_no_use(self) -> None:
        quoted = r"""select '$1''', E'\'$1', $a$ $1 $a$, 1 as "$1", 2 as a$1, /* /* $1 */ ; */ $1::numeric -- $1"""
        joined = "select $1::int from (select 1 as id) a natural left join ((select 2 as id) b join (select 3 as x) c on true)"
        pivot = "pivot (select id, n from t where id = any($1)) on id using sum(n + $2)"
        for ours in self.sessions("off").values():
            for query, value in (quoted, "1.23456"), (joined, "5"):
                self.assertEqual(rows(ours, query, value), rows(self.theirs, query, value))
            self.assertEqual(rows(ours, pivot, "{1,4}", 1), [(8, 3)])
            self.assertRaises(errors.FeatureNotSupported, rows, ours, "pivot pg_class on relkind")
            for kind, value, error in (
                ("int", "1.5", errors.InvalidTextRepresentation),
                ("numeric", "1e38", errors.NumericValueOutOfRange),
                ("numeric[]", "{NaN}", errors.InvalidTextRepresentation),
                ("text[]", "{a'); --", errors.InvalidTextRepresentation),
                ("int[]", "{{1}}", errors.FeatureNotSupported),
                ("bytea", "\\x4", errors.InvalidTextRepresentation),
            ):
                self.assertRaises(error, rows, ours, f"select $1::{kind}", value)

    def test_writes_copy_and_views_have_the_same_meaning(self) -> None:
        statements = [
            r"insert into @ (id, name, n) select id, name, n / 2 from t where name like pattern or n < 0 or id = 2",
            r"insert into @ (id, name, n) values (5, format('keep_%s', 7 / 2), 9 / 2), (6, 'keep_c', null)",
            r"delete from @ where name not like 'keep\_%'",
            r"delete from @ as u where (u.n, id) > (3, 1)",
        ]
        view = r"""select to_char(day, 'YYYY') as year, sum(n) / 2 as half, sum(ratio::numeric) as ratios from t
            where name like 'keep\_%' or id > 2 group by 1"""
        self.theirs.execute("create table kept as select id, name, n from t limit 0")
        tags = [self.theirs.execute(each.replace("@", "kept").encode()).statusmessage for each in statements]
        for version, ours in self.sessions("on").items():
            server = self.servers[version][0]
            server.db.create_table("keyed", ROWS.select(["id", "name", "n"]).schema, primary_key="id", buckets=1)
            ours.execute(r"create table log as select id, name, n from t where name like '\_'")
            for table in "keyed", "log":
                self.assertEqual([ours.execute(each.replace("@", table).encode()).statusmessage for each in statements], tags)
                self.assertEqual(rows(ours, f"from {table} order by id"), rows(self.theirs, "table kept order by id"))
            with ours.cursor().copy(r"copy (select n / 2 from t where name like 'keep\_%') to stdout") as copy:
                self.assertEqual(list(copy.rows()), [("3",)])
            ours.execute(f"create materialized view halves as {view}".encode())
            self.assertEqual(rows(ours, "select year, half, ratios from halves order by 1"), rows(self.theirs, view + " order by 1"))
            server.run("view", "verify", "halves")

    def test_json_and_money_take_parameters(self) -> None:
        query = b"select doc #>> array[$1]::text[], doc ? $2, doc @> $3, doc ->> $4, round((total + 0.51) / $5, 2), round(total * $6 / 2, 2) from t where id = 1"
        for ours in self.sessions("on").values():
            results = []
            for db in ours, self.theirs:
                db.pgconn.prepare(b"", query)
                described = db.pgconn.describe_prepared(b"")
                result = db.pgconn.exec_prepared(b"", [b"on", b"a", b'{"on": true}', b"$os", b"2", b"1.19"])
                self.assertEqual(result.ntuples, 1, described.error_message + result.error_message)
                results.append([(described.ftype(at), result.get_value(0, at)) for at in range(6)])
            self.assertEqual(*results)

    def test_duckdbs_own_arrows_and_paths_still_work(self) -> None:
        for ours in self.sessions("off").values():
            self.assertEqual(rows(ours, "select doc ->> '$.a.b[1]', doc ->> '/a/b/1', [0.0] <-> [2.0] from t where id = 1"), [("x", "x", 2)])
            query = "select list_transform([doc], (x, i) -> (x ->> 'on') || i), [1].apply(x -> x + 1) from t where id = 1"
            self.assertEqual(rows(ours, query), [(["true1"], [2])])

    def test_the_top_rows_of_a_lake_have_the_notice_only_beside_a_null(self) -> None:
        for version, ours in self.sessions("off").items():
            self.servers[version][0].db.write("laked", ROWS.select(["id", "n"]), lake=True, buckets=1)
            for condition, notices in ("id <> 2", 0), ("id < 3", 1):
                self.notices.clear()
                self.assertEqual(rows(ours, f"select * from laked where {condition} order by n desc limit 1"), [(1, 7)])
                self.assertEqual(len(self.notices), notices)

    def test_supplied_functions_leave_a_view_incremental_and_it_shows_its_sql(self) -> None:
        groups = ["date_bin('5 minutes', t_us, timestamp '2020-01-01')", "initcap(left(name, 4))", "doc -> 'a' ->> 'c'", "doc ? 'a'", "doc @> '[1.5]'"]
        groups += ["round(total / n, 2)", "ratio::numeric", "to_date(to_char(day, 'YYYY'), 'YYYY')", "jsonb_array_length(doc #> '{a,b}')"]
        for version, ours in self.sessions("on").items():
            db = self.servers[version][0].db
            for group in groups:
                for total, plan in ("count(distinct n)", "recompute"), ("round(avg(total), 2)", "add"):
                    with self.subTest(group, plan=plan, duckdb=version):
                        name = f"{plan}{groups.index(group)}"
                        query = f"select {group} as g, -- a comment\n    {total} as x from t group by 1"
                        ours.execute(f"create materialized view {name} as {query}".encode())
                        db.write("t", ROWS)
                        self.assertEqual(db.views.wait(name).plan.kind, plan)
                        self.assertCountEqual(rows(ours, f"select * from {name}"), rows(self.theirs, query))
                        self.assertEqual(rows(ours, f"select pg_get_viewdef('{name}')"), [(f"SET TimeZone = '{ZONE}';\n{query}",)])
                        db.views.delete(name)

    def test_metabase_and_grafana_find_each_column_of_a_views_query_once(self) -> None:
        grafana = "select column_name from information_schema.columns where table_name = 'listed'"
        metabase = """select c.column_name, c.udt_name, c.ordinal_position - 1,
                col_description(cast(cast(format('%I.%I', cast(c.table_schema as text), cast(c.table_name as text)) as regclass) as oid), c.ordinal_position)
            from information_schema.columns c where c.table_schema !~ '^information_schema|pg_' and c.table_name in ('listed')
            union all select a.attname, case when n.nspname in ('public', 'pg_catalog') then t.typname else format('"%s"."%s"', n.nspname, t.typname) end, a.attnum - 1, null
            from pg_catalog.pg_class r join pg_catalog.pg_attribute a on a.attrelid = r.oid join pg_catalog.pg_type t on t.oid = a.atttypid
            join pg_catalog.pg_namespace n on n.oid = t.typnamespace where r.relkind = 'm' and a.attnum >= 1 and r.relname in ('listed')"""
        self.theirs.execute("create materialized view listed as select name from t")
        for ours in self.sessions("off").values():
            ours.execute("create materialized view listed as select name from t")
            self.assertEqual(rows(ours, metabase), rows(self.theirs, metabase))
            self.assertEqual(rows(ours, grafana), [("name",)])

    def test_the_options_of_copy_have_all_escapes(self) -> None:
        def copied(db: psycopg.Connection[Any]) -> bytes:
            options = r"format csv, delimiter E'\x1f', quote E'\b', escape E'\001', null E'\u00e9'"
            with db.cursor().copy(f"copy (select n, name from t order by id) to stdout ({options})".encode()) as copy:
                return b"".join(copy)

        self.assertEqual(copied(self.sessions("off")["newest"]), copied(self.theirs))

    def test_a_comparison_fails_if_a_floats_last_digits_would_decide_it(self) -> None:
        for ours in self.sessions("on").values():
            self.assertRaisesRegex(errors.DataError, "with one division", rows, ours, "select total / 3 / 7 * 21 = total from t")

    def test_a_statistic_of_nan_is_refused(self) -> None:
        for ours in self.sessions("on").values():
            self.assertRaisesRegex(errors.DataError, "takes no NaN", rows, ours, "select var_pop(x) from (values ('NaN'::float8)) t(x)")

    def test_what_would_differ_is_refused_with_another_spelling(self) -> None:
        ours = self.sessions("on")["newest"]
        for expression in DIFFERENT:
            with self.subTest(expression):
                rows(self.theirs, f"select {expression}")
                self.assertRaisesRegex(errors.FeatureNotSupported, "[;,] .*SET postgres_semantics = off", rows, ours, f"select {expression}")

    def test_the_manual_lists_the_other_differences(self) -> None:
        session = self.sessions("on")["newest"]

        def row(match: re.Match[str]) -> str:
            expression = match[1].replace(r"\|", "|")
            self.notices.clear()
            theirs, ours = (printed(db, expression) for db in (self.theirs, session))
            with self.subTest(expression):
                self.assertNotIn(ours, (theirs, "error"), "it does not differ")
                self.assertEqual(self.notices, [])
            return f"| `{match[1]}` | {theirs} | {ours} |"

        page = MANUAL.read_text()
        before, heading, listed = page.partition("## What still differs")
        listed, count = re.subn(r"(?m)^\| `(.*?)` \|.*", row, listed)
        self.assertGreater(count, 0)
        if os.environ.get("UPDATE"):
            MANUAL.write_text(before + heading + listed)
        self.assertEqual(MANUAL.read_text().splitlines(), (before + heading + listed).splitlines())


if __name__ == "__main__":
    unittest.main()

"""Captures enums, citext, intervals, UUIDs and numbers from a real PostgreSQL. Every interface and every view must give its results."""

import json
import sys
import tempfile
import unittest
import urllib.request
import warnings
from collections.abc import Callable
from typing import Any, ClassVar

import duckdb
import psycopg
import tidemark
from peers.capture.rig import Postgres, Tidemark, hold_port, shared, until
from peers.postgres.dialect import connect
from tidemark._engine.emulation.rewrite import emulated
from tidemark._engine.syntax.statement import Statement

UUID = "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A1"
SCHEMA = rf"""
create extension citext; create schema s; create type urgency as enum ('low', 'medium', 'high');
create table s.t (id int primary key, u urgency, email citext, code char(3), waited interval, ref uuid, us urgency[], n int);
insert into s.t values (1, 'low', 'Ana@x.org', 'NO', '2 hours', '{UUID}1', '{{high,low}}', 1), (2, 'high', 'bo@x.org', 'DEU', '10 hours', '{UUID}2', '{{}}', 1),
    (3, 'medium', 'ana@X.org', 'NO', '1 day', '{UUID}3', '{{medium}}', 1), (4, null, null, null, null, null, null, 2),
    (5, 'high', 'Cy@y.org', 'SE', '24 hours', '{UUID}1', null, 2), (6, 'low', 'BO@x.org', 'SE', '-1 mons +2 days -00:00:01.5', null, null, 2);
create table s.people (email citext primary key, name text, age int);
insert into s.people values ('ANA@x.org', 'Ana@x.org', 30), ('Di@x.org', 'di', 40);
create table s.lists (id int primary key, emails citext[], us urgency[], waits interval[], refs uuid[]);
insert into s.lists values (1, '{{Ana@x.org,bo@x.org}}', '{{high,low}}', '{{"10 hours","2 hours"}}', '{{{UUID}1}}'), (2, '{{ANA@x.org,BO@x.org}}', '{{medium}}', '{{"1 day"}}', '{{}}'),
    (3, '{{}}', '{{low}}', '{{"24 hours"}}', null), (4, null, null, null, null);
create table s.money (id int primary key, bare numeric, fixed numeric(9, 2), nine numeric(38, 9), fine numeric, doc jsonb);
insert into s.money values (1, 42, 1.50, 1, 0.1234567890123, '{{"price": 20.00, "ether": 0.123456789012345678, "n": 7, "in": {{"a": [1.10, -2.50]}}, "t": "1.50 \"2.0\""}}'),
    (2, -0.25, 100, 2.5, 10, '{{"price": 1e3, "t": "", "": 0.10}}'), (3, null, null, null, null, null), (4, 100, 0, 0, 0, '{{"price": "20.00"}}');
"""
# These have the same meaning in both dialects, and only whole numbers and text as results.
QUERIES = [
    "select u, count(*) as c from s.t group by u order by u",
    "select u as v, count(*) as c from s.t group by 1 order by v desc nulls last",
    "select distinct u from s.t order by 1",
    "select id, u from (select * from s.t order by 2 desc nulls last, 1 limit 3) x order by id",
    "select count(*) as c from s.t where u >= 'medium'",
    "select id from s.t where u between 'low' and 'medium' or ((u, id) > ('high', 2) and u is not null) order by id",
    "select min(u) as a, max(u) filter (where id < 4) as b, max(distinct u) as c from s.t",
    "select n, max(u) as m from s.t where u < 'high' group by n order by m",
    "select id, max(u) over (order by id) as m, rank() over (order by u) as r, greatest(u, 'medium') as g, least(u, null, 'medium') as l from s.t order by id",
    "select string_agg(id::text, ',' order by u, id) as ids, string_agg(u::text, ',' order by u::text) as texts from s.t",
    "select u from s.t where id < 3 union select u from s.t order by 1",
    "select id from s.t where u > any (select u from s.t where id = 3) order by id",
    "select id from s.t where us[1] > 'low' order by us[1]",
    "select id from s.t where u::text > 'low' order by id",
    "select count(*) as c from s.t where email = 'ana@x.org'",
    "select id from s.t where email in ('ANA@X.ORG', 'cy@y.org') or email like 'B%' order by email, id",
    "select id from s.t where email::text = 'ana@X.org' or email = 'bo@x.org'::text or lower(email) = 'CY@y.org' order by id",
    "select lower(email) as e, count(*) as c from s.t group by email having email <> 'CY@y.org' order by email",
    "select lower(e) as l, c from (select email as e, n, count(email) as c from s.t group by 1, n) x order by e, c",
    "select count(distinct email) as a, count(distinct (email, n)) as b, lower(min(email)) as c, lower(max(email)) as d from s.t",
    "select count(*) as c from (select distinct email, n from s.t) x",
    "select count(*) as c from (select distinct * from s.people) x",
    "select lower(email) as e from (select distinct t.email from s.t t order by t.email desc nulls last limit 2) x order by 1",
    "select id from (select distinct on (email) id from s.t order by email, id desc) x order by id",
    "select id, count(*) over (partition by email) as c from s.t order by id",
    "select id, age from s.t join s.people using (email) order by id",
    "select id, email, x.age from (select * from s.t left join s.people using (email)) x order by id",
    "select id, email from s.t left join s.people using (email) order by email, id",
    "select id from s.t a join s.people b on a.email = b.name order by id",
    "select id from s.t where email in (select email from s.people) or email in (select name from s.people) order by id",
    "select id from s.t where email not in (select email from s.people) order by id",
    "select lower(email) as e from (select email from s.t union select email from s.people) x order by 1",
    "select lower(email) as e from (select email from s.t intersect select email from s.people) x order by 1",
    "select lower(email) as e from (select email from s.t except select email from s.people) x order by 1",
    "select id, split_part(email, '@', 2) as d, strpos(email, 'X.') as p, nullif(email, 'BO@X.ORG') as e, case email when 'CY@Y.ORG' then 1 end as k from s.t order by id",
    "select count(*) as c from s.t where waited > interval '3 hours'",
    "select id from s.t where waited >= '1 day' or waited < '0 seconds' order by waited, id",
    "select extract(epoch from sum(waited))::int as a, extract(day from sum(waited) filter (where id < 6))::int as b from s.t where id <> 6",
    "select n, extract(month from sum(waited))::int as m, extract(hour from sum(waited * 2))::int as h from s.t group by n order by sum(waited)",
    "select id, extract(day from sum(coalesce(waited, interval '1 day')) over (order by id))::int as d from s.t order by id",
    "select id, (timestamp '2026-01-31' + waited)::text as t, extract(hour from waited)::int as h from s.t order by id",
    "select count(distinct waited) as c, min(waited)::text as m, extract(epoch from avg(waited) filter (where id < 3))::int as a from s.t",
    "select min(id) as i, count(*) as c from s.t group by waited order by 1",
    f"select id from s.t where ref = '{UUID}1' or ref in ('{{{UUID.replace('-', '')}2}}') order by id",
    f"select count(*) as c from s.t where ref > '{UUID}1'",
    "select count(*) as c from s.t where code = 'NO'",
    "select code || '|' as c from s.t order by id",
    "select array_to_string(array_agg(distinct u), ',') as a, array_to_string(array_agg(distinct u order by u desc nulls last), ',') as d from s.t",
    "select n, (array_agg(distinct u))[2] as a, (array_agg(distinct u order by u nulls first) filter (where id > 1))[1] as b from s.t group by n order by a",
    "select lower(array_to_string(array_agg(distinct email), ',')) as a, (array_agg(distinct waited))[2]::text as w from s.t",
    "select id from s.t where email = any (array['Ana@x.org', 'CY@Y.ORG']) or email <> all (array['bo@x.org', 'ana@X.org', 'Cy@y.org']) order by id",
    "select id from s.t left join (values ('Ana@x.org'), ('CY@Y.ORG')) v(x) on email = x where x is not null or email = (select 'bo@x.org') order by id",
    "select id from s.t where email = any (array(select email from s.people)) order by id",
    "select id from s.lists where 'BO@X.ORG' = any (emails) and 'medium' < any (us) order by id",
    "select id, array_position(emails, 'BO@X.ORG') as p, (array_append(us, 'low'))[1] > 'low' as a from s.lists where id < 4 order by id",
    "select count(*) as c from s.lists a join s.lists b on a.emails = b.emails and a.emails @> b.emails where a.id < 3",
]
# Only PostgreSQL's dialect has these.
NUMBERS = [
    "select doc ->> 'price' as p, doc ->> 'ether' as e, doc ->> 'n' as n, doc ->> 't' as t, doc ->> '' as z from s.money order by id",
    "select id from s.money where doc ->> 'price' = '20.00' order by id",
    "select (doc ->> 'ether')::numeric(20, 18)::text as e, (doc -> 'price')::text as p from s.money order by id",
    "select doc -> 'in' -> 'a' ->> 0 as a, doc #>> '{in,a,1}' as b, (doc #> '{in,a}') ->> 1 as c from s.money order by id",
    "select part ->> 0 as a from (select id, doc -> 'in' -> 'a' as part from s.money) x order by id",
    "select doc ->> 'price' as p, count(*) as c from s.money group by doc ->> 'price' order by 1",
    "select bare::text as a, 'C-' || bare as b, concat(fine, '/', fixed, '/', nine) as c, format('%s', bare) as d from s.money order by id",
    "select id from s.money where bare::text = '42' or cast(bare as varchar) = '100' order by id",
    "select (bare * fixed)::text as a, (bare + fixed)::text as b, (id::float8 / 2)::numeric::text as c from s.money where id <> 2 order by id",
    "select sum(bare)::text as a, max(bare)::text as b from s.money",
    "select array_to_string(array_agg(bare order by id), ',') as a, array_agg(bare order by id)::text as b from s.money",
    "select (fixed / 1000)::numeric(3, 3)::text as a, (-0.5)::numeric(2, 2) || 'x' as b from s.money where id = 2",
    """select j ->> 'f' as f, j ->> 'b' as b, j ->> 'n' as n, j -> 'd' ->> 'ether' as e, j ->> 'p' as p, j -> 'l' ->> 0 as l, j ->> 'x' as x, j ->> 'c' as c,
        j ->> 'r' as r, j ->> 'z' as z from (select id, json_build_object('f', fixed, 'b', bare, 'n', nine, 'd', doc, 'p', doc -> 'price', 'l', array[fixed],
        'x', id::float8, 'c', (id::float8 / 2)::numeric, 'r', round(fixed / 5, 3), 'z', 0.5::numeric(2, 2)) as j from s.money) x order by id""",
    "select j ->> 'price' as p, j ->> 'ether' as e, j ->> 'x' as x from (select id, doc::jsonb || '{\"x\": 1.10}' as j from s.money) x order by id",
    "select ('[1.10]'::jsonb || (doc -> 'price')) ->> 1 as a, to_json(fixed)::text as b, to_json(doc) ->> 'price' as c from s.money order by id",
    "select j ->> 'fixed' as f, j ->> 'fine' as b, j ->> 'nine' as n, j -> 'doc' ->> 'price' as p from (select id, row_to_json(m) as j from s.money m) x order by id",
    """select json_agg(fixed order by id) ->> 0 as a, jsonb_agg(doc order by id) -> 0 ->> 'price' as b, json_agg(m order by id) -> 1 ->> 'bare' as c,
        json_agg(json_build_object('f', fixed) order by id) -> 0 ->> 'f' as d, json_build_object('s', sum(fixed)) ->> 's' as e from s.money m""",
    "select jsonb_build_object('f', fixed) ->> 'f' as f, count(*) as c from s.money group by jsonb_build_object('f', fixed) ->> 'f' order by 1",
]
OTHERS = [
    "select id from s.t where email ~ '^a' or email !~ 'O' or email similar to 'cy%' or email not like '%\\@X%' order by id",
    "select width_bucket(x, 0, 120, 4) as a, width_bucket(x, 120, 0, 4) as b, width_bucket(x, array[0, 45, 60]) as c from (values (-3), (0), (45), (120), (null)) v(x)",
    "select width_bucket(x, 0, 1, 10) as a, width_bucket(x::float8, '0.1', 0.9, 8) as b from (values (0.3), (0.7), (0.29999)) v(x)",
    "select width_bucket(id, 0, 6, 2) as b, count(*) as c from s.t group by width_bucket(id, 0, 6, 2) order by 1",
    "select id from s.t t where exists (select from s.people p where p.email = t.email) and not exists (select where false) order by id",
    "select E'a\\1'\n'2\\'; select 2; --' -- it's\n'\\n''' as t",
]
# Each use below must have PostgreSQL's result for each type, or be refused. @ is the column, and # a constant.
SAMPLES = {"u": "'medium'", "email": "'ANA@X.ORG'", "waited": "'1 day'", "ref": f"'{UUID}1'"}
USES = [
    *(f"select id from s.t where {each}" for each in (
        "@ = any (array[#])", "@ <> all (array[#])", "@ > all (array[#])", "# = any (array[@])", "array[@] = array[#]",
        "array[@] < (select array[@] from s.t where id = 3)", "array[@] && (select array_agg(@) from s.t where id = 3)", "array_position(array[@], #) = 1",
        "(array_remove(array[@], #))[1] is null", "(array[@] || array[@])[2] >= #", "(array_cat(array[@], array[@]))[1:1] = array[@]", "(@, id) in ((#, 1), (#, 3), (#, 5))",
        "(@, n) in (select @, n from s.t where id = 3)", "@ is distinct from #", "@ not between # and #", "coalesce(@, #) = #", "nullif(@, #) is null",
        "case when id > 1 then @ end <= #", "greatest(@, #) = #", "@ in (values (#))", "(select x from unnest(array[@]) v(x)) >= #", "@ < (select max(@) from s.t)",
        "@ >= all (array(select @ from s.t where id < 4))", "exists (select 1 from s.t o where o.@ = # and o.n = 1)", "concat(@, '') = #", "to_json(@) is not null",
    )),
    "select id from s.t order by array[@], id",
    "select id from s.t order by (@, id)",
    "select id from (select id, unnest(array[@]) as x from s.t) v order by x, id",
    "select id from s.t, lateral (select @ as x) v order by x, id",
    "select id from (select @, id from s.t) v order by v",
    "with recursive r(k, id, x) as (select 0, id, @ from s.t union all select k + 1, id, x from r where k < 1) select id from r order by x, id",
    "select dense_rank() over w from s.t window w as (order by @) order by id",
    "select count(*) over (order by @ range between current row and unbounded following) from s.t order by id",
    "select count(*) from s.t group by array[@] order by 1",
    "select count(*) from s.t group by grouping sets ((@), ()) order by 1",
    "select count(*) from s.t a natural join (select @ from s.t) b",
    "select count(*) from s.t a full join (select @ from s.t) b using (@)",
    "select count(*) from (select @ from s.t except all select @ from s.t where id = 3) x where @ = #",
    "select count(*) from (select distinct v from (select @ from s.t) v) x",
    "select lower((percentile_disc(0.3) within group (order by @))::text) from s.t",
    "select lower((array(select @ from s.t order by @))[2]::text)",
    "select lower((array(select distinct @ from s.t order by 1 desc nulls last))[1]::text)",
    "select lower((array_agg(distinct @ order by @ desc nulls first))[2]::text) from s.t where id <> 5 and id <> 3",
    "select lower(json_agg(distinct @) ->> 0) from s.t",
    "select lower((max(array[@]))[1]::text) from s.t where id < 3",
    "select string_agg(distinct @::text, ',' order by @::text) from s.t",
    "select lower(x::text) from (select unnest(array_agg(distinct @)) as x from s.t where id < 3) v",
]
# PostgreSQL's users write these every day.
ORDINARY = [
    *(f"select id from s.t where {each} order by id" for each in (
        "email = any ('{ANA@X.ORG,x}')", "email <> all ('{ANA@X.ORG,x}')", "u = any ('{low,high}')",
        f"ref = any ('{{{UUID}1}}')", "email ilike 'A%'", "position('@' in email) > 3", "length(trim(email)) > 8", "starts_with(email, 'A')",
    )),
    *(f"select id from s.lists where {each} order by id" for each in (
        "emails @> '{ana@X.ORG}'", "us && '{low,medium}'", "us <> '{}'", "'low' = any (us)", "cardinality(us) > 1", "array_length(emails, 1) = 2", f"'{UUID}1' = any (refs)", "'1 day' = any (waits)", "emails is null",
    )),
    "select initcap(email), upper(email), md5(email), left(email, 2), format('%s %L', u, email), concat_ws('-', u, waited), email || u, reverse(email) from s.t order by id",
    "select json_build_object('u', u, 'e', email) ->> 'u', to_json(t) ->> 'email', row_to_json(t) ->> 'u', us::text from s.t t order by id",
    "select json_agg(u order by id) ->> 0, json_agg(distinct u) ->> 1, string_agg(email, ',' order by id), (array_agg(distinct u order by u desc))[2], count(waited) from s.t",
    "select array_to_string(array_remove(us, 'low'), ','), array_to_string(array_append(us, 'low'), ','), array_upper(us, 1) from s.lists where id < 3 order by id",
    "select left(email, 2), substring(email, 2, 2), char_length(email), regexp_replace(email, '@.*', ''), (string_to_array(email, '@'))[1] from s.t order by id",
    "select md5(coalesce(cast(u as text), '') || coalesce(cast(waited as text), '')), to_json(u)::text, jsonb_build_object('a', email) ->> 'a', quote_literal(u) from s.t order by id",
    "select string_agg(distinct email, ',') is not null, bool_or(u = 'low') from s.t",
    "select lag(u) over (order by id), first_value(email) over (order by u, id), to_char(id, 'FM00'), date_trunc('hour', waited)::text from s.t where id < 6 order by id",
]
# Only DuckDB has these. Each has the result of the query beside it, or is refused.
OF_DUCKDB = {
    "select id from s.t order by {'x': u}, id": "select id from s.t order by u, id",
    "select id from (select id, {'x': u, 'y': id} as s from s.t) order by s.x, s['y']": "select id from s.t order by u, id",
    "select id from (select * rename (u as v) from s.t) order by v, id": "select id from s.t order by u, id",
    "select id from (select u, id from s.t) order by #1, #2": "select id from s.t order by u, id",
    "select id from query_table('shop.s_t') order by u, id": "select id from s.t order by u, id",
    "select max(columns('^u$')) from s.t": "select max(u) from s.t",
    "select max from (summarize select u from s.t)": "select max(u) from s.t",
    "select list_sort(list(u))[-2] from s.t": "select max(u) from s.t",
    "select list_aggregate(list(u), 'max') from s.t": "select max(u) from s.t",
    "select list_reduce(list(u), lambda a, b: greatest(a, b)) from s.t": "select max(u) from s.t",
    "select arg_max_null(id, u) from s.t where id < 4": "select 2",
    "select len([x for x in list(u) if x > 'low']) from s.t": "select count(*) from s.t where u > 'low'",
    "select list_unique(list(email)) from s.t": "select count(distinct email) from s.t",
    "select count(distinct hash(email)) from s.t where id < 4": "select count(distinct email) from s.t where id < 4",
    "select count(*) from (select email, n from s.t) pivot (count(*) for n in (1, 2))": "select count(*) from (select distinct email from s.t) x",
    "select count(*) from (pivot (select email, n from s.t) on n)": "select count(*) from (select distinct email from s.t) x",
    "select \"1\" from (select u, n from s.t) pivot (max(u) for n in (1))": "select max(u) from s.t where n = 1",
    "pivot (select u, 1 as n from s.t) on n using max(u)": "select max(u) from s.t",
    "select max(v) from (select u from s.t) unpivot (v for k in (u))": "select max(u) from s.t",
    "select u from (select u, n from s.t) pivot (count(*) for n in (1)) order by u": "select distinct u from s.t order by u",
}


def as_texts(rows: Any) -> list[list[str | None]]:
    return [[None if each is None else str(each) for each in row] for row in rows]


class Emulated(unittest.TestCase):
    source: ClassVar[Postgres]
    theirs: ClassVar[psycopg.Connection[Any]]
    ours: ClassVar[psycopg.Connection[Any]]
    server: ClassVar[Tidemark]
    port: ClassVar[int]

    @classmethod
    def setUpClass(cls) -> None:
        cls.source = Postgres(shared)
        cls.source.sql(SCHEMA)
        cls.theirs = connect(cls.source.port)
        cls.port = hold_port(shared)
        cls.server = Tidemark(shared, "--postgres-listen", f"127.0.0.1:{cls.port}", "--sql-python", sys.executable)
        cls.server.run("capture", "create", "shop", "--from", cls.source.url("postgres"), "--tables", "s.*", "--wait")
        cls.ours = connect(cls.port)
        warnings.filterwarnings("error", "column")

    def by_postgres(self, query: str) -> Any:
        return self.ours.execute(query.encode()).fetchall()

    def by_python(self, query: str) -> Any:
        return self.server.db.sql(query).fetchall()

    def by_http(self, query: str) -> Any:
        with urllib.request.urlopen(f"http://{self.server.http}/v0/sql?format=jsonl", query.encode(), timeout=120) as response:
            return [json.loads(line).values() for line in response]

    def by_command(self, statement: str) -> None:
        self.server.run("sql", statement)

    def by_session(self, statement: str) -> None:
        self.ours.execute(statement.encode())

    def compare(self, ask: Callable[[str], Any], queries: list[str], arrange: Callable[[Any], Any] = list) -> None:
        for query in queries:
            with self.subTest(query):
                wanted = self.theirs.execute(query.encode()).fetchall()
                self.assertEqual(arrange(as_texts(ask(query.replace(" s.", " shop.s_")))), arrange(as_texts(wanted)))

    def test_postgresqls_port(self) -> None:
        self.compare(self.by_postgres, QUERIES + NUMBERS + OTHERS + ORDINARY)

    def test_python_and_http(self) -> None:
        self.compare(self.by_python, QUERIES)
        self.compare(self.by_http, QUERIES)

    def compare_or_refuse(self, ask: Callable[[str], Any], query: str, reference: str) -> None:
        try:
            wanted = self.theirs.execute(reference.encode()).fetchall()
        except psycopg.ProgrammingError:  # it has no such operator for the type
            return
        with self.subTest(query, interface=ask.__name__):
            try:
                found = ask(query.replace(" s.t", " shop.s_t"))
            except (psycopg.DatabaseError, tidemark.Error, duckdb.Error) as error:
                self.assertRegex(str(error), "compared as text|does not exist")  # the second is for a function
                return
            self.assertEqual(as_texts(found), as_texts(wanted))

    def test_any_use_has_postgresqls_result_or_is_refused(self) -> None:
        for column, constant in SAMPLES.items():
            for use in USES:
                query = use.replace("@", column).replace("#", constant) + " order by id" * use.startswith("select id from s.t where")
                self.compare_or_refuse(self.by_postgres, query, query)
                self.compare_or_refuse(self.by_python, query, query)
        for query, reference in OF_DUCKDB.items():
            self.compare_or_refuse(self.by_python, query, reference)

    def test_an_array_as_a_parameter(self) -> None:
        for column, constant in SAMPLES.items():
            for operator in "= any", "<> all":
                query = f"select id from s.t where {column} {operator} ($1) order by id"
                values = [constant.strip("'")]
                wanted = self.theirs.execute(query.encode(), [values]).fetchall()
                query = query.replace(" s.", " shop.s_")
                with self.subTest(query):
                    for binary in False, True:
                        self.assertEqual(self.ours.execute(query.encode(), [values], binary=binary).fetchall(), wanted)
                    self.assertEqual(self.server.db.sql(query, [values]).fetchall(), wanted)
        for condition, values in ("emails @> $1", ["ana@X.ORG"]), ("emails && $1", ["bo@X.ORG", "x"]), ("us @> $1", ["low"]), ("emails = $1", []):
            query = f"select id from s.lists where {condition} order by id"
            wanted = self.theirs.execute(query.encode(), [values]).fetchall()
            query = query.replace(" s.", " shop.s_")
            with self.subTest(query):
                self.assertEqual(self.server.db.sql(query, [values]).fetchall(), wanted)
                self.assertEqual(self.ours.execute(query.encode(), [values]).fetchall(), wanted)

    def test_own_views_macros_and_frames(self) -> None:
        with tidemark.connect(self.server.flight) as db, tempfile.TemporaryDirectory() as directory:
            by_urgency = self.theirs.execute("select id from s.t order by u, id").fetchall()
            db.sql("create view first as select * from shop.s_t; create view second as select id, u as v from first")
            self.assertEqual(db.sql("select id from second order by v, id").fetchall(), by_urgency)
            db.sql('create view renamed (k, "V") as select id, u, email from first')
            self.assertEqual(db.sql("select k from renamed order by v, k").fetchall(), by_urgency)
            self.assertEqual(db.sql("select k from renamed where email = 'CY@Y.ORG'").fetchall(), [(5,)])
            self.assertEqual(db.sql("select id from frame order by u, id", frame=db.table("shop.s_t")).fetchall(), by_urgency)
            db.sql(f"copy (select id from shop.s_t where id > ? order by u, id) to '{directory}/ids.csv'", [0])
            self.assertEqual(db.sql(f"from '{directory}/ids.csv'").fetchall(), by_urgency)
            self.assertEqual(db.sql("select n, high from (pivot shop.s_t on u using count(*) group by n) order by n").fetchall(), [(1, 1), (2, 1)])
            db.sql("create macro above(a, b) as a > b; create macro everything() as table select * from shop.s_t")
            self.assertEqual(db.sql("select id from shop.s_t where above(id, 0) order by u, id").fetchall(), by_urgency)
            for query in "select id from shop.s_t where above(u, 'low')", "from everything() order by u", "from everything() order by 2":
                self.assertRaisesRegex(tidemark.Error, "compared as text", db.sql, query)
            db.sql("drop view second; create temp table second as select 'b' as v union all select 'a'")
            self.assertEqual(db.sql("from second order by v").fetchall(), [("a",), ("b",)])

    def test_an_own_table_is_changed_by_captured_values(self) -> None:
        with tidemark.connect(self.server.flight) as db:
            db.sql("create temp table own as select id, 0 as n from shop.s_t")
            db.sql("update own set n = 1 from shop.s_t t where t.id = own.id and t.u > 'low'")
            db.sql("delete from own where id in (select id from shop.s_t where email = 'ANA@X.ORG')")
            self.assertEqual(db.sql("select id from own where n = 1 order by id").fetchall(), [(2,), (5,)])

    def test_an_enum_with_too_many_labels_is_not_ordered(self) -> None:
        labels = ", ".join(f"'{number:060}'" for number in range(600, 0, -1))
        self.source.sql(f"create type wide as enum ({labels}); create schema w; create table w.t (id int primary key, k wide); insert into w.t values (1, '{1:060}')")
        self.server.run("capture", "create", "wide", "--from", self.source.url("postgres"), "--tables", "w.*", "--wait")
        query = "select max(k) as m from wide.w_t"
        self.assertRaisesRegex(psycopg.errors.FeatureNotSupported, "too many labels", self.by_postgres, query)
        self.assertRaisesRegex(tidemark.Error, "too many labels", self.by_python, query)
        self.assertIn("too many labels", self.server.run("view", "create", "widest", query, code=1))
        self.assertIn("too many labels", self.server.run("read", "wide.w_t", "--where", "k > 'a'", code=1))
        self.assertEqual(self.by_python(f"select count(distinct k) from wide.w_t where k = '{1:060}'"), [(1,)])

    def test_a_second_rewriting_changes_nothing(self) -> None:
        tables = {name: self.server.db._connection.describe(name) for name in ("shop.s_t", "shop.s_people", "shop.s_lists")}
        for query in QUERIES:
            once = emulated(Statement(query.replace(" s.", " shop.s_")), tables)
            self.assertIs(emulated(once, tables), once, query)

    def through_view(self, kind: str, run: Callable[[str], Any]) -> Callable[[str], Any]:
        def ask(query: str) -> Any:
            run(f"create {kind} shown as {query}")
            try:
                return self.by_postgres("select * from shown")
            finally:
                run(f"drop {kind} shown")

        return ask

    def test_views(self) -> None:
        def unordered(rows: list[Any]) -> list[Any]:
            return sorted(rows, key=str)

        # For any type, a materialized view refuses an array that is made without ORDER BY.
        storable = [query for query in QUERIES if "array_agg(distinct" not in query and "array(select" not in query]
        for kind, queries in ("view", QUERIES), ("materialized view", storable):
            self.compare(self.through_view(kind, self.by_command), queries, unordered)
            self.compare(self.through_view(kind, self.by_session), queries[::4] + NUMBERS, unordered)

    def test_parameters(self) -> None:
        for condition, value in ("u > @", "low"), ("email = @", "ANA@X.ORG"), ("waited < @", "3 hours"), ("ref = @", f"{UUID}1"), ("code = @", "NO"):
            query = f"select id from s.t where {condition} order by id"
            wanted = self.theirs.execute(query.replace("@", "$1").encode(), [value]).fetchall()
            query = query.replace(" s.", " shop.s_")
            self.assertEqual(self.server.db.sql(query.replace("@", "?"), [value]).fetchall(), wanted, query)
            for unordered in query, query.removesuffix(" order by id"):
                self.assertEqual(sorted(self.ours.execute(unordered.replace("@", "$1").encode(), [value])), wanted, query)
        for semantics in "on", "off":
            ours = connect(self.port, f"-c postgres_semantics={semantics}")
            self.assertEqual(ours.execute("select age from shop.s_people where email = $1", ["di@X.org"]).fetchall(), [(40,)])
        as_varchar = [db.pgconn.exec_params(query, [b"di@X.org"], [1043]).ntuples for db, query in (
            (self.ours, b"select age from shop.s_people where email = $1"), (self.theirs, b"select age from s.people where email = $1")
        )]
        self.assertEqual(as_varchar, [0, 0])

    def test_filters(self) -> None:
        for condition in "u >= 'medium'", "not u < 'low'", "email != 'ANA@x.org'", "email like 'b%'", f"ref = '{UUID}1'", "code in ('NO', 'X')":
            wanted = [str(each) for (each,) in self.theirs.execute(f"select id from s.t where {condition}".encode())]
            printed = self.server.run("read", "shop.s_t", "--where", condition, "--columns", "id", "--format", "csv")
            self.assertCountEqual(printed.split(), ["id", *wanted], condition)
            self.assertCountEqual(map(str, self.server.db.table("shop.s_t", where=condition).to_table()["id"].to_pylist()), wanted, condition)
        self.assertIn("only SQL", self.server.run("read", "shop.s_t", "--where", "waited > '1 day'", code=1))

    def test_a_value_that_may_be_other_text_is_text(self) -> None:
        query = "select distinct coalesce(u, 'absent') as k, coalesce(ref, '') as r from shop.s_t where id < 5"
        self.by_command(f"create materialized view filled as {query}")
        for source in "filled", f"({query})":
            self.assertEqual(self.by_python(f"select k from {source} where r = '' or k > 'high' order by k"), [("absent",), ("low",), ("medium",)])

    def test_what_would_differ_is_refused(self) -> None:
        for query in "select mode() within group (order by u) from shop.s_t", "select count(*) from shop.s_t group by rollup (email)":
            self.assertRaises(psycopg.errors.FeatureNotSupported, self.by_postgres, query)
            self.assertRaisesRegex(tidemark.Error, "compared as text", self.by_python, query)
            self.assertIn("compared as text", self.server.run("view", "create", "refused", query, code=1))
        for test in "= '42.00'", "in ('-0.25')", "like '%.50'":
            self.assertRaises(psycopg.errors.FeatureNotSupported, self.by_postgres, f"select id from shop.s_money where bare::text {test}")
        for condition in "u > 'urgent'", "ref = 'x'":
            self.assertRaises(psycopg.errors.InvalidTextRepresentation, self.by_postgres, f"select id from shop.s_t where {condition}")

    def test_views_follow_a_new_label(self) -> None:
        self.source.sql("create type size as enum ('s', 'l'); create schema g; create table g.t (id int primary key, size size); insert into g.t values (1, 'l')")
        self.server.run("capture", "create", "grown", "--from", self.source.url("postgres"), "--tables", "g.*", "--wait")
        names: list[str] = []
        for run in self.by_command, self.by_session:
            for kind in "view", "materialized view":
                names.append(f"larger{len(names)}")
                run(f"create {kind} {names[-1]} as select count(*) as c from grown.g_t where size > 's'")
        handle = self.server.db.table("grown.g_t", where="size > 's'")
        self.assertRaisesRegex(tidemark.Error, "would miss", self.server.db.follow, "grown.g_t", where="size > 's'")
        self.assertIn("would miss", self.server.run("read", "grown.g_t", "--follow", "--where", "size > 's'", code=1))
        self.source.sql("alter type size add value 'm' before 'l'; alter type size add value 'xs' before 's'")
        self.source.sql("insert into g.t values (2, 'm'), (3, 'xs')")

        def has_both(name: str) -> bool:
            try:
                return bool(self.by_postgres(f"select c from {name}") == [(2,)])
            except psycopg.DatabaseError:  # until the capture knows the labels
                return False

        for name in names:
            until(f"{name} counts the new label", lambda: has_both(name))  # noqa: B023
        self.assertEqual(handle.count_rows(), 2)


if __name__ == "__main__":
    unittest.main()

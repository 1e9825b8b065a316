"""Databases and migrations that others wrote.

Synapse and Wagtail are in $INTEROP_CACHE/venv-applications. The others are in $CAPTURE_SAMPLES, or else in $INTEROP_CACHE/capture-samples:
each file NAME.sql is a database for psql, and each folder NAME has migrations as NAME/*/up.sql.
"""

import os
import re
import subprocess
import sys
import unittest
from collections import Counter
from contextlib import suppress
from pathlib import Path

import psycopg
from peers.capture.rig import TIMEOUT, Scene, until

SYNAPSE = """
import sys, psycopg2
from synapse.storage.database import LoggingDatabaseConnection
from synapse.storage.engines import create_engine
from synapse.storage.prepare_database import prepare_database
engine = create_engine({"name": "psycopg2", "args": {}})
connection = psycopg2.connect(host="127.0.0.1", port=sys.argv[1], dbname=sys.argv[2], user="postgres")
engine.check_database(connection)
prepare_database(LoggingDatabaseConnection(conn=connection, engine=engine, default_txn_name="sample", server_name="sample"), engine, None)
"""
WAGTAIL = """
import sys, django
from django.conf import settings
from django.core.management import call_command
parts = "users images documents search embeds admin contrib.forms contrib.redirects contrib.search_promotions".split()
settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "127.0.0.1", "PORT": sys.argv[1], "NAME": sys.argv[2], "USER": "postgres"}},
    INSTALLED_APPS=[*(f"wagtail.{part}" for part in parts), "wagtail", "taggit", *(f"django.contrib.{part}" for part in "auth contenttypes sessions postgres".split())],
    SECRET_KEY="sample", STATIC_URL="/static/", USE_TZ=True,
)
django.setup()
call_command("migrate", skip_checks=True)
"""
# Gives each table a few rows, if its constraints let it, and two equal ones if they let that.
FILL = """set session_replication_role = replica; do $$ declare t record; i int; begin
    for t in select attrelid::regclass as name, string_agg(quote_ident(attname), ',') as columns, string_agg(format('%s::%s', case typcategory
        when 'B' then 'true' when 'D' then 'now()' when 'A' then quote_literal('{}') else '$1' end, atttypid::regtype), ',') as cells
        from pg_attribute join pg_class c on c.oid = attrelid join pg_type y on y.oid = atttypid
        where relkind = 'r' and c.oid >= 16384 and attnum > 0 and attgenerated = '' group by attrelid
    loop foreach i in array '{101, 102, 102}'::int[] loop
        begin execute format('insert into %s (%s) overriding system value values (%s)', t.name, t.columns, t.cells) using i::text;
        exception when others then null; end;
    end loop; end loop; end $$"""


def samples(pattern: str) -> list[Path]:
    directory = Path(os.environ.get("CAPTURE_SAMPLES") or f"{os.environ['INTEROP_CACHE']}/capture-samples")
    if not directory.exists():
        raise FileNotFoundError(f"{directory} does not exist")
    return sorted(directory.glob(pattern))


class Samples(Scene):
    def run_client(self, program: str, *args: object) -> None:
        subprocess.run(self.pg.client(program, *args, self.name), check=True, capture_output=True)

    def assert_verified(self) -> None:
        self.assertEqual({v.differing for v in self.db.captures.verify(self.name, timeout=TIMEOUT).values()}, {0})

    def test_pgbench_is_copied_and_verified_under_load(self) -> None:
        self.run_client("pgbench", "-i", "-s", 2)
        self.sql("alter table pgbench_history add id bigserial primary key")
        load = subprocess.Popen(self.pg.client("pgbench", "-n", "-c", 4, "-T", 3600, self.name), stdout=subprocess.DEVNULL)
        try:
            until("pgbench writes", lambda: self.sql("select 1 from pgbench_history limit 1"))
            self.create(buckets=2)
            self.wait()
            self.assert_verified()
            self.assertIsNone(load.poll())
        finally:
            load.kill()
            load.wait()
        until("pgbench has left", lambda: not self.sql("select 1 from pg_stat_activity where application_name = 'pgbench'"))
        self.check()

    def test_the_types_of_extensions_arrive_as_text(self) -> None:
        values = {"hstore": "a=>1", "ltree": "a.b", "cube": "(1, 2)", "vector": "[0.1,2]"}
        available = [name for (name,) in self.sql("select name from pg_available_extensions") if name in values]
        for name in available:
            self.sql(f"create extension {name}; create table of_{name} (id int primary key, v {name}); insert into of_{name} values (1, '{values[name]}')")
        self.create()
        self.check()
        self.step(*(f"update of_{name} set id = 2" for name in available))

    def test_the_types_of_postgis_arrive_as_text(self) -> None:
        if not os.environ.get("POSTGRESQL", "").endswith("newest"):
            self.skipTest("only the newest installation has PostGIS")

        def insert(first: int) -> str:
            return f"""insert into places select i, p, p::geography, array[p, null, 'POINT EMPTY', 'LINESTRING ZM (0 0 1 2, 1 1 3 4)'],
                st_buffer(p, 1, case when i % 50 = 0 then 300 else 2 end), box2d(p)
                from generate_series({first}, {first + 299}) i, st_point(i / 7.0, i / -11.0, 4326) p;
                insert into points select at from places where id >= {first}"""

        self.capture(f"""create extension postgis; create table points (at geometry primary key);
            create table places (id int primary key, at geometry(point, 4326), globe geography, parts geometry[], area geometry, box box2d);
            {insert(0)}""")
        self.assertEqual(self.db.tables(self.name), [f"{self.name}.places", f"{self.name}.points"])  # not spatial_ref_sys
        self.step(insert(300), "update places set id = -id where id % 50 = 0", "delete from points where st_x(at) < 9")
        self.step("alter table places alter at type geometry(pointz, 4326) using st_force3d(at)")
        stored = [bytes.fromhex(text) for text in self.rows("places").sort_by("id")["area"].to_pylist()]
        self.assertEqual(stored, [area for (area,) in self.sql("select st_asewkb(area) from places order by id")])
        self.assert_verified()


class WholeDatabase(Scene):
    """With `--tables '*.*'` and only the SQL that the capture prints, every table must be equal. PostgreSQL logs no change of an unlogged one."""

    def psql(self, *args: object, cwd: Path | None = None) -> None:
        done = subprocess.run(self.pg.client("psql", "-qv", "ON_ERROR_STOP=1", *args, self.name), cwd=cwd, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)

    def run_application(self, script: str) -> None:
        python = Path(os.environ["INTEROP_CACHE"]) / "venv-applications" / "bin" / "python"
        subprocess.run([python, "-c", script, str(self.pg.port), self.name], check=True, stdout=subprocess.DEVNULL)

    def create_with_printed_sql(self, *flags: str) -> None:
        report = self.server.run("capture", "create", self.name, "--from", self.pg.url(self.name), "--tables", "*.*", *flags)
        self.sql("".join(re.findall(r"^    (.*;)$", report, re.MULTILINE)))

    def catch_up(self) -> None:
        """Waits, and runs the SQL for the tables that have come without a key."""
        try:
            self.wait()
        except Exception:
            statements = [t.reason.partition("must run: ")[2] for t in self.db.captures.describe(self.name).tables.values() if t.state == "stopped"]
            if not statements or not all(statements):
                raise
            self.sql("".join(statements))
            self.wait()

    def assert_whole(self, name: str) -> None:
        """Compares, streams every row again, and compares once more."""
        self.check()
        tables = [t for t in self.wait().tables.values() if t.state != "removed"]
        [(logged,)] = self.sql("select count(*) from pg_class where relkind in ('r', 'p') and oid >= 16384 and relpersistence = 'p' and not relispartition")
        following = [t for t in tables if t.state == "following"]
        self.assertEqual(len(following), logged, [t for t in tables if t.state != "following"])
        reasons = Counter(re.findall(rf'table={self.name}\.\S+ work=(?:copy|repair) reason="?([^"]*)"? rows', self.server.log()))
        refills = len(re.findall(rf"was refilled .* table={self.name}\.", self.server.log()))
        for t in following:
            with suppress(psycopg.errors.GeneratedAlways):
                quoted = '"' + t.source.replace(".", '"."', 1) + '"'
                self.sql(f"""set session_replication_role = replica; with gone as (delete from only {quoted} returning *)
                    insert into {quoted} overriding system value select * from gone""")
        self.check()
        self.assertEqual({v.differing for v in self.db.captures.verify(self.name, [t.source for t in following], timeout=TIMEOUT).values()}, {0})
        rows = sum(self.db.table(t.name).count_rows() for t in following)
        print(f"{name}: {len(following)} tables of {len(tables)}, {rows} rows; {refills} rebuilds without the source; copies and repairs by reason: {reasons.most_common()}", file=sys.stderr)


class Applications(WholeDatabase):
    def test_the_schema_of_synapse(self) -> None:
        self.run_application(SYNAPSE)
        self.sql(FILL)
        self.create_with_printed_sql()
        self.assert_whole("Synapse")

    def test_the_migrations_of_django_and_wagtail(self) -> None:
        self.sql(self.server.run("capture", "guard-sql"))
        self.create_with_printed_sql()
        self.run_application(WAGTAIL)
        self.sql(FILL)
        self.assert_whole("Wagtail")


class Downloads(WholeDatabase):
    def test_further_databases(self) -> None:
        for file in samples("*.sql"):
            with self.subTest(file.name):
                self.setUp()
                self.psql("-f", file, cwd=file.parent)
                self.sql(FILL)
                self.create_with_printed_sql()
                self.assert_whole(file.stem)
                self.tearDown()

    def test_further_migrations(self) -> None:
        if self.pg.version() < 16:
            self.skipTest("Lemmy's migrations need PostgreSQL 16")
        for folder in {file.parent.parent for file in samples("*/*/up.sql")}:
            with self.subTest(folder.name):
                self.setUp()
                self.sql(self.server.run("capture", "guard-sql"))
                self.create_with_printed_sql()
                for migration in sorted(folder.glob("*/up.sql")):
                    self.psql("-1", "-f", migration)
                    self.catch_up()
                self.assert_whole(folder.name)
                self.tearDown()


if __name__ == "__main__":
    unittest.main()

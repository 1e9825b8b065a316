"""Follows the manual's recipes for SQLMesh, Meltano, SQLAlchemy and Django, on the PostgreSQL listener and on a real PostgreSQL.

Both must give the same rows and counts. $WORKER_PYTHON has DuckDB, and $SQLMESH and $MELTANO are those programs.
"""

import json
import os
import re
import subprocess
import unittest
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import django.conf
import psycopg
import sqlalchemy as sa
import yaml
from django.db import (
    DatabaseError,
    IntegrityError,
    NotSupportedError,
    connections,
    models,
)
from django.db.migrations.recorder import MigrationRecorder
from peers.capture.rig import TIMEOUT, Scene, hold_port, scratch
from psycopg.types.json import JsonLoader
from sqlalchemy import orm
from sqlalchemy.dialects.postgresql import insert

MANUAL = Path(__file__).parents[3] / "docs" / "tables"
NO_TELEMETRY = {
    "SQLMESH__DISABLE_ANONYMIZED_ANALYTICS": "true",
    "MELTANO_SEND_ANONYMOUS_USAGE_STATS": "false",
    "MELTANO_SNOWPLOW_COLLECTOR_ENDPOINTS": "[]",
    "MELTANO_CLI_DISABLE_VERSION_CHECK": "1",
    "MELTANO_AUTO_INSTALL": "false",
}
SQLMESH_MODELS = {
    "latest": (
        "INCREMENTAL_BY_UNIQUE_KEY (unique_key item)",
        "select item, max(seen) as seen, sum(n) / 2 as half from raw.events where seen between @start_ts and @end_ts group by item",
    ),
    "totals": (
        "INCREMENTAL_BY_UNIQUE_KEY (unique_key (item, odd), when_matched (when matched then update set target.n = target.n + source.n))",
        "select item, n % 2 = 1 as odd, sum(n) as n from raw.events where seen between @start_ts and @end_ts group by 1, 2",
    ),
    "daily": ("INCREMENTAL_BY_TIME_RANGE (time_column seen, lookback 1)", "select seen, item, n from raw.events where seen between @start_ts and @end_ts"),
    "history": ("SCD_TYPE_2_BY_TIME (unique_key item, updated_at_name seen)", "select item::int, seen::timestamp, half::bigint from marts.latest"),
    "whole": ("FULL", "select count(*) as n, sum(half) as half from marts.latest"),
    "shown": ("VIEW", "select item, half from marts.latest where half > 3"),
    "names": ("SEED (path '../names.csv')", ""),
}


@dataclass
class Server:
    port: int
    directory: Path

    def recipe(self, page: str, marker: str) -> str:
        """Returns the page's block of code that has the marker."""
        [block] = [each for each in re.findall(r"(?ms)^```\w+\n(.*?)^```", (MANUAL / page).read_text()) if marker in each]
        return str(block).replace("9432", str(self.port))

    def query(self, text: str) -> list[tuple[Any, ...]]:
        with psycopg.connect(host="127.0.0.1", port=self.port, user="ana", dbname="tidemark", autocommit=True) as db:
            db.adapters.register_loader("json", JsonLoader)  # Django's recipe changes the default
            cursor = db.execute(text.encode())
            return cursor.fetchall() if cursor.description else []

    def run(self, *command: str, **env: str) -> None:
        env = os.environ | NO_TELEMETRY | {"HOME": str(self.directory)} | env
        done = subprocess.run(command, cwd=self.directory, env=env, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        assert done.returncode == 0, f"{command}: {done.stdout[-6000:]}{done.stderr[-6000:]}"


class Frameworks(Scene):
    maxDiff = None

    def setUp(self) -> None:
        super().setUp()
        port = hold_port(self.stack)
        self.use_own_tidemark("--postgres-listen", f"127.0.0.1:{port}", "--sql-python", os.environ["WORKER_PYTHON"])
        self.use_own_postgres("timezone=UTC")
        for statement in "create role ana superuser login", "create database tidemark":
            self.sql(statement)
        self.ours, self.theirs = self.servers = [Server(each, scratch(self.stack)) for each in (port, self.pg.port)]

    def recipe(self, server: Server, page: str, marker: str) -> str:
        """PostgreSQL gets a setting of its own in the place of ours."""
        text = server.recipe(page, marker)
        return text if server is self.ours else text.replace("autocommit_writes", "enable_sort")

    def assert_same(self, query: str, count: int) -> None:
        ours, theirs = (server.query(query) for server in self.servers)
        self.assertCountEqual(ours, theirs, query)
        self.assertEqual(len(ours), count, query)

    def test_sqlmesh_builds_and_changes_models(self) -> None:
        def write_model(server: Server, name: str, kind: str, query: str) -> None:
            (server.directory / "models" / f"{name}.sql").write_text(f"MODEL (name marts.{name}, kind {kind}, start '2026-01-01');\n{query}")

        def sqlmesh(*args: str) -> None:
            for server in self.servers:
                server.run(os.environ["SQLMESH"], *args, PGOPTIONS="-c autocommit_writes=on" if server is self.ours else "")

        def compare(**counts: int) -> None:
            for name, count in counts.items():
                self.assert_same(f"select * from marts.{name}", count)

        for server in self.servers:
            server.query("create schema raw")
            server.query(
                "create table raw.events as select timestamp '2026-01-01' + n * interval '5 hours' as seen, n % (3 + n / 8) as item, n"
                " from (select n::int from generate_series(0, 28) g(n)) g"
            )
            (server.directory / "models").mkdir()
            (server.directory / "config.yaml").write_text(server.recipe("sqlmesh.md", "gateways"))
            (server.directory / "names.csv").write_text("item,name\n1,oar\n2,it's\n")
            for name, model in SQLMESH_MODELS.items():
                write_model(server, name, *model)
        sqlmesh("plan", "--auto-apply", "--no-prompts", "--execution-time", "2026-01-03")
        compare(latest=3, totals=6, daily=10, history=3, whole=1, shown=2, names=2)
        sqlmesh("run", "--end", "2026-01-04")
        compare(latest=5, totals=9, daily=20, history=8, whole=1, shown=5)

        kind, query = SQLMESH_MODELS["latest"]
        for server in self.servers:
            write_model(server, "latest", kind, query.replace(" from ", ", min(n) as least from "))
        sqlmesh("plan", "--auto-apply", "--no-prompts", "--forward-only", "--execution-time", "2026-01-05")
        sqlmesh("run", "--end", "2026-01-07")
        compare(latest=5, totals=10, daily=29, history=13, whole=1, shown=5)

    def test_meltano_inserts_updates_and_removes_rows(self) -> None:
        types = {
            "id": {"type": "integer"},
            "note": {"type": ["string", "null"]},
            "total": {"type": ["number", "null"]},
            "placed": {"type": ["string", "null"], "format": "date-time"},
            "paid": {"type": ["boolean", "null"]},
            "tags": {"type": ["array", "null"], "items": {"type": "string"}},
            "extra": {"type": ["object", "null"]},
        }

        def messages(numbers: range, version: int, added: dict[str, Any]) -> Iterator[dict[str, Any]]:
            for stream, key in ("orders", ["id"]), ("events", []):
                schema = {"type": "object", "properties": types | {name: {"type": ["string", "null"]} for name in added}}
                yield {"type": "SCHEMA", "stream": stream, "schema": schema, "key_properties": key}
                for n in numbers:
                    note = [None, "", f"it's; a \\ \"note\"\n😀 {version}"][n % 3]
                    record = {"id": n, "note": note, "total": n / 4, "placed": f"2026-01-0{version}T12:00:00.000005Z", "paid": n % 2 == 0}
                    yield {"type": "RECORD", "stream": stream, "version": version, "record": record | {"tags": ["a", f"{n}"], "extra": {"n": n}} | added}

        def load(numbers: range, version: int, added: dict[str, Any], activates: bool = False, **config: Any) -> None:
            lines = list(messages(numbers, version, added))
            if activates:
                lines.append({"type": "ACTIVATE_VERSION", "stream": "orders", "version": version})
            for server in self.servers:
                tap = server.directory / "tap"
                tap.write_text(f"#!/bin/sh\nexec cat {server.directory}/messages\n")
                tap.chmod(0o755)
                (server.directory / "messages").write_text("".join(json.dumps(each) + "\n" for each in lines))
                loader = {
                    "name": "target-postgres",
                    "namespace": "target_postgres",
                    "executable": str(Path(os.environ["MELTANO"]).with_name("target-postgres")),
                    "config": yaml.safe_load(self.recipe(server, "moving-data-in.md", "sqlalchemy_url")) | config,
                }
                plugins = {"extractors": [{"name": "tap-shop", "namespace": "tap_shop", "executable": str(tap)}], "loaders": [loader]}
                project = {"default_environment": "dev", "environments": [{"name": "dev"}], "plugins": plugins}
                (server.directory / "meltano.yml").write_text(yaml.safe_dump(project))
                server.run(os.environ["MELTANO"], "run", "tap-shop", "target-postgres")

        columns = "id, note, total, placed, paid, tags, extra, _sdc_table_version, _sdc_deleted_at is null"
        load(range(300), 1, {}, batch_size_rows=200)
        self.assert_same(f"select {columns} from raw.orders", 300)
        load(range(200, 400), 2, {"city": "Oslo"}, activates=True)
        self.assert_same(f"select {columns}, city from raw.orders", 400)
        self.assert_same("select id from raw.orders where _sdc_deleted_at is not null", 200)
        load(range(390, 410), 3, {"city": "Bergen"}, activates=True, hard_delete=True, use_copy=False)
        self.assert_same(f"select {columns}, city from raw.orders", 20)
        self.assert_same(f"select {columns}, city from raw.events", 520)
        self.assertCountEqual(self.db.tables(), ["raw.orders", "raw.events"])

    def sqlalchemy_outcomes(self, server: Server, driver: str) -> Iterator[Any]:
        names: dict[str, Any] = {}
        exec(server.recipe("orms.md", "create_engine").replace("+psycopg", f"+{driver}"), names)  # noqa: S102 - the manual's example
        engine, base, plane = names["engine"], names["Base"], names["Plane"]
        self.addCleanup(engine.dispose)

        class Note(base):  # type: ignore[misc, valid-type]
            __tablename__ = "notes"
            id = sa.Column(sa.Integer, primary_key=True)
            text = sa.Column(sa.Text)
            version = sa.Column(sa.Integer, nullable=False)
            __mapper_args__ = {"version_id_col": version}  # noqa: RUF012

        base.metadata.create_all(engine)
        with orm.Session(engine, expire_on_commit=False) as session:

            def rows() -> Any:
                session.commit()
                return server.query("select * from planes order by tailnum")

            yield rows()
            session.add_all([plane(tailnum=f"N{n}", seats=n) for n in range(2, 9)])
            yield rows()
            for each in session.scalars(sa.select(plane).where(plane.seats > 5)):
                each.seats *= 10
            session.get_one(plane, "N2", with_for_update=True).seats = None
            session.merge(plane(tailnum="N3", seats=33))
            session.merge(plane(tailnum="N9", seats=9))
            session.delete(session.get_one(plane, "N4"))
            yield rows()
            new = insert(plane).values([{"tailnum": "N1", "seats": 1}, {"tailnum": "N10", "seats": 10}])
            for statement in [
                new.on_conflict_do_nothing(),
                new.on_conflict_do_update(index_elements=["tailnum"], set_={"seats": new.excluded.seats + plane.seats}, where=plane.seats < 10),
                sa.update(plane).where(plane.tailnum == "missing").values(seats=0),
                sa.update(plane).values(seats=plane.seats + 1),
                sa.delete(plane).where(plane.seats > 70),
            ]:
                yield session.connection().execute(statement.execution_options(preserve_rowcount=True)).rowcount, rows()
            yield sorted(session.execute(sa.update(plane).where(plane.seats < 12).values(seats=plane.seats // 2).returning(plane.tailnum, plane.seats)))
            session.execute(sa.update(plane), [{"tailnum": "N1", "seats": 100}, {"tailnum": "N5", "seats": 500}])
            yield session.scalars(sa.insert(plane).returning(plane.seats, sort_by_parameter_order=True), [{"tailnum": f"M{n}", "seats": n} for n in (3, 1, 2)]).all()
            with self.assertRaises(sa.exc.IntegrityError):
                session.execute(new)
            yield rows()

            note = Note(id=1, text="first")
            session.add(note)
            session.commit()
            server.query("update notes set text = 'other', version = version + 1")
            note.text = "late"
            self.assertRaises(orm.exc.StaleDataError, session.commit)
            session.rollback()
            yield server.query("select * from notes")
            if server is self.ours:
                session.add(Note(text="without an id"))
                self.assertRaisesRegex(sa.exc.DBAPIError, "its default is not applied", session.commit)
        base.metadata.drop_all(engine)

    def test_sqlalchemy_changes_rows_with_autocommit(self) -> None:
        for driver in "psycopg", "psycopg2":
            with self.subTest(driver):
                ours, theirs = (list(self.sqlalchemy_outcomes(server, driver)) for server in self.servers)
                self.assertEqual(ours, theirs)
                self.assertEqual(ours[0], [("N1", 5)])

    def django_outcomes(self, alias: str, plane: Any) -> Iterator[Any]:
        planes = plane.objects.using(alias)
        with connections[alias].schema_editor() as editor:
            editor.create_model(plane)
        first = planes.create(tailnum="N1", seats=1)
        first.seats = 6
        for step in [
            first.save,
            lambda: plane(tailnum="N2", seats=2, extra={"a": [1]}).save(using=alias),
            lambda: len(planes.bulk_create([plane(tailnum=f"N{n}", seats=n, price="1.25") for n in range(3, 7)])),
            lambda: len(planes.bulk_create([plane(tailnum="N1", seats=9), plane(tailnum="N7")], ignore_conflicts=True)),
            lambda: len(planes.bulk_create([plane(tailnum="N3", seats=30), plane(tailnum="N8")], update_conflicts=True, update_fields=["seats"], unique_fields=["tailnum"])),
            lambda: planes.filter(seats__gt=2).update(seats=models.F("seats") + 1, price=models.F("price") * 2),
            lambda: planes.filter(tailnum="missing").update(seats=0),
            lambda: planes.bulk_update([plane(tailnum="N1", seats=3), plane(tailnum="N4", seats=None)], ["seats"]),
            lambda: planes.get_or_create(tailnum="N9")[1],
            lambda: planes.get_or_create(tailnum="N3", defaults={"seats": 0})[1],
            first.delete,
            lambda: planes.filter(seats__isnull=True).delete(),
            lambda: self.assertRaises(IntegrityError, planes.create, tailnum="N2"),
        ]:
            yield step(), list(planes.order_by("tailnum").values_list())

    def test_django_changes_rows_with_autocommit(self) -> None:
        databases = {}
        for alias, server in ("default", self.ours), ("theirs", self.theirs):
            names: dict[str, Any] = {}
            exec(self.recipe(server, "orms.md", "DATABASES"), names)  # noqa: S102 - the manual's example
            databases[alias] = names["DATABASES"]["default"]
        django.conf.settings.configure(DATABASES=databases)
        django.setup()
        self.addCleanup(connections.close_all)

        class Plane(models.Model):  # type: ignore[misc]
            tailnum = models.CharField(primary_key=True, max_length=8)
            seats = models.IntegerField(null=True)
            price = models.DecimalField(max_digits=9, decimal_places=2, null=True)
            extra = models.JSONField(null=True)

            class Meta:
                app_label = "fleet"

        ours, theirs = (list(self.django_outcomes(alias, Plane)) for alias in databases)
        self.assertEqual(ours, theirs)
        self.assertEqual(len(ours[-1][1]), 4)
        self.assertRaisesRegex(NotSupportedError, "cannot lock rows", Plane.objects.update_or_create, tailnum="N2", defaults={"seats": 0})
        self.assertRaisesRegex(DatabaseError, "its default is not applied", MigrationRecorder(connections["default"]).record_applied, "fleet", "first")


if __name__ == "__main__":
    unittest.main()

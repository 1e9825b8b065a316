"""Databases that others wrote. $CAPTURE_SAMPLES may name a directory of further ones, each a file NAME.sql for psql."""

import os
import subprocess
import unittest
from pathlib import Path

from capture_rig import TIMEOUT, Scene, until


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

    @unittest.skipUnless(os.environ.get("CAPTURE_SAMPLES"), "CAPTURE_SAMPLES is not set")
    def test_samples_are_copied_and_streamed(self) -> None:
        for file in sorted(Path(os.environ["CAPTURE_SAMPLES"]).glob("*.sql")):
            with self.subTest(file.name):
                self.setUp()
                self.run_client("psql", "-v", "ON_ERROR_STOP=1", "-f", file)
                self.create("*.*")
                self.check()
                for table in self.db.captures.describe(self.name).tables.values():
                    self.sql(f"""set session_replication_role = replica; create temporary table kept as table {table.source};
                        delete from {table.source}; insert into {table.source} table kept""")
                self.check()
                self.assert_verified()
                self.tearDown()


if __name__ == "__main__":
    unittest.main()

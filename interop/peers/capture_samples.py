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

    def test_samples_are_copied_and_streamed(self) -> None:
        directory = os.environ.get("CAPTURE_SAMPLES")
        for file in sorted(Path(directory).glob("*.sql")) if directory else []:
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

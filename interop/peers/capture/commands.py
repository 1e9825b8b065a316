"""The commands as a user meets them: checks, rights, logins, verification, and what others read."""

import json
import os
import re
import shutil
import subprocess
import unittest
from pathlib import Path

import tidemark
from peers.capture.rig import (
    OWNER,
    TIMEOUT,
    Scene,
    assert_equal,
    repeating,
    scratch,
    until,
)
from pyiceberg.catalog import load_catalog

ORDERS = """create table orders (id bigint primary key, status text, total numeric(9, 2), at timestamptz, tags text[]);
    insert into orders select i, (array['new', 'paid'])[i % 2 + 1], i / 4.0, now(), array['a', null] from generate_series(1, 1000) i"""


class Commands(Scene):
    def run_create(self, *args: object, url: str = "", stdin: str = "", code: int = 0) -> str:
        source = url or self.pg.url(self.name)
        return self.server.run("capture", "create", self.name, "--from", source, "--tables", "public.*", *args, stdin=stdin, code=code)

    def changed_in_source(self) -> list[tuple[str]]:
        return self.sql("select pubname from pg_publication union all select slot_name from pg_replication_slots where database = current_database()")

    def test_three_commands_set_up_tables_that_sql_iceberg_and_kafka_read(self) -> None:
        self.sql(ORDERS)
        self.assertIn("CREATE PUBLICATION", self.run_create("--dry-run"))
        self.assertEqual(self.changed_in_source(), [])
        self.assertIn("max_slot_wal_keep_size", self.run_create("--lake", "--wait"))
        self.assertRegex(self.server.run("sql", f"select count(*) from {self.name}.orders where status = 'paid'"), r"\b500\b")
        self.assertRegex(self.server.run("capture", "verify", self.name), r"orders +1,?000 +equal")

        self.sql("delete from orders where id > 10; alter table orders add n int default 3, alter total type text")
        self.assertRegex(self.server.run("capture", "describe", self.name, "--wait"), r"public.orders +following")
        self.server.run("table", "sync", f"{self.name}.orders")
        lake = load_catalog(type="rest", uri=f"http://{self.server.http}/iceberg").load_table(f"{self.name}.orders")
        assert_equal(self.connect(), "public.orders", lake.scan().to_arrow().cast(self.rows("orders").schema))

        self.assertIn("1 following", self.server.run("capture", "list"))
        until("the retained WAL is known", lambda: f'tidemark_capture_retained_wal_bytes{{capture="{self.name}"}}' in self.server.get("/metrics"))
        self.assertRegex(self.server.run("jobs"), rf"capture +{self.name} +1 +running +- +\d")
        self.server.run("capture", "pause", self.name)
        self.assertRegex(self.server.run("jobs"), rf"capture +{self.name} +1 +paused")
        self.assertIn("is paused", self.server.run("capture", "describe", self.name, "--wait", code=1))
        self.server.run("capture", "resume", self.name)
        self.server.run("capture", "delete", self.name)
        self.assertEqual(self.changed_in_source(), [])
        self.assertEqual(self.rows("orders").num_rows, 10)

        self.sql("delete from orders where id = 1")
        self.assertIn("--use-existing", self.run_create(code=1))
        self.run_create("--use-existing")
        self.check()

    def test_verify_names_spoilt_rows_while_writes_go_on(self) -> None:
        self.capture(ORDERS)
        table, connection = f"{self.name}.orders", self.connect()
        self.db.write(table, [{"id": 1, "status": "spoilt"}, {"id": 5000, "status": "extra"}])
        self.db.delete(table, 2)
        with repeating(lambda: connection.execute("update orders set total = total + 1 where id = (select 3 + (random() * 990)::int)")):
            report = self.server.run("capture", "verify", self.name, code=1)
            for line in "3 different", 'id="1": differs in status', 'id="2": is missing', 'id="5000": is not in the source':
                self.assertIn(line, report)
            self.assertIn("--repair", self.state("orders").reason)
            self.assertIn("3 repaired", self.server.run("capture", "verify", self.name, "--repair"))
            self.server.run("capture", "verify", self.name)
        self.check()

    def test_the_printed_sql_is_all_that_a_plain_user_needs(self) -> None:
        self.sql(ORDERS + "; create role reader login password 'opensesame'; alter table orders enable row level security")
        url = self.pg.url(self.name, "reader")
        self.assertIn("password authentication failed", self.run_create(url=url, code=1))
        report = self.run_create("--source-password-file", "-", url=url, stdin="opensesame\n", code=1)
        self.assertEqual(self.changed_in_source(), [])
        statements = re.findall(r"^    (.*;)$", report, re.MULTILINE)
        self.assertEqual(len(statements), 4, report)
        self.sql("".join(statements))
        self.run_create("--source-password-file", "-", "--wait", url=url, stdin="opensesame\n")
        self.step("update orders set status = 'sent' where id < 9")
        self.assertNotIn("opensesame", self.server.run("capture", "describe", self.name, "--output", "json") + self.server.log())
        stored = b"".join(file.read_bytes() for file in self.server.directory.rglob("*meta*") if file.is_file())
        self.assertTrue(url.encode() in stored)
        self.assertFalse(b"opensesame" in stored)
        with self.assertRaisesRegex(tidemark.InvalidError, "password is for another address"):
            self.db.captures.alter(self.name, source=url.replace("reader", "postgres"))

        self.sql("create table later (id int primary key); insert into later values (1)")
        self.sql("".join(re.findall(r"must run: (.*?;)", self.stopped())))
        self.check()
        self.sql("alter role reader nobypassrls")
        self.assertIn("row-level security", self.stopped())
        self.db.captures.delete(self.name)
        self.assertEqual(self.changed_in_source(), [(f"tidemark_{self.name}",)])

        self.sql("alter role reader bypassrls")
        pasted = url.replace("postgres://reader", "postgresql+psycopg://reader:opensesame") + "?schema=public"
        self.assertIn("were removed: schema", self.run_create("--use-existing", "--wait", url=pasted))
        self.assertNotIn("opensesame", self.server.run("capture", "describe", self.name, "--output", "json") + self.server.log())

    def test_create_refuses_what_would_hurt_the_source_or_leak_a_column(self) -> None:
        self.use_own_postgres("wal_level=replica", "max_replication_slots=0")
        self.sql(ORDERS + "; create table keyless (v int)")
        found = self.db.captures.check(self.name, self.pg.url(self.name), ["*", "keyless"], exclude="orders.emial")
        for problem in "wal_level is replica", "slots are taken", "keyless has no primary key", "orders.emial":
            self.assertIn(problem, "\n".join(found.problems))
        self.assertIn("ALTER SYSTEM SET wal_level = logical;", found.administrator_sql)
        with self.assertRaisesRegex(tidemark.Error, "wal_level"):
            self.create()
        self.assertEqual(self.changed_in_source(), [])

    def test_create_takes_the_tables_that_it_can_and_prints_the_sql_for_the_others(self) -> None:
        self.sql(ORDERS + """; create table tags (post int not null, tag int not null); create unique index by_tag on tags (post, tag);
            create table likes (like tags including all); alter table likes replica identity full; insert into likes values (1, 1), (1, 2);
            create table log (v int unique); insert into tags table likes""")
        report = self.run_create("--wait")
        self.assertIn("public.log has no primary key", report)
        self.assertEqual([self.state(t).state for t in ("orders", "likes", "tags", "log")], ["following", "following", "skipped", "skipped"])
        self.step("update log set v = 1; update tags set tag = -tag; update likes set tag = -tag; delete from likes where tag = -1")
        self.step("".join(re.findall(r"^    (.*;)$", report, re.MULTILINE)), "delete from tags where tag = -1; insert into log values (null), (null)")
        self.assertEqual((self.rows("tags").num_rows, self.rows("log").num_rows), (1, 2))

    def test_verify_full_checks_the_authority_and_the_name_and_delete_says_how_to_drop_a_slot(self) -> None:
        files = scratch(self.stack)
        for name in "server", "other":
            command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
            subprocess.run([*command.split(), "-keyout", files / f"{name}.key", "-out", files / f"{name}.pem"], check=True, capture_output=True)
        if OWNER:
            shutil.chown(files / "server.key", OWNER)
        self.use_own_postgres("listen_addresses=127.0.0.1,127.0.0.2", "ssl=on", f"ssl_cert_file={files}/server.pem", f"ssl_key_file={files}/server.key")
        self.sql(ORDERS)
        self.assertIn("unknown authority", self.run_create("--source-ca", files / "other.pem", code=1))
        unnamed = self.pg.url(self.name).replace("127.0.0.1", "127.0.0.2")
        self.assertIn("not 127.0.0.2", self.run_create("--source-ca", files / "server.pem", url=unnamed, code=1))
        self.run_create("--source-ca", files / "server.pem", "--wait")
        self.assertEqual(self.sql("select bool_and(ssl) from pg_stat_ssl join pg_stat_activity using (pid) where application_name = 'tidemark'"), [(True,)])

        self.pg.stop()
        report = self.server.run("capture", "delete", self.name, code=1)
        self.pg.start()
        self.sql("".join(re.findall(r"^    (.*;)$", report, re.MULTILINE)))
        self.assertEqual(self.changed_in_source(), [])

    def test_the_console_creates_changes_verifies_and_deletes_a_capture(self) -> None:
        self.sql(ORDERS + "; create table unusable (id int primary key); alter table unusable replica identity nothing")
        env = os.environ | {
            "NODE_PATH": f"{os.environ['INTEROP_CACHE']}/browser/node_modules", "CHROMIUM": shutil.which("chromium") or "chromium",
            "CAPTURE_NAME": self.name, "CAPTURE_SOURCE": self.pg.url(self.name),
        }
        script = Path(__file__).parents[1] / "browser" / "console.test.js"
        subprocess.run(["node", script, "capture", f"http://{self.server.http}"], env=env, check=True, timeout=TIMEOUT)
        assert_equal(self.connect(), "public.orders", self.rows("orders"), ["tags"])
        self.assertEqual(self.changed_in_source(), [])

    def test_kafka_consumers_read_the_changes(self) -> None:
        self.capture("create table t (id int primary key, v text); insert into t values (1, 'old')")
        self.step("update t set v = 'new'")
        command = ["kcat", "-C", "-e", "-q", "-b", self.server.kafka, "-t", f"{self.name}.t"]
        events = [json.loads(line) for line in subprocess.run(command, check=True, capture_output=True, timeout=120).stdout.splitlines()]
        self.assertEqual([(e["before"], e["after"]) for e in events][-1], ({"id": 1, "v": "old"}, {"id": 1, "v": "new"}))


if __name__ == "__main__":
    unittest.main()

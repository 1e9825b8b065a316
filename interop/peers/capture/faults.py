"""Kills, restores and failovers of either side, and what a capture costs its source."""

import os
import shutil
import signal
import subprocess
import time
import unittest
from collections import Counter
from contextlib import suppress

import psycopg
import tidemark
from peers.capture.rig import (
    LARGE,
    OWNER,
    Postgres,
    Scene,
    as_owner,
    programs,
    repeating,
    until,
    url_of,
)

PLAIN = "create table t (id int primary key, v text); insert into t select i, 'v' || i from generate_series(1, 300) i"
CHANGE = "delete from t where id % 7 = 0; update t set v = 'changed' where id % 5 = 0; insert into t select max(id) + 1, 'new' from t"


class Kills(Scene):
    def setUp(self) -> None:
        super().setUp()
        self.use_own_tidemark()

    def restart(self) -> None:
        self.server.kill()
        self.server.start()

    def count(self) -> int:
        with suppress(tidemark.NotFoundError):
            return self.db.table(f"{self.name}.t").count_rows()
        return 0

    def test_rows_of_one_copy_statement_are_stored_once(self) -> None:
        rows = 150_000
        self.capture("create table t (id int primary key)", buckets=3)
        with self.connect().cursor().copy("copy t from stdin") as copy:
            copy.write("".join(f"{i}\n" for i in range(rows)))
        until("the first rows arrive", self.count)
        self.restart()
        self.check()
        self.assertEqual(self.changes("t").num_rows, rows)
        self.assertEqual(self.repairs("t"), 1)

    def test_each_change_is_logged_once_through_repeated_kills(self) -> None:
        self.capture(f"create table t (id int primary key, n int, big text); insert into t select i, 0, {LARGE} from generate_series(0, 7) i", buckets=2)
        connection = self.connect()
        with repeating(lambda: connection.execute("update t set n = n + 1, id = (id + 8) % 16 where id % 8 = (select (random() * 7)::int)")):
            for _ in range(4):
                logged = self.changes("t").num_rows
                until("more is logged", lambda logged=logged: self.changes("t").num_rows > logged + 20)  # type: ignore[misc]
                self.restart()
        self.check()
        inserts = Counter((row["id"] % 8, row["n"]) for row in self.changes("t").to_pylist() if row["_change"] == "+I")
        self.assertEqual(inserts, Counter((key, n) for key, last in self.sql("select id % 8, n from t") for n in range(last + 1)))
        self.assertEqual(self.repairs("t"), 1)

    def test_equal_rows_are_counted_once_through_repeated_kills(self) -> None:
        self.capture("create table t (n int); alter table t replica identity full; insert into t values (0)", buckets=2)
        connection = self.connect()
        with repeating(lambda: connection.execute("insert into t values (1), (1); update t set n = 2 where ctid = (select max(ctid) from t where n = 1)")):
            for _ in range(2):
                rows = self.count()
                until("more is stored", lambda rows=rows: self.count() > rows + 20)  # type: ignore[misc]
                self.restart()
        self.check()
        self.assertEqual(self.repairs("t"), 1)

    def test_the_first_copy_resumes_and_holds_no_transaction(self) -> None:
        self.sql("create table t (id int primary key); insert into t select generate_series(1, 20000)")
        self.create(copy_rate=100)
        until("progress is shown", lambda: any(t.read_rows for t in self.db.captures.describe(self.name).tables.values()))
        until("no transaction is open", lambda: not self.sql("select 1 from pg_stat_activity where application_name = 'tidemark' and backend_xmin is not null"))
        self.restart()
        self.assertEqual(self.state("t").state, "copying")
        self.db.delete(f"{self.name}.t", 1)  # a copy that began again would bring it back
        self.db.captures.alter(self.name, copy_rate=0)
        self.wait()
        self.assertEqual(self.changes("t").num_rows, 20001)
        self.assertEqual(self.count(), 19999)

    def test_reads_fail_during_the_first_copy_and_while_a_table_is_stopped(self) -> None:
        self.sql("create table t (id int primary key); insert into t select generate_series(1, 20000)")
        self.create(copy_rate=100)
        until("progress is shown", lambda: any(t.read_rows for t in self.db.captures.describe(self.name).tables.values()))
        with tidemark.connect(self.db._connection.uri) as strict:
            count = strict.table(f"{self.name}.t").count_rows
            self.assertRaisesRegex(tidemark.OutdatedError, "still being copied.*capture pause", count)
            self.db.captures.pause(self.name)
            self.assertLess(count(), 20000)
            self.db.captures.alter(self.name, copy_rate=0)
            self.db.captures.resume(self.name)
            self.wait()
            self.assertEqual(count(), 20000)
            self.sql("alter table t drop constraint t_pkey")
            self.stopped()
            self.assertRaisesRegex(tidemark.OutdatedError, "is stopped in its capture", count)
            self.db.captures.pause(self.name)
            self.assertEqual(count(), 20000)

    def test_reads_of_a_failing_capture_still_fail_after_a_restart(self) -> None:
        self.use_own_postgres()
        self.capture(PLAIN)
        self.sql("alter system set synchronous_standby_names = 'tidemark'")
        self.sql("select pg_reload_conf()")
        until("it fails", lambda: "synchronous_standby_names" in self.db.captures.describe(self.name).reason)
        self.sql("alter system reset synchronous_standby_names")  # from the next start on
        self.server.kill()
        self.pg.stop()
        self.server.start()
        with tidemark.connect(self.db._connection.uri) as strict:
            count = strict.table(f"{self.name}.t").count_rows
            self.assertRaises(tidemark.OutdatedError, count)
            until("it fails in a way that may pass", lambda: "refused" in self.db.captures.describe(self.name).reason)
            self.assertRaises(tidemark.OutdatedError, count)
            self.pg.start()
            until("it runs", lambda: self.db.captures.describe(self.name).state == "running")
            self.assertEqual(count(), 300)

    def test_a_recovery_from_the_store_goes_on_without_a_repair(self) -> None:
        self.capture(PLAIN)
        self.step(CHANGE)
        self.server.kill()
        shutil.rmtree(self.server.data)
        self.sql(CHANGE)
        self.server.run("recover", "--store", self.server.store, "--data-dir", self.server.data, "--execute")
        self.server.start()
        self.check()
        self.assertEqual(self.repairs("t"), 1)

    def test_an_older_copy_of_tidemark_is_repaired(self) -> None:
        self.capture(PLAIN)
        self.server.kill()
        shutil.copytree(self.server.directory, self.server.directory / "copy", ignore=shutil.ignore_patterns("*.sock"))
        self.server.start()
        self.step(CHANGE)
        [(lsn,)] = self.sql("select pg_current_wal_lsn()")
        self.step(CHANGE)
        until("the slot advances", lambda: self.sql(f"select 1 from pg_replication_slots where confirmed_flush_lsn >= '{lsn}' and database = current_database()"))
        self.server.kill()
        for name in "data", "store":
            shutil.rmtree(self.server.directory / name)
            (self.server.directory / "copy" / name).rename(self.server.directory / name)
        self.server.start()
        self.check()


class Slots(Scene):
    def slot(self) -> str:
        return self.db.captures.describe(self.name).slot

    def test_a_wait_reports_only_a_failure_that_follows_it(self) -> None:
        self.use_own_postgres()
        self.capture(PLAIN)
        self.pg.stop()
        with self.assertRaisesRegex(tidemark.CaptureStoppedError, "failing"):
            self.db.captures.wait(self.name)
        self.pg.start()
        self.sql(CHANGE)
        self.db.captures.wait(self.name)
        self.check()

    def test_a_connection_that_hangs_on_to_the_slot_is_ended(self) -> None:
        self.capture(PLAIN)
        with self.paused():
            hanging = psycopg.connect(self.pg.url(self.name), replication="database", autocommit=True)
            self.stack.callback(hanging.close)
            hanging.execute("set wal_sender_timeout = 0")
            hanging.pgconn.send_query(f"START_REPLICATION SLOT {self.slot()} LOGICAL 0/0 (proto_version '1', publication_names 'tidemark_{self.name}')".encode())
            until("the slot is in use", lambda: self.sql("select 1 from pg_replication_slots where active and database = current_database()"))
        self.step(CHANGE)
        self.assertEqual(self.repairs("t"), 1)

    def test_a_recreated_slot_hides_no_gap(self) -> None:
        self.capture(PLAIN)
        with self.paused():
            self.sql(f"select pg_drop_replication_slot('{self.slot()}')")
            self.sql(CHANGE)
            self.sql(f"select pg_create_logical_replication_slot('{self.slot()}', 'pgoutput')")
        self.check()

    def test_a_slot_that_was_advanced_past_the_anchor_hides_no_gap(self) -> None:
        self.capture(PLAIN)
        with self.paused():
            self.sql(CHANGE)
            self.sql(f"select pg_replication_slot_advance('{self.slot()}', pg_current_wal_lsn())")
        self.check()

    def test_an_invalidated_slot_is_replaced(self) -> None:
        self.use_own_postgres("max_slot_wal_keep_size=1MB")
        self.capture(PLAIN)
        with self.paused():
            for _ in range(3):
                self.sql(CHANGE + "; select pg_switch_wal()")
                self.sql("checkpoint")
            self.assertEqual(self.sql("select wal_status from pg_replication_slots"), [("lost",)])
        self.check()


class Histories(Scene):
    pg: Postgres

    def setUp(self) -> None:
        super().setUp()
        self.use_own_postgres()
        self.capture(PLAIN)

    def test_a_promoted_standby_that_lacks_commits_is_followed(self) -> None:
        standby = self.pg.standby(self.stack)
        standby.sql("select pg_promote()")
        self.step(CHANGE)
        self.pg.stop(signal.SIGQUIT)
        self.pg = standby
        self.sql("delete from t where id < 10")
        self.db.captures.alter(self.name, source=standby.url(self.name))
        self.check()

    def test_a_former_primary_does_not_keep_the_slot(self) -> None:
        former, standby = self.pg, self.pg.standby(self.stack)
        former.stop()
        standby.sql("select pg_promote()")
        as_owner("touch", former.data / "standby.signal")
        former.start()
        self.pg = standby
        self.db.captures.alter(self.name, source=standby.url(self.name))
        self.assertEqual(former.sql("table pg_replication_slots"), [])
        self.step(CHANGE)
        elsewhere = standby.url(self.name).replace("127.0.0.1", "localhost")
        self.assertIn("pg_drop_replication_slot", self.server.run("capture", "alter", self.name, "--from", elsewhere))

    def test_a_url_with_two_hosts_follows_a_switchover_and_drops_the_former_slot(self) -> None:
        former, standby = self.pg, self.pg.standby(self.stack)
        self.db.captures.alter(self.name, source=url_of(self.name, former, standby))
        self.wait()
        former.switch_over(standby)
        self.pg = standby
        self.step(CHANGE)
        until("the former primary has no slot", lambda: not former.sql("table pg_replication_slots"))
        self.db.captures.delete(self.name)
        self.assertEqual(self.sql("select slot_name from pg_replication_slots union all select pubname from pg_publication"), [])

    def test_a_failover_behind_one_address_names_the_slot_that_may_be_left(self) -> None:
        self.pg.stop()
        as_owner("touch", self.pg.data / "standby.signal")
        self.pg.start()
        self.sql("select pg_promote()")
        self.step(CHANGE)
        self.assertIn("pg_drop_replication_slot", " ".join(self.wait().warnings))
        self.db.captures.resume(self.name)
        self.assertNotIn("pg_drop_replication_slot", " ".join(self.wait().warnings))

    def test_the_capture_leaves_the_stream_rather_than_become_a_synchronous_standby(self) -> None:
        self.sql("alter system set synchronous_standby_names = '*'")
        self.sql("select pg_reload_conf()")
        until("the capture says why it fails", lambda: "synchronous_standby_names" in self.db.captures.describe(self.name).reason)
        until("the stream has ended", lambda: not self.sql("select 1 from pg_replication_slots where active"))
        self.sql("alter system reset synchronous_standby_names")
        self.sql("select pg_reload_conf()")
        self.step(CHANGE)
        self.assertEqual(self.repairs("t"), 1)

    def test_a_restored_disk_with_the_same_slot_is_noticed(self) -> None:
        snapshot = self.pg.directory / "snapshot"
        self.pg.stop(signal.SIGQUIT)
        as_owner("cp", "-a", self.pg.data, snapshot)
        self.pg.start()
        self.step("insert into t select i, 'lost' from generate_series(1001, 1100) i")
        with self.paused():
            self.pg.stop(signal.SIGQUIT)
            shutil.rmtree(self.pg.data)
            snapshot.rename(self.pg.data)
            self.pg.start()
            connection = self.connect()
            for i in range(2001, 3001):  # more WAL than was lost
                connection.execute("insert into t values (%s, 'after')", [i])
        self.check()


class Standbys(Scene):
    """These need a newer PostgreSQL than Debian's, so only the shards capture-oldest and capture-newest run them."""

    pg: Postgres

    def start(self, version: int) -> None:
        self.use_own_postgres("hot_standby_feedback=on")
        if self.pg.version() < version:
            self.skipTest(f"needs PostgreSQL {version}")
        self.sql(PLAIN)

    def test_a_standby_keeps_the_slot_through_a_failover(self) -> None:
        self.start(17)
        former = self.pg
        former.sql("select pg_create_physical_replication_slot('standby', true)")
        source = f"primary_conninfo=host=127.0.0.1 port={former.port} user=postgres dbname=postgres"
        standby = former.standby(self.stack, "hot_standby_feedback=on", "primary_slot_name=standby", "sync_replication_slots=on", source)
        self.db.captures.create(self.name, url_of(self.name, standby, former), "*")

        def is_synced() -> bool:
            time.sleep(0.2)
            self.step("select pg_log_standby_snapshot()")  # a point to which the slot can move
            return bool(standby.sql("select 1 from pg_replication_slots where not temporary"))

        until("the standby has the slot", is_synced)
        self.step(CHANGE)
        former.switch_over(standby)
        self.pg = standby
        self.step(CHANGE)
        self.assertEqual(self.repairs("t"), 1)
        until("the former primary has no slot", lambda: not former.sql("select 1 from pg_replication_slots where slot_type = 'logical'"))

    def test_a_standby_has_the_slot_and_is_read_also_after_its_promotion(self) -> None:
        self.start(16)
        self.sql("create table log as select id / 2 n from t; alter table log replica identity full")
        primary, standby = self.pg, self.pg.standby(self.stack, "hot_standby_feedback=on")
        with self.assertRaisesRegex(tidemark.Error, "name both"):
            self.db.captures.create(self.name, standby.url(self.name), "*")
        connection = self.connect()
        with repeating(lambda: connection.execute("update t set v = md5(v) where id % 9 = (select (random() * 9)::int); update log set n = n + 1 where n % 50 = 0")):
            self.db.captures.create(self.name, url_of(self.name, primary, standby) + "?target_session_attrs=prefer-standby", "*", copy_rate=300)
            self.assertEqual({v.differing for v in self.db.captures.verify(self.name).values()}, {0})
        self.step(CHANGE, "create table later (id int primary key); insert into later values (1)")
        self.assertEqual([len(pg.sql("table pg_replication_slots")) for pg in (primary, standby)], [0, 1])
        self.assertEqual(self.sql("select 1 from pg_stat_activity where application_name = 'tidemark' and backend_type = 'walsender'"), [])
        primary.switch_over(standby)
        self.pg = standby
        self.step(CHANGE)
        self.assertEqual(self.repairs("t"), 2)  # the copy and the verification


class Slow(Scene):
    """These wait for the capture's timers, so only the shards capture-oldest and capture-newest run them."""

    pg: Postgres

    def setUp(self) -> None:
        super().setUp()
        self.use_own_postgres()
        self.capture(PLAIN)

    def test_an_idle_database_keeps_no_wal(self) -> None:
        self.pg.sql(f"create table {self.name} as select generate_series(1, 50000)")
        [(lsn,)] = self.sql("select pg_current_wal_lsn()")

        def has_advanced() -> bool:
            time.sleep(1)
            self.sql("checkpoint")  # logs a point to which the slot can move, as PostgreSQL does every 15 s
            return bool(self.sql(f"select 1 from pg_replication_slots where restart_lsn >= '{lsn}'"))

        until("the slot lets the WAL go", has_advanced)

    def test_the_source_can_shut_down_and_crash_without_a_repair(self) -> None:
        for how in signal.SIGINT, signal.SIGQUIT:
            self.sql(CHANGE)
            self.pg.stop(how)
            self.pg.start()
            self.step(CHANGE)
        self.assertEqual(self.repairs("t"), 1)

    def test_a_slot_that_is_advanced_after_a_shutdown_hides_no_gap(self) -> None:
        self.pg.stop()
        self.db.captures.pause(self.name)
        self.pg.start()
        self.sql(CHANGE)
        self.sql("select pg_replication_slot_advance(slot_name, pg_current_wal_lsn()) from pg_replication_slots")
        self.db.captures.resume(self.name)
        self.check()

    def test_pg_upgrade_takes_the_slot_along_and_the_capture_goes_on(self) -> None:
        if self.pg.version() < 18:
            self.skipTest("pg_upgrade keeps the slots of PostgreSQL 17 and later")
        self.db.captures.delete(self.name)
        self.pg = Postgres(self.stack, installation=programs(f"{os.environ['INTEROP_CACHE']}/postgresql"))
        self.pg.sql(f"create database {self.name}")
        self.capture(f"{PLAIN}; create table secrets (id int primary key)", exclude_tables="secrets", use_existing=True)
        self.step("alter table secrets rename to hidden", CHANGE)
        self.sql("update t set v = 'last'")
        self.pg.stop()
        old_data, old_programs = self.pg.data.rename(self.pg.directory / "old"), self.pg.programs
        self.pg.programs = programs()
        as_owner(programs() / "initdb", "-D", self.pg.data, "-U", "postgres", "-E", "UTF8", "--no-locale", "--no-sync", "-A", "trust", "--no-data-checksums")
        upgrade = [programs() / "pg_upgrade", "-b", old_programs, "-d", old_data, "-D", self.pg.data, "-U", "postgres", "--no-sync"]
        upgrade += ["-o", "-c wal_level=logical", "-O", "-c wal_level=logical"]
        done = subprocess.run(list(map(str, upgrade)), check=False, user=OWNER, cwd=self.pg.directory, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.pg.start()
        self.step(CHANGE)
        self.pg.stop()
        self.pg.start()
        self.step(CHANGE)
        self.assertEqual(list(self.wait().tables), [f"{self.name}.t"])

    def test_no_setting_of_the_database_breaks_a_session(self) -> None:
        self.sql("create table log as table t; alter table log replica identity full")
        connection = self.connect()
        settings = ["default_transaction_read_only = on", "default_transaction_isolation = serializable", "default_transaction_deferrable = on", "enable_tidscan = off"]
        timeouts = ["statement", "lock", "idle_in_transaction_session", "idle_session", *["transaction"] * (self.pg.version() >= 17)]
        with self.paused():
            connection.execute(f"select pg_drop_replication_slot('{self.db.captures.describe(self.name).slot}'); {CHANGE}".encode())
            for setting in settings + [f"{name}_timeout = {50 if name == 'transaction' else 1}" for name in timeouts]:
                connection.execute(f"alter database {self.name} set {setting}".encode())
        self.wait()
        connection.execute(f"alter database {self.name} reset all".encode())
        self.check()

    def test_a_commit_that_waits_for_a_standby_is_not_undone_by_a_repair(self) -> None:
        self.sql("alter system set synchronous_standby_names = 'absent'")
        self.pg.stop()
        self.pg.start()
        self.wait()
        waiting = subprocess.Popen(self.pg.client("psql", "-qc", "update t set v = 'waiting' where id = 1", self.name), stderr=subprocess.DEVNULL)
        self.stack.callback(waiting.wait)
        self.stack.callback(waiting.kill)
        until("the change is streamed", lambda: self.db.get(f"{self.name}.t", 1) == {"id": 1, "v": "waiting"})
        with self.assertRaises(TimeoutError):
            self.db.captures.verify(self.name, repair=True, timeout=0)
        until("the repair waits", lambda: "synchronous standby" in self.state("t").reason)
        self.sql("select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'")
        self.assertEqual(self.db.captures.verify(self.name)[f"{self.name}.t"].examples, [])
        self.check()

    def test_another_database_needs_consent(self) -> None:
        self.pg = Postgres(self.stack)
        self.pg.sql(f"create database {self.name}")
        self.sql("create table t (id int primary key, v text); insert into t values (1, 'other')")
        self.db.captures.alter(self.name, source=self.pg.url(self.name))
        with self.assertRaisesRegex(tidemark.CaptureStoppedError, "--accept-new-source"):
            self.db.captures.wait(self.name)
        self.assertEqual(self.rows("t").num_rows, 300)
        self.db.captures.resume(self.name, accept_new_source=True)
        self.check()


if __name__ == "__main__":
    unittest.main()

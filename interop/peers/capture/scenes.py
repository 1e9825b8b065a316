"""Changes of rows, columns, types and partitions, after each of which the tables must equal PostgreSQL's."""

import itertools
import os
import random
import re
import shlex
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import pyarrow as pa
from peers.capture.rig import LARGE, TIMEOUT, Scene, repeating, until

PLAIN = "create table t (id int primary key, v text); insert into t select i, 'v' || i from generate_series(1, 300) i"
PARTITIONED = """create table t (id int primary key, v text) partition by range (id);
    create table t1 partition of t for values from (0) to (100); create table t2 partition of t for values from (100) to (200);
    insert into t select i, 'v' || i from generate_series(0, 199) i"""


class Rows(Scene):
    def test_large_values_survive_updates_of_their_neighbours_and_keys(self) -> None:
        self.capture(
            f"""create table t (id int primary key, n int, big text); insert into t select i, 0, {LARGE} || i from generate_series(1, 20) i;
            create table f (like t including all); alter table f replica identity full; insert into f table t;
            create table k (id text primary key, n int); insert into k values (left({LARGE}, 2500), 0)""",
            buckets=3,
        )
        self.step("update t set n = 1; update f set n = 1; update k set n = 1")
        self.step("update t set id = id + 100; update t set id = id - 100 where id % 2 = 0; update f set id = -id; update k set id = 'a' || id")
        self.step("delete from k; delete from f where id < -5")

    def test_large_values_survive_changes_of_keys_during_the_copy(self) -> None:
        self.sql(f"create table t (id int primary key, n int, big jsonb); insert into t select i * 10, 0, to_jsonb({LARGE} || i) from generate_series(1, 400) i")
        connection, r, writes = self.connect(), random.Random(1), itertools.count()

        def write() -> None:
            if next(writes) > 1500:  # a starved server would not keep up with the keys that it must read again
                return
            old, new = r.randrange(4000), r.randrange(4000)
            change = r.choice(["n = n + 1", f"id = {new}"])
            connection.execute(f"update t set {change} where id = (select min(id) from t where id > {old}) and not exists (select from t where id = {new})".encode())

        with repeating(write):
            self.create(copy_rate=400, buckets=2)
            self.wait()
            self.assertEqual(self.db.captures.verify(self.name, timeout=TIMEOUT)[f"{self.name}.t"].examples, [])
        self.check()

    def test_a_copy_resumes_within_a_page_and_takes_a_new_default_without_a_rebuild(self) -> None:
        self.sql(PLAIN)
        self.create(copy_rate=1)
        until("rows are copied", lambda: any(t.read_rows for t in self.db.captures.describe(self.name).tables.values()))
        self.sql("insert into t select i, 'streamed' from generate_series(301, 900) i")
        until("the stream has stored later pages", lambda: self.rows("t").num_rows > 600)
        self.sql("alter table t add n int not null default 7")
        until("the column is there", lambda: "n" in self.rows("t").column_names)
        self.db.captures.alter(self.name, copy_rate=0)
        self.check()
        self.assertEqual(self.db.tables(self.name), [f"{self.name}.t"])

    def test_a_random_key_costs_one_reading_and_harmless_migrations_none(self) -> None:
        self.sql("""create type status as enum ('new');
            create table t (id uuid primary key, s status, name varchar(200), n numeric(5, 2), past status[]) with (autovacuum_enabled = off);
            insert into t select gen_random_uuid(), 'new', repeat('x', 200), 1 from generate_series(1, 5000); analyze t""")
        [(pages,)] = self.sql("select relpages from pg_class where relname = 't'")
        until("the inserts are counted", lambda: self.pages_read("t"))
        before = self.pages_read("t")
        self.create()
        self.wait()
        until("the copy is counted", lambda: self.pages_read("t") >= before + pages)
        self.assertLess(self.pages_read("t") - before, 2 * pages)
        insert = "insert into t values (gen_random_uuid(), 'sent', 'y', 2, '{new,null,sent}')"
        self.step("alter type status add value 'sent'", insert)
        with self.paused():
            self.sql(f"{insert}; alter table t alter name type text, alter n type numeric(9, 2), add a int")
        self.check()
        self.assertEqual(self.repairs("t"), 1)

    def test_a_truncation_keeps_its_place_within_a_transaction(self) -> None:
        self.capture(PLAIN, buckets=2)
        self.step("insert into t values (1000, 'gone'); truncate t; insert into t values (7, 'kept')")
        self.assertEqual(self.rows("t").num_rows, 1)
        self.assertEqual(self.repairs("t"), 1)

    def test_soft_deletes_keep_the_last_values(self) -> None:
        self.capture(PLAIN, soft_deletes=True)
        self.step("delete from t where id <= 10; update t set id = 1000 where id = 20; insert into t values (1, 'back')")
        row = self.db.get(f"{self.name}.t", 2)
        assert row is not None
        self.assertEqual(row["v"], "v2")
        self.assertIsNotNone(row["_deleted_at"])
        self.step("truncate t")
        self.assertEqual(self.rows("t").num_rows, 301)

    def test_copies_page_by_enum_collated_and_composite_keys(self) -> None:
        collation = "und-x-icu" if self.sql("select 1 from pg_collation where collname = 'und-x-icu'") else "C"  # some builds lack ICU
        self.capture(f"""create extension citext; create type mood as enum ('z', 'a', 'm'); create domain feeling as mood;
            create table e (m feeling, id int, primary key (m, id)); insert into e select m, i from unnest(enum_range(null::mood)) m, generate_series(1, 200) i;
            create table c (id text collate "{collation}" primary key); insert into c select x || i from unnest('{{a,B,ä,_,"c d"}}'::text[]) x, generate_series(1, 150) i;
            create table i (id citext primary key); insert into i table c;
            create table m (a timestamptz, b numeric(9, 2), c bytea, d uuid, e float8, f date, g bool, primary key (g, a, b, c, d, e, f));
            insert into m select now() + i % 3 * interval '1 us', i / -7.0, int4send(i), gen_random_uuid(), i / 3.0, current_date, i % 2 = 0 from generate_series(1, 700) i;
            create table u (id int not null, v int); create unique index by_id on u (id); alter table u replica identity using index by_id;
            insert into u select i, i from generate_series(1, 300) i""")
        self.step("delete from e where id % 3 = 0; update i set id = upper(id); delete from m where g; update u set id = -id")
        self.assertEqual({v.differing for v in self.db.captures.verify(self.name).values()}, {0})

    def test_a_transaction_that_was_open_when_its_table_was_published_arrives(self) -> None:
        self.capture(PLAIN + "; create table late (id int primary key)", tables="t")
        with self.connect().transaction() as transaction:
            transaction.connection.execute("insert into late values (1)")
            self.db.captures.alter(self.name, tables=["t", "late"])
            until("the copy waits", lambda: any("open transaction" in t.reason for t in self.db.captures.describe(self.name).tables.values()))
        self.check()


class Columns(Scene):
    def test_old_rows_get_the_default_of_a_new_column(self) -> None:
        self.capture(PLAIN)
        self.step("alter table t add a int default 7")
        self.step("alter table t add b float8 default random()")
        with self.paused():
            self.sql("alter table t add c text default 'x'; alter table t alter c drop default")
            self.sql("vacuum full t")
        self.check()

    def test_rewritten_columns_are_repaired(self) -> None:
        self.capture(PLAIN + "; alter table t add n int default 1")
        self.step("alter table t alter v type text using upper(v)")
        self.step("alter table t alter n type bigint using n + id")
        self.step("alter table t alter n type text; update t set n = 'x' where id = 1")
        self.step("alter table t alter id type int using id + 1000")

    def test_renames_follow_the_table_and_the_column(self) -> None:
        self.capture(PLAIN + "; alter table t add w text default 'w'")
        self.step("alter table t rename v to x; update t set x = 'new' where id = 1")
        self.step("alter table t rename to renamed; delete from renamed where id = 2")
        self.assertEqual(self.db.tables(self.name), [f"{self.name}.renamed"])
        self.assertIn("v2", self.changes("renamed")["x"].to_pylist())  # so it is no new copy
        with self.paused():
            self.sql("update renamed set x = 'before'")
            self.sql("alter table renamed rename x to y; alter table renamed rename w to x; alter table renamed rename y to w")
        self.check()

    def test_a_column_that_is_dropped_and_added_again_is_empty(self) -> None:
        self.capture(PLAIN)
        self.step("alter table t drop v; alter table t add v text")
        self.step("alter table t drop v")

    def test_harmless_changes_start_no_repair(self) -> None:
        self.capture(PLAIN)
        self.step("vacuum full t", "create index on t (v)", "analyze t")
        self.step("alter table t add n int")
        self.step("update t set n = 1", "cluster t using t_pkey")
        self.assertEqual(self.repairs("t"), 1)

    def test_keys_may_change(self) -> None:
        self.capture(PLAIN)
        self.step("alter table t alter id type bigint; insert into t values (1e10, 'wide')")
        self.assertEqual(self.rows("t").schema.field("id").type, pa.int64())
        self.step("alter table t rename id to key; delete from t where key = 1")
        self.step("alter table t drop constraint t_pkey, add primary key (v, key); insert into t values (2, 'again')")

    def test_generated_and_excluded_columns_are_left_out_visibly(self) -> None:
        self.capture(PLAIN + "; alter table t add twice int generated always as (2 * id) stored, add secret text default 's'", exclude="t.secret")
        self.assertEqual(self.state("t").left_out, ["twice", "secret"])
        self.step("alter table t rename secret to hidden; update t set v = 'x'")
        self.assertEqual(self.rows("t").column_names, ["id", "v"])

    def test_a_new_label_within_another_type_is_repaired_only_if_it_was_renamed(self) -> None:
        self.capture("""create type mood as enum ('sad'); create type moods as range (subtype = mood); create domain feeling as mood;
            create type day as (gone int, note text, m feeling, spans moods[]); alter type day drop attribute gone;
            create table t (id serial primary key, r moods, rs moods_multirange, d day, ds day[])""")
        values = {"r": "moods(null, {0})", "rs": "moods_multirange(moods({0}, {0}, '[]'))", "d": "row('a,b', {0}, null)", "ds": "array[row('', null, array[moods({0}, null), 'empty'])::day]"}
        for label in "'glad'", r"""' "so\, (so]'""", "''":
            self.step(f"alter type mood add value {label}", *(f"insert into t ({column}) values ({value.format(label)})" for column, value in values.items()))
        self.assertEqual(self.repairs("t"), 1)
        with self.paused():
            self.sql("alter type mood add value 'clam'")
            self.sql(f"insert into t (ds) values ({values['ds'].format(repr('clam'))})")
            self.sql("alter type mood rename value 'clam' to 'calm'")
        self.check()

    def test_a_renamed_label_of_an_enum_is_repaired(self) -> None:
        self.capture("""create type mood as enum ('sad', 'glad'); create table t (id int primary key, m mood, ms mood[]);
            insert into t values (1, 'sad', '{sad,glad}'); create table k (m mood primary key); insert into k values ('sad'), ('glad')""")
        self.step("alter type mood rename value 'sad' to 'blue'")
        with self.paused():
            self.sql("alter type mood add value 'clam'")
            self.sql("insert into t values (2, 'clam'); insert into k values ('clam')")
            self.sql("alter type mood rename value 'clam' to 'calm'")
        self.check()
        with self.paused():
            self.sql("alter type mood add value 'wild'")
            self.sql("insert into k values ('wild')")
            self.sql("alter type mood rename value 'wild' to 'mild'; alter type mood add value 'wild'")
            self.sql("alter type mood add value 'so, so'")
            self.sql("insert into t values (3, null, array['glad', 'so, so']::mood[])")
            self.sql("alter type mood rename value 'so, so' to 'fair'")
        self.check()


class SlowRebuilds(Scene):
    TIMES = "create table t (id int primary key, at timestamp not null, v text); insert into t select i, '2026-01-01', 'v' || i from generate_series(1, 300) i"

    def begin_slowly(self, statement: str) -> None:
        """Returns while the rebuild for a statement is copying."""
        self.db.captures.alter(self.name, copy_rate=1)
        self.wait()
        self.sql(statement)
        with self.assertRaises(TimeoutError):
            self.db.captures.wait(self.name, timeout=0)
        until("the rebuild copies", lambda: "being rebuilt" in self.state("t").reason and self.state("t").read_rows)

    def await_saved(self) -> None:
        """Returns once a capture that is copying has saved its progress past the present."""
        [(lsn,)] = self.sql("select pg_current_wal_lsn()")
        until("the slot advances", lambda: self.sql(f"select 1 from pg_replication_slots where confirmed_flush_lsn >= '{lsn}' and database = current_database()"))

    def finish(self) -> None:
        self.db.captures.alter(self.name, copy_rate=0)
        self.check()


class Refills(SlowRebuilds):
    """Rebuilds that take their rows from the former table."""

    def test_defaults_time_zones_and_keys_need_no_reading_of_the_source(self) -> None:
        self.capture(f"""{self.TIMES}; create type mood as enum ('sad'); create table p (like t including all) partition by range (id);
            create table p1 partition of p for values from (0) to (100); create table p2 partition of p default; insert into p table t""", buckets=2)
        defaults = ["text default ''", "char(3) default 'a'", "numeric default 1.50", "timestamptz default now()", "mood default 'sad'", "text[] default array['a b', null]", "int"]
        with self.paused():
            for table in "t", "p":
                self.sql(f"insert into {table} values (1000, now(), 'before'); delete from {table} where id = 1")
                self.sql(f"alter table {table} {', '.join(f'add c{i} {default}' for i, default in enumerate(defaults))}")
                self.sql(f"alter table {table} alter c0 set default 'later'; update {table} set c1 = null where id = 2; insert into {table} values (1, now())")
        self.check()
        self.step("alter table t alter at type timestamptz; alter table p alter at type timestamptz; delete from t where v is null")
        self.step("alter table t drop id, add primary key (v)")
        self.assertEqual((self.repairs("t"), self.repairs("p")), (1, 1))

    def test_rows_may_change_before_they_are_copied_and_across_a_kill(self) -> None:
        self.use_own_tidemark()
        self.capture(f"{self.TIMES}; update t set v = {LARGE} where id > 280", buckets=2)
        self.begin_slowly("alter table t add n int default 7")
        self.sql("delete from t where id in (1, 200); update t set n = 8 where id % 2 = 0; update t set id = -id where id > 290")
        self.await_saved()
        self.server.kill()
        self.sql("delete from t where id in (201, 282)")
        self.server.start()
        self.finish()
        self.assertEqual(self.repairs("t"), 1)
        self.begin_slowly("alter table t add m int default 7")
        self.sql("truncate t; insert into t values (1, now())")
        self.finish()

    def test_a_deleted_row_does_not_take_the_new_key_of_a_live_one(self) -> None:
        self.capture(self.TIMES, soft_deletes=True)
        self.step("delete from t where id in (1, 2, 300); update t set v = 'v1' where id = 299; update t set v = 'v300' where id = 3")
        self.step("alter table t drop constraint t_pkey, add primary key (v)")
        self.assertEqual(([row["id"] for row in self.rows("t").to_pylist() if row["_deleted_at"]], self.repairs("t")), ([2], 1))


class Rebuilds(SlowRebuilds):
    def test_new_columns_do_not_restart_a_rebuild(self) -> None:
        self.capture(self.TIMES)
        self.begin_slowly("alter table t alter id type bigint")
        self.sql("alter table t add a int, add n int default 7; update t set a = 1 where id = 300")
        self.await_saved()  # a session that ends before it has saved the new columns leaves the next one to begin again
        self.finish()
        self.assertEqual(sum("is rebuilt for" in line and f"{self.name}.t" in line for line in self.server.log().splitlines()), 1)

    def test_readers_have_the_former_values_until_the_new_ones_are_complete(self) -> None:
        self.capture(self.TIMES)
        for statement in "alter table t alter at type timestamptz", "alter table t add n int not null default 7":
            before = self.rows("t").sort_by("id")
            self.begin_slowly(statement)
            self.assertEqual(self.rows("t").sort_by("id"), before)
            self.finish()

    def test_the_changelog_has_the_deletes_from_the_time_of_the_copy(self) -> None:
        self.capture(self.TIMES, buckets=2)
        for change, keys in ("at type timestamptz", (1, 299)), ("id type bigint", (2, 298)):
            self.begin_slowly(f"alter table t alter {change}")
            self.sql(f"delete from t where id in {keys}")
            self.finish()
            self.assertEqual({row["id"] for row in self.changes("t").to_pylist() if row["_change"] == "-D"}, set(keys))

    def test_a_new_key_keeps_the_options_and_a_purge_drops_the_old_table(self) -> None:
        self.capture(self.TIMES, lake=True, buckets=2)
        table = f"{self.name}.t"
        self.server.run("table", "alter", table, "--sort-by", "v", "--bloom-filter", "v")
        self.step("alter table t rename v to w; alter table t drop constraint t_pkey, add primary key (w), alter id drop not null; insert into t values (null, now(), 'x')")
        self.assertRegex(self.server.run("table", "describe", table), r"(?s)sort-by +w.*bloom-filter +w")
        self.assertEqual(len(self.db.tables(self.name)), 2)
        self.server.run("table", "purge", table, "--execute")
        self.assertEqual(self.db.tables(self.name), [table])

    def test_the_source_may_change_again_during_a_rebuild(self) -> None:
        self.capture(self.TIMES)
        for again in "alter table t alter at type timestamp; delete from t where id = 1", "alter table t rename v to w":
            self.begin_slowly("alter table t alter at type timestamptz")
            self.sql(again)
            self.finish()
        self.begin_slowly("alter table t alter id type bigint")
        self.sql("alter table t rename to u")
        self.finish()
        self.assertEqual(list(self.wait().tables), [f"{self.name}.u"])

    def test_a_rebuild_goes_on_after_a_kill_and_stays_cancelled_until_a_resume(self) -> None:
        self.use_own_tidemark()
        self.capture(self.TIMES)
        self.begin_slowly("alter table t alter at type timestamptz")
        self.server.run("table", "rebuild", f"{self.name}.t", "--cancel")
        self.assertIn("was cancelled", self.stopped())
        self.db.captures.resume(self.name)
        until("the rebuild copies", lambda: "being rebuilt" in self.state("t").reason and self.state("t").read_rows)
        self.server.kill()
        self.server.start()
        self.finish()

    def test_soft_deletes_keep_their_values_or_stop_the_table(self) -> None:
        self.capture(self.TIMES, soft_deletes=True)
        self.step("delete from t where id = 1")
        self.step("alter table t alter id type bigint; alter table t rename v to w; delete from t where id = 2")

        def deleted() -> list[tuple[int, str]]:
            return sorted((row["id"], row["w"]) for row in self.rows("t").to_pylist() if row["_deleted_at"] and row["at"])

        self.assertEqual(deleted(), [(1, "v1"), (2, "v2")])
        self.step("alter table t alter at type timestamptz")
        self.assertEqual((deleted(), self.state("t").reason), ([(1, "v1"), (2, "v2")], ""))
        self.step("set timezone = 'Asia/Kolkata'; alter table t alter at type timestamp")
        self.assertIn("converted in UTC: at", self.state("t").reason)
        self.sql("alter table t alter w type int using id")
        self.assertIn('the deleted row id="1" has no value that the column w now takes', self.stopped())
        self.assertRegex(self.server.run("jobs", "--problems", code=1), rf"rebuild +{self.name}\.t .*failing .*the deleted row")
        self.db.captures.alter(self.name, text="t.w")
        self.check()
        self.assertEqual(deleted(), [(1, "v1"), (2, "v2")])

    def test_a_rebuild_or_alteration_by_hand_is_refused_unless_the_table_can_follow(self) -> None:
        self.capture(self.TIMES)
        layouts = ["--primary-key at,id --partition-by month(at)", "--primary-key v", "--primary-key v --keep last"]
        for flags in *layouts, "--type id=int64", "--rename v=w", "--drop v", "--add 'n int32'", "--where id>5":
            for mode in "--dry-run", "--no-wait":
                self.assertIn("could not go on", self.server.run("table", "rebuild", f"{self.name}.t", mode, *shlex.split(flags), code=1))
        for flags in "--drop v", "--rename v=w", "--widen 'at string'":
            self.assertIn("could not go on", self.server.run("table", "alter", f"{self.name}.t", *shlex.split(flags), code=1))
        self.server.run("table", "rebuild", f"{self.name}.t", "--buckets", 3)
        self.step("delete from t where id < 9; update t set v = 'x' where id > 290")

    def test_an_existing_table_without_the_key_is_rebuilt(self) -> None:
        self.db.write(f"{self.name}.t", [{"id": 1, "v": "old"}, {"id": 1, "v": "again"}, {"id": 1000, "v": "extra"}])
        self.capture(PLAIN, use_existing=True)

    def test_a_column_without_a_default_needs_no_rebuild_in_a_partitioned_table(self) -> None:
        self.capture(PARTITIONED)
        self.step("alter table t add a int")
        self.assertEqual(self.repairs("t"), 1)
        self.step("alter table t add b int default 7")


class Tables(Scene):
    def test_later_tables_are_picked_up_and_dropped_ones_keep_their_rows(self) -> None:
        self.use_own_tidemark("--sql-python", sys.executable)
        self.capture(PLAIN, tables="*.*")
        self.step('create schema "Other"; create table "Other"."a ""b" ("Id" int primary key, "x y" text); insert into "Other"."a ""b" values (1, \'é\')')
        self.assertEqual(self.rows("Other_a__b").num_rows, 1)
        self.step("drop table t; create table t (id int primary key, v text); insert into t values (5, 'new')")
        self.step("drop table t")
        self.assertEqual((self.state("t").state, self.rows("t").num_rows), ("removed", 1))
        query = f"select count(*) from {self.name}.t"
        self.assertIn("was dropped", self.server.run("sql", query, code=1))
        with self.assertRaisesRegex(Exception, "does not exist"):
            self.db.sql(query)
        self.step("create table t (id int primary key, v text)")
        self.assertEqual(self.db.sql(query).fetchall(), [(0,)])

    def test_a_table_that_was_unpublished_for_a_while_is_repaired(self) -> None:
        self.capture(PLAIN)
        with self.paused():
            self.sql(f"alter publication tidemark_{self.name} drop table t")
            self.sql("delete from t where id < 9; update t set v = 'unseen' where id > 290")
            self.sql(f"alter publication tidemark_{self.name} add table t")
        self.check()
        self.step(f"drop publication tidemark_{self.name}", "delete from t where id < 20")

    def test_tables_without_a_usable_key_are_never_published(self) -> None:
        self.capture(PLAIN)
        self.sql("""create table keyless (v int); create table deferred (id int primary key deferrable, v int);
            create table computed (v int, id int generated always as (v + 1) stored primary key);
            create table nothing (id int primary key, v int); alter table nothing replica identity nothing;
            create unlogged table fleeting (id int primary key, v int); create table heir () inherits (t)""")
        reasons = self.stopped()
        for reason in "keyless has no primary key", "deferrable", "generated column", "REPLICA IDENTITY DEFAULT", "unlogged", "heir has no":
            self.assertIn(reason, reasons)
        self.sql("update keyless set v = 1; update deferred set v = 1; update computed set v = 1; update nothing set v = 1; delete from heir")
        self.step("drop table deferred, computed, nothing, fleeting, heir; alter table keyless add primary key (v); insert into keyless values (1)")
        self.sql("alter table t drop constraint t_pkey")
        self.assertIn("t has no primary key", self.stopped())
        self.step("update t set v = 'still works'", "alter table t add primary key (id)")

    def test_the_printed_sql_is_all_that_a_user_without_the_tables_needs(self) -> None:
        self.sql(f"""{PLAIN}; create table log (n int); create table log1 () inherits (log); insert into log1 values (1);
            create role {self.name} login replication; grant select on t, log, log1 to {self.name}""")
        create = "capture", "create", self.name, "--from", self.pg.url(self.name, self.name), "--tables", "*"
        self.sql("".join(re.findall(r"^    (.*;)$", self.server.run(*create, code=1), re.MULTILINE)))
        self.assertNotIn("skipped", self.server.run(*create))
        self.step("delete from log")

    def test_a_full_replica_identity_with_a_generated_column_keeps_updates_working(self) -> None:
        self.capture(PLAIN)
        self.sql("create table g (id int primary key, twice int generated always as (2 * id) stored); alter table g replica identity full; insert into g values (1)")
        if self.connect().info.server_version >= 180000:
            self.assertIn("REPLICA IDENTITY FULL", self.stopped())
            self.sql("update g set id = 2; alter table g replica identity default")
        self.check()
        self.step("update g set id = 3")

    def change_partitions(self) -> None:
        self.step("delete from t where id = 150; update t set id = 150 where id = 1")
        self.step("create table t3 (v text, id int primary key); insert into t3 values ('attached', 250); alter table t attach partition t3 for values from (200) to (300)")
        self.step("insert into t values (251, 'other order')", "truncate t1")
        self.step("alter table t detach partition t2", "insert into t2 values (1, 'elsewhere')")
        self.step("insert into t values (1, 'a')", "drop table t3")
        self.step("truncate t")

    def test_partitions_may_be_attached_detached_truncated_and_dropped(self) -> None:
        self.capture(PARTITIONED)
        self.change_partitions()

    def test_partitions_may_be_published_through_their_root(self) -> None:
        self.capture(PARTITIONED + "; create publication theirs for table t with (publish_via_partition_root)", publication="theirs", tables="t")
        self.change_partitions()

    def test_partitions_that_are_added_under_load_lose_no_row(self) -> None:
        self.capture(PARTITIONED)
        connection, numbers = self.connect(), itertools.count(200)

        def write() -> None:
            n = next(numbers)
            if n % 20 == 0:
                connection.execute(f"create table p{n} partition of t for values from ({n}) to ({n + 20})".encode())
            connection.execute("insert into t values (%s, 'x')", [n])

        with repeating(write):
            until("many partitions have arrived", lambda: self.rows("t").num_rows > 400)
        self.check()


class Members(Scene):
    """Tables whose key is unique only within each relation that has their rows."""

    INHERITED = """create table t (id int primary key, v text); insert into t values (1, 'parent'); create schema chunks;
        create table chunks.t1 (extra int, primary key (id)) inherits (t); insert into chunks.t1 select i, 'child' from generate_series(1, 600) i"""

    def test_a_table_has_the_rows_of_those_that_inherit_from_it(self) -> None:
        self.capture(self.INHERITED, buckets=2)
        self.assertEqual(self.rows("t").num_rows, 601)
        self.step("update t set v = 'x' where id < 3; delete from only t; update chunks.t1 set id = -id where id > 590; insert into t values (5, 'twin')")
        self.assertEqual(self.repairs("t"), 1)
        self.step("create table t2 (primary key (id)) inherits (chunks.t1); insert into t2 values (1, 'grandchild', 7)")
        self.step("update t2 set v = 'both'; insert into t2 values (2, 'both')")
        self.assertEqual((self.rows("t").num_rows, self.rows("t2").num_rows), (603, 2))
        self.step("truncate only t")
        self.step("alter table t add n int default 4")
        self.step("alter table t2 no inherit chunks.t1")
        self.assertEqual({v.differing for v in self.db.captures.verify(self.name).values()}, {0})
        self.step("truncate t; insert into chunks.t1 values (1)")
        self.step("drop table chunks.t1; insert into t values (1)")
        self.assertNotIn("tableoid", self.rows("t").column_names)

    def test_a_new_column_has_the_values_of_an_inheriting_table(self) -> None:
        self.capture(self.INHERITED)
        self.step("alter table t add a int; update chunks.t1 set a = 1, extra = id where id < 9")
        self.step("alter table t add extra int")

    def test_an_inheriting_table_without_a_key_is_never_published(self) -> None:
        self.capture(self.INHERITED)
        self.sql("create table chunks.t2 () inherits (t); insert into chunks.t2 values (1, 'keyless')")
        reason = self.stopped()
        self.sql("update t set v = 'works'")
        self.step(reason.partition("must run: ")[2])
        self.step("insert into chunks.t2 table chunks.t2; update t set v = 'again' where id < 9; delete from only t")
        self.db.captures.alter(self.name, exclude_tables="chunks.t2")
        self.assertIn("has the rows of the excluded table chunks.t2", self.stopped())

    def test_partitions_may_have_keys_of_their_own(self) -> None:
        self.capture("""create table t (id int not null, month int not null) partition by list (month);
            create table t1 partition of t (primary key (id)) for values in (1); create table t2 partition of t (primary key (id)) for values in (2);
            insert into t select i, m from generate_series(1, 300) i, generate_series(1, 2) m""")
        self.step("delete from t1 where id < 9; update t set month = 1 where id = 1")
        self.sql("create table t3 partition of t for values in (3); insert into t values (1, 3); update t set id = 2 where month = 3")
        self.step(self.stopped().partition("must run: ")[2])
        self.step("insert into t3 table t3; update t set month = 3 where id = 100")
        self.sql("create table t4 partition of t for values in (4); insert into t values (1, 4); update t set id = 2 where month = 4")
        self.step(self.stopped().partition("must run: ")[2])
        self.step("truncate t3", "alter table t detach partition t2")


class Multisets(Scene):
    """Tables without any key."""

    LOG = f"""create table t (n int, note text, doc json, big text); alter table t replica identity full;
        insert into t select i % 40, (array['a;', ';', '', null, 'é'])[i % 5 + 1], '{{}}' from generate_series(1, 400) i;
        insert into t values (null, null, null, null), (null, null, null, null), (-1, 'large', null, {LARGE})"""
    DELETE_ONE = "delete from t where ctid = (select min(ctid) from t where n = 1)"

    def test_deleting_one_of_equal_rows_leaves_the_others(self) -> None:
        self.capture(self.LOG, buckets=3)
        self.step(self.DELETE_ONE, "insert into t select * from t where n < 3; update t set n = n + 1 where n < 9; delete from t where n is null")
        self.step("alter table t add a int", "update t set a = 1 where n = 5")
        self.step("alter table t rename note to remark", self.DELETE_ONE)  # an older change that was still on its way would cost a repair
        self.step("truncate t; insert into t values (1), (1)", self.DELETE_ONE)
        self.assertEqual((self.rows("t").num_rows, self.repairs("t")), (1, 1))

    def test_columns_and_keys_may_come_and_go(self) -> None:
        self.capture(self.LOG + "; alter table t add secret text default 'SECRET'", exclude="t.secret", buckets=2, lake=True)
        logged = self.changes("t").num_rows
        self.step("update t set secret = 'other'")
        self.assertEqual(self.changes("t").num_rows, logged)
        for change in "drop note", "add d int default 7", "alter n type bigint using n / 2", "add id serial primary key", "drop id":
            self.step(f"alter table t {change}")
            self.step(self.DELETE_ONE)
        self.assertIn("must share a bucket", self.server.run("table", "rebuild", f"{self.name}.t", "--bucket-key", "_row_number", code=1))

    def test_a_copy_and_a_verification_count_equal_rows_while_they_change(self) -> None:
        self.sql(self.LOG)
        connection, r = self.connect(), random.Random(1)

        def write() -> None:
            one = f"ctid = (select max(ctid) from t where n = {r.randrange(40)})"
            connection.execute(r.choice([f"delete from t where {one}", f"insert into t select * from t where {one}", f"update t set n = {r.randrange(40)} where {one}"]).encode())

        with repeating(write):
            self.create(copy_rate=300, buckets=2)
            until("rows are copied", lambda: any(t.read_rows for t in self.db.captures.describe(self.name).tables.values()))
            self.db.captures.alter(self.name, copy_rate=400)  # which takes another snapshot
            self.assertEqual(self.db.captures.verify(self.name, timeout=TIMEOUT)[f"{self.name}.t"].examples, [])
        self.check()

    def test_the_source_sorts_nothing(self) -> None:
        self.sql("create table t as select i % 3000 n from generate_series(1, 9000) i; alter table t replica identity full")
        self.pg.sql(f"alter database {self.name} set work_mem = '64kB'; alter database {self.name} set temp_file_limit = '64kB'")
        self.create()
        self.check()

    def test_a_user_who_may_not_select_ctid_reads_all_rows(self) -> None:
        self.sql(f"""{self.LOG}; create role {self.name} login replication; grant select (n, note) on t to {self.name};
            create publication tidemark_{self.name} for table t""")
        self.db.captures.create(self.name, self.pg.url(self.name, self.name), "t", wait=False)
        self.check()

    def test_verify_finds_missing_extra_and_spoilt_rows(self) -> None:
        self.capture(self.LOG)
        table = f"{self.name}.t"
        row = next(row for row in self.rows("t").to_pylist() if row["_row_number"] == 3)
        self.db.write(table, [row | {"n": 99}, row | {"_row_number": 10**15}, row | {"_row_hash": "other"}])
        self.db.delete(table, [{"_row_hash": row["_row_hash"], "_row_number": 1}])
        self.assertEqual(self.db.captures.verify(self.name, repair=True)[table].differing, 4)
        self.step(self.DELETE_ONE)

    def test_a_table_that_takes_the_name_may_number_its_columns_otherwise(self) -> None:
        self.capture("create table t (gone int, n int); alter table t drop gone, replica identity full; insert into t values (1), (1)")
        self.step("alter table t rename to former; create table t as table former; alter table t replica identity full; drop table former")
        with self.paused():
            self.sql(self.DELETE_ONE)
        self.check()

    def test_a_deferrable_key_and_soft_deletes(self) -> None:
        self.capture("create table t (id int primary key deferrable); alter table t replica identity full; insert into t values (1), (2)", soft_deletes=True)
        self.step("update t set id = id + 1")
        self.assertEqual([row["id"] for row in self.rows("t").to_pylist() if row["_deleted_at"] and not row["_row_number"]], [1])


class Exclusions(Scene):
    def assert_no_secret(self) -> None:
        self.check()
        for name in self.db.tables(self.name):
            self.assertNotIn("SECRET", str(self.db.table(name, changes=True).to_arrow().to_pylist()), name)

    def test_exclusions_that_are_added_at_the_same_time_all_apply(self) -> None:
        secrets = [f"s{i}" for i in range(6)]
        self.capture(PLAIN + "".join(f"; alter table t add {name} text" for name in secrets))
        with ThreadPoolExecutor(len(secrets)) as pool:
            list(pool.map(lambda name: self.server.run("capture", "alter", self.name, "--add", "--exclude", f"t.{name}"), secrets))
        self.wait()
        self.assertEqual(self.rows("t").column_names, ["id", "v"])

    def test_a_column_stays_out_of_whatever_table_gets_its_rows(self) -> None:
        self.capture(
            """create table pay (id int primary key, card text) partition by list (id); create table p1 partition of pay for values in (1);
            create table users (id int primary key, ssn text); insert into pay values (1, 'SECRET'); insert into users values (1, 'SECRET')""",
            exclude=["pay.card", " users.ssn ", ""],
        )
        self.step("alter table pay detach partition p1")
        self.step("alter table users rename ssn to tax")
        self.step("alter table users rename to former; create table users (like former including all); insert into users table former")
        with self.paused():
            self.sql("create table p2 partition of pay for values in (2); insert into pay values (2, 'SECRET'); alter table pay detach partition p2")
            self.sql("create table users_copy as select id, tax, 1 n from users; alter table users_copy add primary key (id)")
        self.assert_no_secret()
        self.assertIn("card may have the values of public.pay.card", self.state("p2").reason)
        self.db.captures.alter(self.name, columns=["p2.*", "p2.card"])
        self.check()
        self.assertEqual(self.rows("p2").column_names, ["id", "card"])

    def test_a_table_stays_out_under_another_name_and_so_do_its_partitions(self) -> None:
        self.capture(
            f"""{PLAIN}; create table secrets (id int primary key, v text) partition by list (id); create table s1 partition of secrets default;
            insert into secrets values (1, 'SECRET')""",
            exclude_tables=" secrets",
        )
        with self.paused():
            self.sql("alter table secrets detach partition s1; alter table secrets rename to archive")
        self.assert_no_secret()
        self.assertEqual(list(self.wait().tables), [f"{self.name}.t"])
        self.assertIn("public.s1 is left out", " ".join(self.wait().warnings))
        self.db.captures.alter(self.name, tables=["*", "s1"])
        self.assertEqual(list(self.wait().tables), [f"{self.name}.s1", f"{self.name}.t"])

    def test_exclusions_hold_for_what_changes_before_the_copy_begins(self) -> None:
        self.sql("""create table users (id int primary key, ssn text); create table secrets (id int primary key, v text);
            insert into users values (1, 'SECRET'); insert into secrets values (1, 'SECRET'); create table users_help (like users including all)""")
        connection = self.connect()
        with connection.transaction():  # the capture gets no slot until this ends
            connection.execute("create table users_copy as table users; alter table users_copy add primary key (id)")
            connection.execute("alter table secrets rename to archive")
            self.create(exclude="users.ssn", exclude_tables="secrets")
            connection.execute("alter table users rename ssn to tax")
        self.assert_no_secret()
        self.assertEqual(self.rows("users_help").column_names, ["id", "ssn"])

    def test_a_column_stays_out_of_a_copy_that_appears_with_its_table(self) -> None:
        self.capture(PLAIN, exclude="cards.num*")
        self.step("""create table cards (id int primary key, number text); insert into cards values (1, 'SECRET');
            create table backup (like cards including all); insert into backup table cards""")
        self.assert_no_secret()

    def test_a_new_column_stays_out_if_the_columns_are_named(self) -> None:
        self.capture(PLAIN + "; create table other (like t including all)", columns=["t.id", "t.v"])
        self.step("alter table t add a text default 'SECRET'; alter table other add a text")
        self.step("alter table t rename to u; alter table u add b text default 'SECRET'")
        self.assert_no_secret()
        self.assertEqual((self.rows("u").column_names, self.rows("other").column_names), (["id", "v"], ["id", "v", "a"]))

    def test_the_source_can_withhold_columns_by_grants_or_a_column_list(self) -> None:
        self.sql(f"""{PARTITIONED}; alter table t add secret text default 'SECRET'; create table listed (like t including all); insert into listed table t;
            create table log as select id / 2 n, secret from t; alter table log replica identity full;
            create role {self.name} login replication connection limit 3; grant select (id, v) on t to {self.name}; grant select (n) on log to {self.name};
            grant select on listed to {self.name}; create publication theirs for table t, log, listed (id, v)""")
        self.db.captures.create(self.name, self.pg.url(self.name, self.name), "*", publication="theirs", wait=False)
        self.check()
        self.step(*(f"alter table {t} add later text default 'SECRET'; update {t} set v = 'x' where id < 9" for t in ("t", "listed")), "delete from log where n = 1")
        self.step("create table t3 (like t including all); insert into t3 values (250); alter table t attach partition t3 for values from (200) to (300)")
        self.assert_no_secret()
        self.assertIn("leave out: secret, later", self.state("listed").reason)
        self.step(f"revoke select (v) on t from {self.name}; grant select (later) on t to {self.name}; alter publication theirs set table t, log, listed (id, later)")
        self.assertEqual([self.rows(t).column_names for t in ("t", "listed")], [["id", "later"]] * 2)

    def test_a_pattern_that_matches_nothing_is_warned_of(self) -> None:
        self.capture(PLAIN)
        said = self.server.run("capture", "alter", self.name, "--exclude", "*.snn", "--exclude-tables", "secret")
        self.assertRegex(said, r"(?s)has the column \*\.snn.*no table matches secret")


class Rewrites(Scene):
    """The tables have only integers, and so no TOAST table that would tell one rewrite from another."""

    TABLES = """create table t (id int primary key, n int); insert into t select i, i from generate_series(0, 199) i;
        create table p (like t including all) partition by range (id); create table p1 partition of p for values from (0) to (100);
        create table p2 partition of p for values from (100) to (200); insert into p table t"""

    def follow_rewrites(self, published: str, *may_be_unlogged: str) -> None:
        wide = "create table wide (like t including all, v text); insert into wide table t"
        self.capture(f"{self.TABLES}; {wide}; create publication theirs for {published}", publication="theirs")
        self.step("update t set n = 0 where id < 9", "vacuum full t, p, wide", "cluster t using t_pkey", "reindex table concurrently t")
        with self.paused():
            self.sql("vacuum (full, freeze) t, p")
            self.sql("truncate wide")
        self.check()
        self.assertEqual([self.repairs(table) for table in ("t", "p", "wide")], [1, 1, 1])
        with self.paused():
            for table in may_be_unlogged:
                self.sql(f"alter table {table} set unlogged")
                self.sql(f"delete from {table} where id < 9; update {table} set n = -1 where id = 50; insert into {table} values (1, 7)")
                self.sql(f"alter table {table} set logged")
                self.sql(f"vacuum (full, freeze) {table}")
        self.check()

    def test_a_publication_of_all_tables_repairs_only_real_rewrites(self) -> None:
        self.follow_rewrites("all tables", "t", "p1", "wide")

    def test_a_publication_of_named_tables_repairs_only_real_rewrites(self) -> None:
        self.follow_rewrites("table t, p, wide", "p1")

    def test_a_publication_of_a_schema_through_roots_repairs_only_real_rewrites(self) -> None:
        self.follow_rewrites("tables in schema public with (publish_via_partition_root)", "t", "p1", "wide")
        self.step("create schema tenant; alter publication theirs add tables in schema tenant")
        self.assertEqual(self.repairs("t"), 2)
        self.step("create schema away; alter table t set schema away; delete from away.t where id > 150; alter table away.t set schema public")

    def test_a_copy_and_a_verification_end_although_the_tables_are_vacuumed_all_the_time(self) -> None:
        self.sql(f"{self.TABLES}; create table empty partition of p default; create publication theirs for all tables with (publish_via_partition_root)")
        connection = self.connect()

        def vacuum() -> None:
            began = time.monotonic()
            connection.execute("vacuum full t, p")
            time.sleep(max(0.2, 4 * (time.monotonic() - began)))  # a chunk must fit in between, also on a slow machine

        with repeating(vacuum):
            self.create(publication="theirs", copy_rate=400)
            self.assertEqual({v.differing for v in self.db.captures.verify(self.name, timeout=TIMEOUT).values()}, {0})
        self.step("insert into p values (500, 0); truncate empty")

    def test_a_rewritten_table_that_is_locked_says_so_and_holds_up_no_other(self) -> None:
        self.capture(f"{self.TABLES}; create publication theirs for all tables", publication="theirs")
        connection = self.connect()
        with self.paused():
            self.sql("alter table t set unlogged; delete from t where id < 9; alter table t set logged")
            connection.execute("begin; lock t")
        until("the table waits", lambda: "waiting for a lock" in self.state("t").reason)
        self.sql("delete from p where id = 1")
        until("the other goes on", lambda: self.rows("p").num_rows == 199)
        connection.execute("commit")
        self.check()


class DroppedKeys(Scene):
    def published(self) -> set[str]:
        return {name for (name,) in self.sql("select prrelid::regclass::text from pg_publication_rel")}

    def test_with_the_guard_no_update_fails_even_within_the_migration(self) -> None:
        self.sql(f"""create role {self.name}; grant create on schema public to {self.name}; set role {self.name}; {PARTITIONED};
            create table "A b" (like t including all); insert into "A b" table t; create table kept (like t including all);
            create table u (like t); create unique index by_id on u (id); alter table u replica identity using index by_id""")

        def warnings() -> str:
            return " ".join(self.db.captures.check(self.name, self.pg.url(self.name), "*").warnings)

        self.assertIn("guard-sql", warnings())
        self.sql(2 * self.server.run("capture", "guard-sql"))
        self.assertNotIn("guard-sql", warnings())
        self.create()
        self.check()
        self.sql(f"""set role {self.name}; alter table t drop constraint t_pkey; update t set v = 'x';
            alter table "A b" replica identity nothing; delete from "A b" where id < 9; drop index by_id; delete from u""")
        self.assertEqual(self.published(), {"kept"})
        self.step('alter table t add primary key (id); alter table "A b" replica identity default; drop table u')
        self.step("alter table t drop constraint t_pkey; update t set v = 'y'; alter table t add primary key (id)")
        self.sql("alter table kept drop constraint kept_pkey, add twice int generated always as (2 * id) stored primary key; delete from kept")
        self.assertIn("generated column", self.stopped())

    def test_a_paused_capture_unpublishes_the_table(self) -> None:
        self.capture(PLAIN)
        with self.paused():
            self.sql("alter table t drop constraint t_pkey")
            until("the table is unpublished", lambda: not self.published())
            self.sql("update t set v = 'x'; alter table t add primary key (id)")
        self.check()

    def test_the_message_has_the_sql_for_a_publication_of_someone_else(self) -> None:
        self.capture(PLAIN + "; create publication theirs for all tables", publication="theirs")
        self.sql("alter table t drop constraint t_pkey")
        self.sql(self.stopped().rpartition("must run: ")[2])
        self.step("update t set v = 'x'", "alter table t add primary key (id)")
        self.step("alter table t drop constraint t_pkey; insert into t values (1, 'twin'); delete from t where v = 'twin'; alter table t add primary key (id)")


class Types(Scene):
    def test_every_type_arrives_exactly_whatever_the_databases_settings(self) -> None:
        values = {
            "bool": ["true", "false"], "int2": ["-32768", "32767"], "int4": ["-2147483648", "2147483647"],
            "int8": ["-9223372036854775808", "9223372036854775807"], "oid": ["0", "4294967295"],
            "float4": ["NaN", "-0", "1e-45", "3.4028235e38", "-Infinity"], "float8": ["0.30000000000000004", "5e-324", "-0", "NaN", "Infinity"],
            "numeric(38,10)": ["-" + "9" * 28 + "." + "9" * 10, "0.0000000001"], "numeric(5,5)": ["-0.00001", "0"], "numeric(50,2)": ["1e47", "NaN"],
            "numeric": ["1e200", "NaN", "1.500", "Infinity"], "money": ["-1234.50"], "text": ["", "NULL", 'é😀"\\,{}\n'], "varchar(5)": ["a "],
            "name": ["n"], "bytea": ["", "\\x00ff5c22"], "date": ["0001-01-01", "9999-12-31"], "time": ["00:00", "23:59:59.999999"], "timetz": ["24:00+15:59"],
            "timestamp": ["0001-01-01 00:00", "1969-12-31 23:59:59.000001"], "timestamptz": ["1890-01-01 00:00+05:53:28", "9999-12-31 23:59:59.999999+00"],
            "interval": ["1 mon -2 days 00:00:00.000001"], "uuid": ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"], "json": ['{"a":  1, "a": 2}', "null"],
            "jsonb": ['{"n": 1e400}'], "jsonpath": ["$.a[*]"], "xml": ["<a>b</a>"], "macaddr": ["08:00:2b:01:02:03"], "cidr": ["10.0.0.0/8"],
            "bit(3)": ["101"], "varbit": [""], "point": ["(0.1,2)"], "box": ["(1,1),(0,0)"], "circle": ["<(0,0),1>"], "path": ["[(0,0),(1,1)]"],
            "tsvector": ["a:1 b"], "tsquery": ["a & b"], "pg_lsn": ["1/A"], "int4range": ["[1,5]", "empty"], "tstzrange": ["[2020-01-01,)"],
            '"char"': ["a"], "line": ["{1,-1,0.1}"], "lseg": ["[(0,0),(1,1)]"], "polygon": ["((0,0),(1,1),(1,0))"], "macaddr8": ["08:00:2b:01:02:03:04:05"],
            "xid": ["4294967295"], "xid8": ["18446744073709551615"], "tid": ["(1,2)"], "pg_snapshot": ["10:20:14"], "regclass": ["pg_class"],
            "int2vector": ["1 2"], "numeric(3,-2)": ["-99900"], "numeric(2,5)": ["0.00099"], "numrange": ["(,1.50]"], "daterange": ["[2020-01-01,infinity]"],
            "int4multirange": ["{[1,2),[5,7)}"], "public.mood": ["sad"], "public.price": ["1.5"], "public.pair": ['(1,"a b")', "(,)"],
        }
        kinds = list(values)
        in_arrays = [kind for kind in kinds if kind not in ("float4", "int2vector", "public.price")]
        columns = [f"s{i} {kind}" for i, kind in enumerate(kinds)] + [f"a{i} {kind}[]" for i, kind in enumerate(in_arrays)]
        self.sql(f"""create type mood as enum ('sad'); create domain price as numeric(7, 2); create type pair as (a int, b text);
            create table t (id int primary key, padded char(4) default 'a', address inet default '::1', none int[] default '{{}}', {", ".join(columns)})""")
        for setting in "extra_float_digits = 0", "datestyle = 'SQL, DMY'", "timezone = 'Asia/Kolkata'", "bytea_output = escape", "intervalstyle = iso_8601":
            self.sql(f"alter database {self.name} set {setting}")
        connection = self.connect()

        def insert(first_id: int) -> None:
            for n in range(6):
                texts = {kind: [*values[kind], *[None] * 6][n] for kind in kinds}
                cells = [f"%s::{kind}" for kind in kinds] + [f"array[%s::{kind}, null]" for kind in in_arrays]
                query = f"insert into t values ({first_id + n}, default, default, default, {', '.join(cells)})"
                connection.execute(query.encode(), [texts[kind] for kind in kinds + in_arrays])

        insert(0)
        self.create()
        self.check()
        insert(10)
        self.check()
        schema = self.rows("t").schema
        self.assertEqual(schema.field(f"s{kinds.index('public.price')}").type, pa.decimal128(7, 2))
        self.assertEqual(schema.field("none").type.value_type, pa.int32())
        self.assertEqual(self.db.captures.verify(self.name)[f"{self.name}.t"].examples, [])

    def test_infinite_and_ancient_dates_keep_their_order(self) -> None:
        self.sql("""create table t (d date primary key, at timestamptz);
            insert into t select v::date, v::timestamptz from unnest('{-infinity,0044-03-15 BC,infinity}'::text[]) v""")
        self.create()
        self.wait()
        [(days,)] = self.sql("select '0044-03-15 BC'::date - '1970-01-01'")
        rows = self.rows("t").sort_by("d")
        self.assertEqual(rows["d"].cast(pa.int32()).to_pylist(), [1 - 2**31, days, 2**31 - 1])
        self.assertEqual(rows["at"].cast(pa.int64()).to_pylist(), [1 - 2**63, days * 86_400_000_000, 2**63 - 1])
        self.assertEqual(self.db.captures.verify(self.name)[f"{self.name}.t"].examples, [])

    def test_a_numeric_is_a_decimal_that_grows_with_its_values(self) -> None:
        self.capture("""create table t (id int primary key, rails numeric, prisma numeric(65, 30));
            insert into t values (1, 9.5, 9.5), (2, 1000, 1000), (3, 20, 0.000000000001)""", lake=True)

        def types() -> list[pa.DataType]:
            return list(self.rows("t").schema.types[1:])

        self.assertEqual(types(), [pa.decimal128(38, 9), pa.decimal128(38, 18)])
        self.step("insert into t values (4, 1e33, 1 / 3.0)")
        self.assertEqual(types(), [pa.decimal128(38, 1), pa.decimal128(38, 27)])
        self.step("insert into t values (5, 'NaN', 0)")
        self.assertIn("compared as text: rails", self.state("t").reason)
        self.step("delete from t where id > 3")
        self.server.run("capture", "alter", self.name, "--type", "t.rails=decimal(12, 2)")
        self.check()
        self.assertEqual(types()[0], pa.decimal128(12, 2))

    def test_a_decimal_also_holds_the_values_of_deleted_rows(self) -> None:
        self.capture("create table t (id int primary key, v numeric); insert into t values (1, 1.25), (2, 100)", soft_deletes=True)
        self.step("delete from t where id = 1; update t set v = 1e30")
        self.assertEqual(str(self.rows("t").sort_by("id")["v"][0]), "1.25")

    def test_a_value_that_does_not_fit_stops_its_table_until_the_named_command_is_run(self) -> None:
        misfits = {"n": "'NaN'", "at": "'294276-01-01'", "clock": "'24:00'", "grid": "'{{1,2},{3,4}}'", "shifted": "'[0:1]={7,8}'"}
        self.capture(PLAIN + "; create table odd (id int primary key, n numeric(5, 2), at timestamp, clock time, grid int[], shifted int[])")
        for i, (column, value) in enumerate(misfits.items()):
            self.sql(f"insert into odd (id, {column}) values ({i}, {value}); update t set v = '{column}' where id = 1")
            reason = self.stopped()
            self.assertIn(f'column {column} of the row id="{i}"', reason)
            self.assertEqual(self.db.get(f"{self.name}.t", 1), {"id": 1, "v": column})
            self.server.run(*shlex.split(reason.partition("with: tidemark ")[2]))
            self.check()


def load_tests(_loader: unittest.TestLoader, classes: unittest.TestSuite, _pattern: str | None) -> unittest.TestSuite:
    """$CAPTURE_PART, such as 0/3, selects every third class. The scenes mostly wait, so several parts can run at once."""
    part, parts = map(int, os.environ.get("CAPTURE_PART", "0/1").split("/"))
    return unittest.TestSuite(list(classes)[part::parts])


if __name__ == "__main__":
    unittest.main()

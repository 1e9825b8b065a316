"""Warnings that go with a result, in this process and through the server's SQL workers."""

import warnings
from collections.abc import Callable
from dataclasses import replace

import pyarrow as pa
from support import ServerTest, restart, shell

import tidemark
from tidemark._client.scan import Scan, at_offsets


class WarningsTest(ServerTest):
    def caught(self, read: Callable[[], object]) -> list[str]:
        with warnings.catch_warnings(record=True) as seen:
            warnings.simplefilter("always")
            read()
        return [str(each.message) for each in seen if each.category is tidemark.ResultWarning]

    def of_sql(self, query: str) -> list[str]:
        """Returns the warnings of db.sql, which must be those of the command too."""
        query = query.replace("@", self.name)
        here = self.caught(lambda: self.db.sql(query).fetchall())
        printed = shell(f'tidemark sql "{query}" 2>&1 >/dev/null').splitlines()
        self.assertEqual([f"warning: {message}" for message in here], printed)
        return here

    def test_a_statement_warns_if_a_scan_or_count_gets_rows_from_after_its_moment(self) -> None:
        rows = pa.table({"k": [1, 2], "v": [1, 1]})
        self.db.write(self.name, rows, primary_key="k", version_column="v", versioned_deletes=True, buckets=2)
        source = self.db.table(self.name)._source
        moment = source.connection.action("capture_offsets", names=[source.name])["moment"]["tables"][source.name]
        scan = Scan(at_offsets(replace(source, quiet=True), moment))
        self.assertEqual(self.caught(scan.to_table) + self.caught(scan.count_rows), [])
        self.db.sql(f"delete from {self.name} where k = 1")
        for read in scan.to_table, scan.count_rows:
            [message] = self.caught(read)
            self.assertIn("not read at one moment", message)

    def test_a_delete_warns_while_a_replay_could_undo_it(self) -> None:
        name = self.name
        shell(f"""tidemark topic create {name}; printf '{{"id": 1, "n": 1}}\\n{{"id": 2, "n": 1000}}' | tidemark produce {name}
            tidemark ingest create {name} --schema 'n int8' --strict --primary-key id --wait""")
        self.assertIn("a replay still stores", self.caught(lambda: self.db.delete(name, 2))[0])
        self.assertIn("a replay still stores", shell(f"tidemark delete {name} 2 2>&1"))
        shell(f"tidemark ingest accept {name}")
        self.assertEqual(self.caught(lambda: self.db.delete(name, 2)), [])

    def test_a_view_tells_of_the_jobs_that_feed_it(self) -> None:
        name, view = self.name, self.name + "_v"
        shell(f"""tidemark topic create {name}; echo '{{"id": "1", "amount": 1.25}}' | tidemark produce {name}
            tidemark ingest create {name} --schema 'id string, amount decimal(12, 2)' --primary-key id --wait""")
        self.db.views.create(view, f"select id, id::int as n, amount from {name}")
        self.assertEqual(self.of_sql("select sum(amount) from @_v"), [])

        shell(f"""echo '{{"id": "2", "amount": 900.125}}' | tidemark produce {name}; tidemark ingest describe {name} --wait""")
        self.db.views.wait(view)
        lacks = f'column "amount" of table "default.{name}" lacks values that did not fit its type; they are in the column _rest'
        self.assertEqual(self.of_sql("select sum(amount) from @"), [lacks])
        self.assertEqual(self.of_sql("select count(distinct id) from @"), [])
        self.assertEqual(self.of_sql("select sum(amount) from @_v"), [f'table "default.{view}" depends on "default.{name}", and {lacks}'])
        self.assertEqual(self.of_sql("select sum(n) from @_v"), [])
        for query, count in ((f"select max(n) as m from {view}", 0), (f"select max(n) as m from {view} where amount > 1", 1)):
            self.db.views.create(view + "v", query)
            self.assertEqual(len(self.of_sql("select m from @_vv")), count, query)
            self.db.views.delete(view + "v")
        self.assertEqual(self.caught(self.db.table(name).to_arrow), [lacks])
        self.assertEqual(self.caught(self.db.table(name, columns=["id"]).to_arrow), [])
        self.assertEqual(self.caught(lambda: self.db.get(name, "1")), [lacks])
        self.assertEqual(self.caught(lambda: self.db.follow(name).close()), [lacks])

        shell(f"""tidemark ingest pause {name}; echo '{{"id": "three"}}' | tidemark produce {name}""")
        described = self.db.views.describe(view)
        self.assertEqual((described.state, described.lag), ("running", 1))
        self.assertRegex(described.reason, "its ingestion .* is paused")
        self.assertRegex(self.caught(self.db.table(view).count_rows)[0], "depends on .* is paused")
        self.assertRegex(self.caught(lambda: self.db.sql(f"refresh materialized view {view}"))[0], "depends on .* is paused")
        self.assertRegex(shell(f"psql -Xc 'refresh materialized view {view}' 2>&1"), "WARNING: .* depends on .* is paused")

        shell(f"tidemark ingest resume {name}; tidemark ingest describe {name} --wait")
        with self.assertRaises(tidemark.ViewStoppedError):
            self.db.views.wait(view)
        self.assertRegex(self.of_sql("set variable stale_reads = true; select max(n) from @_v")[0], f'view "default.{view}" is stopped')
        self.db.views.delete(view)
        shell(f"tidemark ingest delete {name}")

    def test_reads_of_a_stopped_view_fail_until_it_is_paused_or_mended(self) -> None:
        name, view = self.name, self.name + "_v"
        self.db.write(name, pa.table({"id": [1], "amount": ["5"], view: [0]}), primary_key="id")
        self.db.views.create(view, f"select id, amount::int as n from {name}")
        self.db.views.create(view + "v", f"select sum(n) as n from {view}")
        total = f"select sum(n) from {view}"
        for _ in range(3):  # which fills the caches of the server
            shell(f"psql -Xc '{total}'")
        self.db.write(name, pa.table({"id": [2], "amount": ["n/a"], view: [0]}))
        with self.assertRaises(tidemark.ViewStoppedError):
            self.db.views.wait(view)

        def reads(db: tidemark.Database) -> list[Callable[[], object]]:
            table = db.table(view)
            queries = (lambda: db.sql(total).fetchall(), lambda: db.sql(f"from {view}v").fetchall())
            return [*queries, table.to_arrow, table.count_rows, lambda: db.get(view, 1), lambda: db.follow(view).close()]

        remedy = f"is stopped.*tidemark view pause default.{view}'"
        for read in reads(self.db):
            self.assertRaisesRegex(tidemark.OutdatedError, remedy, read)
        for query in f"from memory.{view}", f"from histogram({view}, n)", f"from histogram('{view}', n)":
            with self.subTest(query):
                self.assertRaises(tidemark.OutdatedError, self.db.sql, query)
        self.assertRaisesRegex(tidemark.OutdatedError, remedy, self.db.sql, "from query_table($1)", [view])
        self.assertEqual(self.db.sql("select count(*) from query_table($1)", [name]).fetchall(), [(2,)])
        computed = f"from query_table('{view[:3]}' || '{view[3:]}')"
        self.assertRaisesRegex(tidemark.OutdatedError, remedy, self.db.sql, computed)
        self.assertRegex(shell(f'! tidemark sql "{computed}" 2>&1'), remedy)
        self.assertRegex(shell(f'! psql -Xc "select * {computed}" 2>&1'), remedy)
        for command in f"tidemark read {view}", f"tidemark get {view} 1", f"tidemark sql '{total}'", f"psql -Xc '{total}'":
            self.assertRegex(shell(f"! {command} 2>&1"), remedy)
        self.assertIn("55000", shell(f"! psql -Xv VERBOSITY=verbose -c '{total}' 2>&1"))

        with tidemark.connect(stale_reads=True) as stale:
            for read in reads(stale):
                self.assertIn("is stopped", self.caught(read)[0])
        shell(f"tidemark read {view} --stale-reads; tidemark get {view} 1 --stale-reads; psql -Xc 'set stale_reads = on' -c '{total}'")
        self.assertEqual(self.db.sql(f"select sum({view}) from {name}").fetchall(), [(0,)])  # a column with its name
        self.db.sql(f"describe {view}").fetchall()
        self.assertEqual(self.db.views.verify(view).examples, [])

        self.db.views.pause(view)
        for read in reads(self.db):
            self.assertIn("is paused", self.caught(read)[0])
        self.db.views.resume(view)
        self.db.delete(name, 2)
        self.db.views.wait(view + "v")
        self.assertEqual(self.of_sql("select sum(n) from @_vv"), [])
        self.db.sql(f"drop materialized view {view} cascade")

    def test_reads_of_a_stopped_view_fail_at_once_after_a_restart(self) -> None:
        name, view = self.name, self.name + "_v"
        self.db.write(name, pa.table({"id": [1], "amount": ["5"]}), primary_key="id")
        self.db.views.create(view, f"select id, amount::int as n from {name}")
        self.db.write(name, pa.table({"id": [2], "amount": ["n/a"]}))
        self.assertRaises(tidemark.ViewStoppedError, self.db.views.wait, view)
        restart()
        self.assertRaisesRegex(tidemark.OutdatedError, "is stopped", self.db.get, view, 1)
        self.db.views.pause(view)
        self.db.views.resume(view)
        self.assertRaisesRegex(tidemark.OutdatedError, "is stopped", self.db.get, view, 1)
        self.db.delete(name, 2)
        self.db.views.wait(view)
        self.assertEqual(self.db.table(view).count_rows(), 1)
        self.db.views.delete(view)

    def test_a_view_that_cannot_be_built_anew_fails_reads_and_can_be_paused(self) -> None:
        name, view = self.name, self.name + "_v"
        self.db.write(name, pa.table({"id": [1], "n": [5]}), primary_key="id")
        self.db.views.create(view, f"select id, n::int as n from {name}")
        self.db.views.pause(view)
        self.db.rebuild_table(name, types={"n": pa.string()})
        self.db.write(name, pa.table({"id": [2], "n": ["n/a"]}))
        self.db.views.resume(view)
        self.assertRaises(tidemark.ViewStoppedError, self.db.views.wait, view)
        self.assertRaises(tidemark.OutdatedError, self.db.table(view).count_rows)
        self.db.views.pause(view)
        self.assertIn("is paused", self.caught(self.db.table(view).count_rows)[0])
        self.db.delete(name, 2)
        self.db.views.resume(view)
        self.assertIsNone(self.db.views.wait(view).next)
        self.db.views.delete(view)

    def test_the_table_of_a_failing_ingestion_can_be_changed_and_purged(self) -> None:
        name = self.name
        shell(f"""tidemark topic create {name}; printf '{{"id": 1, "n": 1}}\\n{{"id": 2, "n": 2}}' | tidemark produce {name}
            tidemark ingest create {name} --primary-key id --wait; tidemark ingest pause {name}
            echo '{{"id": 3}}' | tidemark produce {name}; tidemark topic delete {name}; tidemark ingest resume {name}
            ! tidemark ingest describe {name} --wait""")
        self.assertRaises(tidemark.OutdatedError, self.db.sql, f"from {name}")
        self.db.sql(f"update {name} set n = 3 where n = 1")
        shell(f"psql -Xc 'delete from {name} where n = 2'; tidemark table purge {name} --execute; tidemark ingest delete {name}")
        self.assertEqual(self.db.sql(f"select id, n from {name}").fetchall(), [(1, 3)])

    def test_sql_workers_show_no_dropped_column_or_excluded_field(self) -> None:
        name = self.name
        record = '{"id": %s, "name": "kept", "password": "excluded"%s}'
        shell(f"""tidemark topic create {name}
            printf '%s\\n' '{record % (1, ', "salary": "dropped"')}' '{record % ('"odd"', "")}' | tidemark produce {name}
            tidemark ingest create {name} --schema 'id int64' --primary-key id --exclude password --lake --wait; tidemark table sync {name}""")
        rows = f'from {name} t union all by name from {name}_errors e union all by name from kafka.\\"default.{name}\\" k'

        def shown() -> str:
            query = f"select r::varchar from ({rows}) r"
            return shell(f'tidemark sql "{query}" --format csv; psql -Xc "{query}"; psql -Xc "select t::varchar from {name} t"')

        self.assertIn("dropped", shown() + shown())  # which also fills the caches
        shell(f"tidemark table alter {name} --drop salary")
        self.assertIn("kept", shown())
        self.assertNotRegex(shown(), "dropped|excluded")
        shell(f"tidemark ingest delete {name}")

    def test_a_rebuild_or_alteration_says_that_it_may_stop_a_view(self) -> None:
        self.db.write(self.name, pa.table({"amount": [1], "other": [2]}))
        self.db.views.create(self.name + "_v", f"select sum(amount) as total from {self.name}")
        for change, may_stop in (("--type amount=string", True), ("--rename amount=n", True), ("--drop other", False)):
            printed = shell(f"tidemark table rebuild {self.name} {change} --dry-run 2>&1")
            self.assertIn("is read by view", printed)
            self.assertEqual("stops unless its query still works" in printed, may_stop, change)
        self.assertNotIn("warning", shell(f"tidemark table alter {self.name} --rename other=more 2>&1"))
        self.assertRegex(shell(f"tidemark table alter {self.name} --rename amount=n 2>&1"), "warning: .*_v.* stops unless")
        with self.assertRaises(tidemark.ViewStoppedError):
            self.db.views.wait(self.name + "_v")
        self.assertNotIn("\\n", shell(f"tidemark jobs 2>&1 || true; tidemark view describe {self.name}_v 2>&1 || true"))
        self.db.views.delete(self.name + "_v")

    def test_numbers_that_sql_orders_as_text_are_announced(self) -> None:
        self.db.write(self.name, pa.table({"v": ["9", "10", None], "padded": ["09", "10", "11"], "word": ["b", "a", "1"]}))
        announced = ['column "v" is compared as text, so "9" is greater than "10"; in SQL, cast it to compare numbers']
        for query in (
            "select max(v) from @",
            "select v as w from @ order by w",
            "select word, v from @ order by 2",
            "select rank() over (order by v) from @",
            "select list(word order by v) from @",
            "select arg_max(word, v) from @",
            "select upper(word) from @ where v > '9'",
        ):
            self.assertEqual(self.of_sql(query), announced, query)
        self.assertEqual(self.of_sql("select max(v::int), max(padded), max(word), count(v) from @"), [])
        shell(f"tidemark table alter {self.name} --lake; tidemark table sync {self.name}")
        self.assertEqual(self.of_sql("select max(v), max(padded) from @"), announced)

    def test_numbers_in_fields_and_maps_that_sql_orders_as_text_are_announced(self) -> None:
        tags = pa.array([{"Size": "9"}, {"Size": "10"}], pa.map_(pa.string(), pa.string()))
        self.db.write(self.name, pa.table({"s": [{"v": "9", "n": 9}, {"v": "10", "n": 10}], "tags": tags, "n": ["9", "10"]}))

        def check() -> None:
            for selected, name in (("max(t.s.v), max(s.n)", "s.v"), ("min(tags['Size'])", "tags.Size")):
                self.assertEqual([message.split('"')[1] for message in self.of_sql(f"select {selected} from @ t")], [name])

        check()
        shell(f"tidemark table alter {self.name} --lake; tidemark table sync {self.name}")
        check()

    def test_a_version_that_is_text_is_announced(self) -> None:
        write = f"printf 'id,v\\n1,a9\\n' | tidemark write {self.name}_csv --create --primary-key id --version-column v"
        self.assertIn("would be compared as text", shell(f"! {write} 2>&1"))
        shell(f"{write} --schema 'v string'")
        rows = pa.table({"id": [1], "v": ["9"]})
        (message,) = self.caught(lambda: self.db.write(self.name, rows, primary_key="id", version_column="v"))
        self.assertIn('the version column "v" is compared as text', message)
        self.assertEqual(self.caught(lambda: self.db.write(self.name, {"id": [1], "v": ["10"]})), [message])
        self.assertEqual(self.caught(lambda: self.db.write(self.name, {"id": [1], "v": ["2026-01-01"]})), [])
        self.assertEqual(self.caught(lambda: self.db.sql(f"insert into {self.name} values (1, 11)")), [message])

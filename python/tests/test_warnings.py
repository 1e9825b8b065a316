"""Warnings that go with a result, in this process and through the server's SQL workers."""

import warnings
from collections.abc import Callable

import pyarrow as pa
from support import ServerTest, shell

import tidemark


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
        self.assertRegex(self.of_sql("select max(n) from @_v")[0], f'view "default.{view}" is stopped')
        self.db.views.delete(view)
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
        rows = pa.table({"id": [1], "v": ["9"]})
        (message,) = self.caught(lambda: self.db.write(self.name, rows, primary_key="id", version_column="v"))
        self.assertIn('the version column "v" is compared as text', message)
        self.assertEqual(self.caught(lambda: self.db.write(self.name, {"id": [1], "v": ["10"]})), [message])
        self.assertEqual(self.caught(lambda: self.db.write(self.name, {"id": [1], "v": ["2026-01-01"]})), [])
        self.assertEqual(self.caught(lambda: self.db.sql(f"insert into {self.name} values (1, 11)")), [message])

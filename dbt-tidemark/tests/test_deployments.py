"""What later runs of a project do to its models and their readers."""

import json
import os
import re
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from typing import Any

import psycopg2
import pytest
from dbt.tests.util import run_dbt, run_dbt_and_capture, write_file
from pyarrow import flight

LIVE = "materialized_view"
PRICES = "id,name,price\n1,a,5\n2,b,7\n"
PROPERTIES = """
models:
  - name: staged
    columns: [{name: id, data_tests: [unique]}]
unit_tests:
  - name: prices_are_added
    model: total
    given: [{input: "ref('staged')", rows: [{amount: 1}, {amount: 2}]}]
    expect: {rows: [{total: 3}]}
"""


def model(kind: str, query: str) -> str:
    return f"{{{{ config(materialized='{kind}') }}}} {query}"


def table_ids(project: Any, *names: str) -> list[int]:
    """A table or materialized view gets another id when it is built anew."""
    return [table["id"] for table in describe_tables(project, *names)]


def describe_tables(project: Any, *names: str) -> list[Any]:
    with flight.connect(f"grpc://{os.environ['TIDEMARK_FLIGHT']}") as client:
        actions = (("describe_table", json.dumps({"name": f"{project.test_schema}.{name}"}).encode()) for name in names)
        return [json.loads(result.body.to_pybytes()) for action in actions for result in client.do_action(action)]


@contextmanager
def reading(query: str) -> Iterator[set[int]]:
    """Repeats a query, which must never fail, until just after the block. Yields the values that it has given.

    It asks for stale reads, because a view stops between the runs of two models that rename a column.
    """
    seen: set[int] = set()
    done = threading.Event()
    with closing(psycopg2.connect(dbname="tidemark", options="-c stale_reads=on")) as connection, ThreadPoolExecutor() as pool:
        cursor = connection.cursor()

        def read() -> None:
            cursor.execute(query)
            seen.add(cursor.fetchone()[0])

        def repeat() -> None:
            while not done.wait(0.05):
                read()

        read()
        repeating = pool.submit(repeat)
        try:
            yield seen
        finally:
            done.set()
        repeating.result()
        read()


class TestDeployments:
    @pytest.fixture(scope="class")
    def seeds(self) -> dict[str, str]:
        return {"prices.csv": PRICES}

    @pytest.fixture(scope="class")
    def models(self) -> dict[str, str]:
        return {
            "copied.sql": model("table", "select * from {{ ref('prices') }}"),
            "staged.sql": model("view", "select id, price as amount from {{ ref('copied') }} -- a comment"),
            "listed.sql": model(LIVE, "select * from {{ ref('staged') }}"),
            "total.sql": model(LIVE, "select sum(amount) as total from {{ ref('staged') }}"),
            "properties.yml": PROPERTIES,
        }

    def test_runs_replace_only_what_has_changed_and_readers_go_on(self, project: Any) -> None:
        def change(name: str, kind: str, query: str) -> None:
            write_file(model(kind, query), "models", f"{name}.sql")

        names = ("prices", "copied", "listed", "total")
        total = f"select total from {project.test_schema}.total"
        run_dbt(["build"])
        first = table_ids(project, *names)
        run_dbt(["build"])
        assert table_ids(project, *names) == first

        with reading(total) as seen:
            write_file(PRICES + "3,c,8\n", "seeds", "prices.csv")
            run_dbt(["build"])
        assert seen == {12, 20}

        with reading(total) as seen:
            change("staged", "view", "select id, price * 2 as doubled from {{ ref('copied') }}")
            change("total", LIVE, "select sum(doubled) as total from {{ ref('staged') }}")
            _, log = run_dbt_and_capture(["run"])
            assert "may keep its earlier rows for now" in log
            change("staged", LIVE, "select id, price * 2 as doubled from {{ ref('copied') }}")
            run_dbt(["run"])
            before = table_ids(project, "total")
            run_dbt(["run", "--full-refresh"])
            assert table_ids(project, "total") != before
        assert seen == {20, 40}
        assert project.run_sql("select sum(doubled) from {schema}.listed", fetch="one") == (40,)

        before = table_ids(project, *names)
        with reading(total) as seen:
            for name, kind in ("copied", "table"), ("listed", "table"), ("total", LIVE), ("added", LIVE):
                change(name, kind, "select name::int as total from {{ ref('prices') }}")
            change("staged", "view", "select absent from {{ ref('prices') }}")
            assert [each.status for each in run_dbt(["run"], expect_pass=False)] == ["error"] * 5
            write_file(PRICES + "3,c,99999999999\n", "seeds", "prices.csv")
            run_dbt(["seed"], expect_pass=False)
        assert seen == {40}
        assert table_ids(project, *names) == before
        left = project.run_sql("select table_name from information_schema.tables where table_schema = '{schema}'", fetch="all")
        assert [name for (name,) in left if "__dbt" in name or name == "added"] == []


class TestExpiredRows:
    @pytest.fixture(scope="class")
    def models(self) -> dict[str, str]:
        return {
            "clicks.sql": model("table", "select 1 as n"),
            "kept.sql": "{{ config(materialized='materialized_view', keep_expired=true) }} select sum(n) as n from {{ ref('clicks') }}",
            "equal.sql": model(LIVE, "select sum(n) as n from {{ ref('clicks') }}"),
        }

    def test_a_model_keeps_them_only_with_the_setting_and_through_a_full_refresh(self, project: Any) -> None:
        def keeps(name: str) -> bool:
            with closing(flight.connect("grpc://" + os.environ["TIDEMARK_FLIGHT"])) as client:
                [result] = client.do_action(flight.Action("describe_view", json.dumps({"name": f"{project.test_schema}.{name}"}).encode()))
            return bool(json.loads(result.body.to_pybytes()).get("keep_expired"))

        run_dbt(["run"])
        assert (keeps("kept"), keeps("equal")) == (True, False)
        write_file(model(LIVE, "select count(*) as n from {{ ref('clicks') }}"), "models", "kept.sql")
        for flags in [], ["--full-refresh"]:
            run_dbt(["run", *flags])
            assert (keeps("kept"), keeps("equal")) == (True, False)


class TestStagedNames:
    LONG = "salaries_" * 8

    @pytest.fixture(scope="class")
    def models(self) -> dict[str, str]:
        return {f"{self.LONG}.sql": model("table", "select 1 as id"), f"{'x' * 99}.sql": model("table", "select 1 as id")}

    def test_a_copy_has_the_whole_name_of_its_model_and_so_its_rights(self, project: Any) -> None:
        run_dbt(["run", "--select", self.LONG])
        _, log = run_dbt_and_capture(["--debug", "run", "--select", self.LONG])
        assert re.search(f'replace with .*"{self.LONG}__dbt_[0-9a-f]{{16}}"', log)
        (result,) = run_dbt(["run", "--exclude", self.LONG], expect_pass=False)
        assert "is longer than 98 characters" in result.message


class TestMacros:
    @pytest.fixture(scope="class")
    def models(self) -> dict[str, str]:
        return {"later.sql": model("view", """select ({{ dbt.dateadd('day', 2, "'2026-01-31'") }})::date::text as day""")}

    def test_dateadd_takes_a_date_in_quotes(self, project: Any) -> None:
        run_dbt(["run"])
        assert project.run_sql("select day from {schema}.later", fetch="one") == ("2026-02-02",)


class TestSeeds:
    @pytest.fixture(scope="class")
    def seeds(self) -> dict[str, str]:
        row = '{},"it\'s 100%, \\ ø",true,2026-01-31,2026-01-31 08:00:00.25,0.1,\n'
        return {"large.csv": "id,note,flag,day,moment,share,missing\n" + "".join(map(row.format, range(2000))), "empty.csv": "id\n"}

    def test_values_arrive_exactly_in_several_statements(self, project: Any) -> None:
        for _ in range(2):
            run_dbt(["seed"])
        query = "select count(*), note, flag, day::text, moment::text, share, missing from {schema}.large group by all"
        assert project.run_sql(query, fetch="all") == [(2000, "it's 100%, \\ ø", True, "2026-01-31", "2026-01-31 08:00:00.25", 0.1, None)]
        assert project.run_sql("select count(id) from {schema}.empty", fetch="one") == (0,)


class TestRefusals:
    @pytest.fixture(scope="class")
    def models(self) -> dict[str, str]:
        return {
            "growing.sql": "{{ config(materialized='incremental', incremental_strategy='insert_overwrite') }} select 1 as id",
            "filtered.sql": "{{ config(materialized='incremental', unique_key='id', incremental_predicates=['id > 1']) }} select 1 as id",
            "batched.sql": "{{ config(materialized='incremental', incremental_strategy='microbatch', event_time='day', batch_size='year',"
            " begin='2026-01-01') }} select current_date as day",
            "granted.sql": "{{ config(grants={'select': ['reader']}) }} select 1 as id",
            "indexed.sql": "{{ config(materialized='table', indexes=[{'columns': ['id']}]) }} select 7 / 2 as id",
        }

    def test_what_is_not_offered_fails_with_advice(self, project: Any) -> None:
        results, log = run_dbt_and_capture(["build"], expect_pass=False)
        messages = {each.node.name: each.message for each in results}
        assert "Use 'append', 'delete+insert', 'merge' or 'microbatch'" in messages["growing"]
        assert "Remove `incremental_predicates`" in messages["filtered"]
        assert "needs a `unique_key`" in messages["batched"]
        assert "tidemark acl allow" in messages["granted"]
        assert "`indexes` has no effect" in log
        assert project.run_sql("select id from {schema}.indexed", fetch="one") == (3,)

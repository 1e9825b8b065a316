"""The tests of dbt-tests-adapter for incremental models, without those of predicates, and what those leave out."""

from typing import Any
from unittest.mock import Mock

import pytest
from dbt.adapters.tidemark import staging
from dbt.tests.adapter.incremental.test_incremental_merge_exclude_columns import BaseMergeExcludeColumns
from dbt.tests.adapter.incremental.test_incremental_microbatch import BaseMicrobatch
from dbt.tests.adapter.incremental.test_incremental_on_schema_change import BaseIncrementalOnSchemaChange
from dbt.tests.adapter.incremental.test_incremental_unique_id import BaseIncrementalUniqueKey
from dbt.tests.util import run_dbt, run_dbt_and_capture, write_file
from dbt_common.exceptions import DbtDatabaseError
from test_deployments import describe_tables, table_ids


class TestUniqueKey(BaseIncrementalUniqueKey):
    pass


class TestOnSchemaChange(BaseIncrementalOnSchemaChange):
    pass


class TestMergeExcludeColumns(BaseMergeExcludeColumns):
    pass


class TestMicrobatch(BaseMicrobatch):
    """DuckDB does not read the offset -0, which the suite gives its timestamps."""

    @pytest.fixture(scope="class")
    def input_model_sql(self) -> str:
        return "{{ config(materialized='table', event_time='event_time') }} " + self.days(1, 3)

    @pytest.fixture(scope="class")
    def insert_two_rows_sql(self) -> str:
        return "insert into {schema}.input_model " + self.days(4, 5)

    def days(self, first: int, last: int) -> str:
        return f"select id, timestamp '2019-12-31' + id * interval '1 day' as event_time from generate_series({first}, {last}) g(id)"


class TestLatestVersion:
    @pytest.fixture(scope="class")
    def models(self) -> dict[str, str]:
        return {
            "orders_v1.sql": "{{ config(materialized='incremental') }} select 1 as id",
            "orders.yml": "models: [{name: orders, latest_version: 1, versions: [{v: 1}], config: {latest_version_pointer: {enabled: true}}}]",
        }

    def test_the_latest_version_of_an_incremental_model_gets_a_view(self, project: Any) -> None:
        run_dbt(["run"])
        run_dbt(["run"])
        assert project.run_sql("select * from {schema}.orders", fetch="all") == [(1,), (1,)]


class Model:
    """An incremental model whose config and query a test changes between runs."""

    def __init__(self, project: Any, name: str) -> None:
        self._project = project
        self._name = name

    def run(self, config: str, query: str, *flags: str, passes: bool = True) -> str:
        write_file(f"{{{{ config(materialized='incremental', {config}) }}}} {query}", "models", f"{self._name}.sql")
        return str(run_dbt_and_capture(["run", "--select", self._name, *flags], expect_pass=passes)[1])

    def rows(self) -> list[Any]:
        return list(self._project.run_sql(f"select * from {{schema}}.{self._name} order by all", fetch="all"))

    def key(self) -> list[str]:
        query = f"select column_name from information_schema.key_column_usage where table_schema = '{{schema}}' and table_name = '{self._name}'"
        return [name for (name,) in self._project.run_sql(query, fetch="all")]

    def id(self) -> int:
        return table_ids(self._project, self._name)[0]


class TestRowTTL:
    def test_each_run_gives_the_table_the_row_ttl_of_the_config(self, project: Any) -> None:
        sessions = Model(project, "sessions")
        query = "select 1 as id, now() as seen"

        def ttl() -> tuple[int | None, str | None]:
            options = describe_tables(project, "sessions")[0]["options"]
            return options.get("row_ttl_ms"), options.get("row_ttl_column")

        sessions.run("unique_key='id', row_ttl='2 days', row_ttl_column='seen'", query)
        assert ttl() == (172_800_000, "seen")
        sessions.run("unique_key='id', row_ttl='1h'", query + " where false")
        assert ttl() == (3_600_000, None)
        assert "such as '7 days'" in sessions.run("unique_key='id', row_ttl=30", query, "--full-refresh", passes=False)
        assert "cannot be its primary key" in sessions.run("unique_key='id', row_ttl='1h'", f"{query} union all {query}", "--full-refresh", passes=False)
        assert "needs a `unique_key`" in sessions.run("row_ttl='1h'", query, passes=False)
        assert ttl() == (3_600_000, None)
        sessions.run("unique_key='id', row_ttl=0", query)
        assert ttl() == (None, None)

    def test_a_replaced_model_keeps_its_row_ttl_unless_the_config_has_one(self, project: Any) -> None:
        visits = Model(project, "visits")
        query = "select 1 as id"
        visits.run("unique_key='id'", query)
        project.run_sql("alter table {schema}.visits set (row_ttl = '1h')")
        for config, wanted in ("unique_key='id'", 3_600_000), ("unique_key='id', row_ttl=0", None):
            visits.run(config, query, "--full-refresh")
            assert describe_tables(project, "visits")[0]["options"].get("row_ttl_ms") == wanted


def test_only_a_node_that_does_not_know_keep_gets_the_replacement_without_it() -> None:
    adapter = Mock()
    adapter.execute.side_effect = [DbtDatabaseError('syntax error at or near "keep"'), None, DbtDatabaseError("the table is locked")]
    staging.replace(adapter, Mock(), Mock())
    with pytest.raises(DbtDatabaseError, match="locked"):
        staging.replace(adapter, Mock(), Mock())
    assert [" keep " in each.args[0] for each in adapter.execute.call_args_list] == [True, False, True]


class TestLaterRuns:
    def test_a_first_build_may_have_placeholders_and_a_blank_header(self, project: Any) -> None:
        balances = Model(project, "balances")
        balances.run("sql_header='  '", "select 1 as id, 0.0 as balance, null as note")
        balances.run("sql_header='/* none */ -- either'", "select 2 as id, 12.25 as balance, 'late' as note")
        assert balances.rows() == [(1, 0, None), (2, 12.25, "late")]

    def test_a_keyed_model_changes_in_place_and_a_materialized_view_follows_it(self, project: Any) -> None:
        stock = Model(project, "stock")
        config = "unique_key='ID', on_schema_change='append_new_columns'"
        stock.run(config, "select * from (values (1, 5::bigint, 'a'), (2, 7, 'b')) t(id, n, shelf)")
        project.run_sql("create materialized view {schema}.total as select sum(n) as n from {schema}.stock")
        first = stock.id()
        log = stock.run(config, "select * from (values (2, 8, 1.5), (3, 1, 2.5)) t(id, n, \"Unit price\")")
        assert "INSERT 0 2" in log
        stock.run(config + ", incremental_strategy='merge'", "select 1 as id, 6 as n")
        assert stock.rows() == [(1, 6, "a", None), (2, 8, None, 1.5), (3, 1, None, 2.5)]
        assert (stock.id(), stock.key()) == (first, ["id"])
        project.run_sql("refresh materialized view {schema}.total")
        assert project.run_sql("select n from {schema}.total", fetch="one") == (15,)

        stock.run(config, "select 9 as id, 4::bigint as n", "--full-refresh")
        assert (stock.rows(), stock.key()) == ([(9, 4)], ["id"])
        assert project.run_sql("select n from {schema}.total", fetch="one") == (4,)

    def test_rows_that_do_not_fit_change_nothing(self, project: Any) -> None:
        strict = Model(project, "strict")
        config = "unique_key='id', on_schema_change='append_new_columns'"
        strict.run(config, "select 1 as id, 1 as n")
        for rows, advice in {
            "(2, 2, 0), (2, 3, 0)": "the key (2) repeats",
            "(2, 2, 0), (null, 3, 0)": "the key (null) has a null",
            "(2, 2, 0), (3, 2.5, 0)": "on_schema_change='sync_all_columns'",
        }.items():
            assert advice in strict.run(config, f"select * from (values {rows}) t(id, n, added)", passes=False)
        assert "Only the table has: n integer" in strict.run("unique_key='id'", "select 2 as id", passes=False)
        assert strict.rows() == [(1, 1)]
        assert project.run_sql("select count(*) from pg_tables where schemaname = '{schema}' and tablename ~ '__dbt_'", fetch="one") == (0,)

    def test_a_model_has_a_primary_key_whenever_its_rows_allow_one(self, project: Any) -> None:
        days = Model(project, "days")
        config = "unique_key='day', incremental_strategy='delete+insert'"
        days.run("", "select 1 as day, 'a' as note")
        days.run(config, "select 2 as day, 'b' as note")
        assert days.key() == ["day"]
        assert "the key (2) repeats" in days.run(config, "select 2 as day, unnest(array['c', 'd']) as note")
        assert (days.rows(), days.key()) == ([(1, "a"), (2, "c"), (2, "d")], [])
        assert "repeats" in days.run("unique_key='day', incremental_strategy='merge'", "select 2 as day, 'e' as note", passes=False)
        days.run("unique_key='day || note'", "select 2 as day, 'c' as note")
        assert days.rows() == [(1, "a"), (2, "c"), (2, "d")]
        days.run(config, "select 2 as day, 'e' as note")
        assert (days.rows(), days.key()) == ([(1, "a"), (2, "e")], ["day"])
        days.run("unique_key='day', incremental_strategy='append'", "select 2 as day, 'f' as note")
        assert days.rows() == [(1, "a"), (2, "e"), (2, "f")]

    def test_columns_get_the_types_of_the_query(self, project: Any) -> None:
        typed = Model(project, "typed")
        config = "on_schema_change='sync_all_columns'"
        values = [
            "true", "1::smallint", "1::ubigint", "0.1::float8", "1.25", "'a'", "'a'::bytea", "current_date", "time '10:00'",
            "timestamp '2026-01-01'", "timestamptz '2026-01-01 00:00Z'", "interval '1 day'", "array[1]", "array['a']", "'[1]'::json",
            "'00000000-0000-0000-0000-000000000001'::uuid",
        ]  # fmt: skip
        columns = ", ".join(f"{value} as c{number}" for number, value in enumerate(values))
        typed.run(config, "select 1 as id")
        first = typed.id()
        typed.run(config, f"select 2 as id, {columns}")
        typed.run("on_schema_change='fail'", f"select 3 as id, {columns}")
        assert typed.id() == first
        assert "is copied whole" in typed.run(config, "select 4.5 as id, 0.5::real as share, struct_pack(a := 1) as item")
        typed.run("on_schema_change='fail'", "select 5.5 as id, 0.5::real as share, struct_pack(a := 2) as item")
        assert typed.rows() == [(1, None, None), (2, None, None), (3, None, None), (4.5, 0.5, {"a": 1}), (5.5, 0.5, {"a": 2})]


class TestInterruptedRuns:
    @pytest.fixture(scope="class")
    def models(self) -> dict[str, str]:
        return {"reader.sql": "{{ config(materialized='table') }} select count(*) as n from {{ target.schema }}.grown"}

    def leave_committed(self, project: Any, query: str) -> None:
        target = project.adapter.Relation.create(database=project.database, schema=project.test_schema, identifier="grown")
        project.run_sql(f"create table {staging.new_committed(target)} as {query}")

    def test_any_run_finishes_the_rows_of_an_earlier_one_or_says_why_it_cannot(self, project: Any) -> None:
        grown = Model(project, "grown")
        grown.run("", "select 1 as id")
        self.leave_committed(project, "select 2 as id")
        run_dbt(["compile"])
        assert grown.rows() == [(1,)]
        run_dbt(["run", "--select", "reader"])
        assert project.run_sql("select n from {schema}.reader", fetch="one") == (2,)

        self.leave_committed(project, "select 3 as other")
        assert "rebuild the model with --full-refresh" in grown.run("", "select 4 as id", passes=False)
        grown.run("", "select 5 as id", "--full-refresh")
        grown.run("", "select 6 as id")
        assert grown.rows() == [(5,), (6,)]

"""The tests of dbt-tests-adapter for snapshots, without those that add a column with a default to their source, and our own."""

from typing import Any

import pytest
from dbt.tests.adapter.basic.test_snapshot_check_cols import BaseSnapshotCheckCols
from dbt.tests.adapter.basic.test_snapshot_timestamp import BaseSnapshotTimestamp
from dbt.tests.adapter.simple_snapshot.new_record_check_mode import BaseSnapshotNewRecordCheckMode
from dbt.tests.adapter.simple_snapshot.new_record_dbt_valid_to_current import BaseSnapshotNewRecordDbtValidToCurrent
from dbt.tests.adapter.simple_snapshot.new_record_timestamp_mode import BaseSnapshotNewRecordTimestampMode
from dbt.tests.adapter.simple_snapshot.test_snapshot import BaseSimpleSnapshot, BaseSnapshotCheck
from dbt.tests.adapter.simple_snapshot.test_various_configs import (
    BaseSnapshotColumnNames,
    BaseSnapshotDbtValidToCurrent,
    BaseSnapshotMultiUniqueKey,
)
from dbt.tests.util import run_dbt


class TestSnapshotCheckCols(BaseSnapshotCheckCols):
    pass


class TestSnapshotTimestamp(BaseSnapshotTimestamp):
    pass


class TestSnapshotNewRecordCheckMode(BaseSnapshotNewRecordCheckMode):
    pass


class TestSnapshotNewRecordDbtValidToCurrent(BaseSnapshotNewRecordDbtValidToCurrent):
    pass


class TestSnapshotNewRecordTimestampMode(BaseSnapshotNewRecordTimestampMode):
    pass


class TestSimpleSnapshot(BaseSimpleSnapshot):
    pass


class TestSnapshotCheck(BaseSnapshotCheck):
    pass


class TestSnapshotColumnNames(BaseSnapshotColumnNames):
    pass


class TestSnapshotDbtValidToCurrent(BaseSnapshotDbtValidToCurrent):
    pass


class TestSnapshotMultiUniqueKey(BaseSnapshotMultiUniqueKey):
    pass


class TestLateStatement:
    @pytest.fixture(scope="class")
    def snapshots(self) -> dict[str, str]:
        config = "{{ config(unique_key='id', strategy='check', check_cols='all') }}"
        return {"history.sql": "{% snapshot history %}" + config + " select 1 as id, {{ var('n') }} as n {% endsnapshot %}"}

    @pytest.fixture(scope="class")
    def macros(self) -> dict[str, str]:
        """dbt calls this macro between its query for the changes and their MERGE."""
        insert = "insert into {{ relation }} (id, n) values (1, 2)"
        return {"late.sql": "{% macro create_columns(relation, columns) %}{% call statement() %}" + insert + "{% endcall %}{% endmacro %}"}

    def test_a_run_stores_nothing_if_another_has_added_a_version_meanwhile(self, project: Any) -> None:
        run_dbt(["snapshot", "--vars", "n: 1"])
        [result] = run_dbt(["snapshot", "--vars", "n: 2"], expect_pass=False)
        assert "Another run has changed the snapshot" in result.message
        assert project.run_sql("select n, dbt_valid_to from {schema}.history order by n", fetch="all") == [(1, None), (2, None)]

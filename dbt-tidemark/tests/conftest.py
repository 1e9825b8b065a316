"""The tests run against the server that $PGHOST, $PGPORT and $TIDEMARK_FLIGHT name."""

import os
from typing import Any

import pytest

os.environ |= {"DO_NOT_TRACK": "1", "DBT_SEND_ANONYMOUS_USAGE_STATS": "false", "DBT_VERSION_CHECK": "false"}

pytest_plugins = ["dbt.tests.fixtures.project"]


@pytest.fixture(scope="class")
def dbt_profile_target() -> dict[str, Any]:
    return {"type": "tidemark", "host": os.environ["PGHOST"], "port": int(os.environ["PGPORT"]), "user": "dbt", "threads": 2}

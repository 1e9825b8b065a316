"""Connections without transactions, since Tidemark cannot roll a write back."""

from dataclasses import dataclass
from typing import Any

from dbt.adapters.contracts.connection import Connection
from dbt.adapters.events.logging import AdapterLogger
from dbt.adapters.postgres import PostgresConnectionManager, PostgresCredentials
from dbt_common.exceptions import DbtConfigError

logger = AdapterLogger("Tidemark")

# dbt causes these itself, with its COMMIT before a hook and with IF EXISTS.
_EXPECTED_NOTICES = ("there is no transaction in progress", ", skipping")


@dataclass
class TidemarkCredentials(PostgresCredentials):
    @property
    def type(self) -> str:
        return "tidemark"

    @classmethod
    def translate_aliases(cls, kwargs: dict[str, Any], recurse: bool = False) -> dict[str, Any]:
        """Adds the defaults to a profile. dbt also passes the configs of models through this method, and those have no host."""
        given = super().translate_aliases(kwargs, recurse)
        return {"database": "tidemark", "port": 9432, "password": ""} | given if "host" in given else given


class _NoticeLog:
    """Takes the place of psycopg2's list of notices. The server's warnings say when a result may be wrong or out of date."""

    def append(self, notice: str) -> None:
        message = notice.partition(":")[2].strip()
        if not message.endswith(_EXPECTED_NOTICES):
            logger.warning(message)


class TidemarkConnectionManager(PostgresConnectionManager):
    TYPE = "tidemark"

    @classmethod
    def open(cls, connection: Connection) -> Connection:
        if connection.state == "open":
            return connection
        if connection.credentials.role:
            raise DbtConfigError("Tidemark has no roles; remove `role` from the profile, and give its user the rights")
        if connection.credentials.database != "tidemark":
            raise DbtConfigError("the database is always called tidemark; remove `dbname` from the profile")
        connection = super().open(connection)
        connection.handle.autocommit = True
        connection.handle.notices = _NoticeLog()
        with connection.handle.cursor() as cursor:
            cursor.execute("SET postgres_semantics = on")
            cursor.execute("SET autocommit_writes = on")  # for hooks with several statements
        return connection

    def add_begin_query(self) -> None:
        """Sends nothing."""

    def add_commit_query(self) -> None:
        """Sends nothing."""

"""The server's catalog as a worker sees it, without repeating a call within one statement."""

from collections.abc import Callable
from dataclasses import replace

from tidemark._client.connection import Connection, Description
from tidemark._engine.catalog import ServerCatalog
from tidemark._engine.plainviews import PlainViews
from tidemark._engine.tables import Tables


class WorkerCatalog(ServerCatalog):
    """Not safe for concurrent use."""

    def __init__(self, connection: Connection) -> None:
        super().__init__(connection)
        self.found: Tables | None = None  # the tables of a plain query, from the call that has chosen its database
        self._listed: list[str] | None = None

    def begin_request(self) -> None:
        """Forgets all, since the next caller may have other rights."""
        self.found = None
        self._listed = None

    def list_tables(self, database: str | None = None) -> list[str]:
        if database is not None:
            return super().list_tables(database)
        if self._listed is None:
            self._listed = super().list_tables()
        return self._listed

    def find_tables(self, names: set[str], check: list[str], small_rows: int | None = None) -> Tables:
        found = self.found
        if found is not None and (found.asked is None or names.issubset(found.asked)):
            return found
        self.found = found and replace(found, fingerprint=None)  # which does not cover the other names
        return super().find_tables(names, check, small_rows)

    def translate_views(self, views: PlainViews, describe: Callable[[str], Description]) -> PlainViews:
        from tidemark._server.views.plain import current_views  # most workers never need it

        return current_views(views, describe)

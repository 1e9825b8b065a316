"""Asks the server which tables and plain views the caller has."""

from collections.abc import Callable
from dataclasses import replace

import pyarrow as pa

from tidemark._client.columns import without_float16
from tidemark._client.connection import Connection, Description
from tidemark._client.errors import AbortedError, InvalidError
from tidemark._client.scan import Source, table_source
from tidemark._client.warnings import warn

from .plainviews import PlainViews, views_of
from .tables import Tables


class ServerCatalog:
    """Names lack the default database. Safe for concurrent use."""

    def __init__(self, connection: Connection, progress: bool = False) -> None:
        self.connection = connection
        self._progress = progress

    def list_tables(self, database: str | None = None) -> list[str]:
        """Leaves out the captured tables whose source was dropped, and the tables that the server has made for itself."""
        listed = self.connection.action("list_tables", database=database)
        hidden = {*listed.get("source_dropped", ()), *listed.get("internal", ())}
        return [name.removeprefix("default.") for name in listed["names"] if name not in hidden]

    def list_topics(self) -> list[str]:
        """Returns their full names, also in the form that decodes records."""
        return [topic + form for topic in self.list_tables("kafka") for form in ("", "@typed")]

    def list_views(self, names: set[str] | None) -> PlainViews:
        """Returns those with some names in lower case and without a database, and the views that they read. None asks for all."""
        if names is not None and not names:
            return {}
        return views_of(self.connection.action("list_plain_views", names=names and sorted(names))["views"])

    def translate_views(self, views: PlainViews, describe: Callable[[str], Description]) -> PlainViews:
        """Takes plain views, each after its sources, and has a SQL worker translate them for the types that describe gives."""
        schemas = {source: describe(source).schema for view in views.values() for source in view.sources if source not in views}
        try:
            current = views_of(self.connection.action("translate_plain_views", names=list(views))["views"])
        except InvalidError as error:
            if "no_sql" not in error.reasons:
                raise
            warn(f"the views {', '.join(views)} could not be checked against their written queries: {error}")
            return views
        if any(name not in current or current[name].sources != view.sources for name, view in views.items()):
            raise AbortedError("a view was replaced while the statement began; run it again")
        for source, schema in schemas.items():
            if self.connection.describe(source).schema != schema:
                raise AbortedError(f"the columns of {source} changed while the statement began; run it again")
        return {name: current[name] for name in views}

    def find_tables(self, names: set[str], check: list[str], small_rows: int | None = None) -> Tables:
        """Takes the names to ask for and to check, as `Tables` has them. A table with at most small_rows rows gets a version."""
        found = self.connection.brief_action("find_tables", quiet=True, names=sorted(names), check=check, small_rows=small_rows)
        described = {table["name"].removeprefix("default."): table for table in found.get("described", ())}
        views = views_of(found.get("plain_views", ()))
        return Tables(
            names=[name.removeprefix("default.") for name in found["names"]],
            asked=names | {source.partition(".")[2].lower() for view in views.values() for source in view.sources},
            views=views,
            checked=set(check),
            opened={name: self._with_source(self.connection.description_of(table)) for name, table in described.items()},
            captured=found.get("captured", {}) | {"result_warnings": found.get("result_warnings", ())},
            small={name: table["small"] for name, table in described.items() if "small" in table},
            fingerprint=found.get("fingerprint"),
        )

    def open_table(self, name: str) -> tuple[Description, Source]:
        return self._with_source(self.connection.describe(name))

    def _with_source(self, table: Description) -> tuple[Description, Source]:
        schema = pa.schema(map(without_float16, table.schema), table.schema.metadata)
        widened = frozenset(f.name for f, stored in zip(schema, table.schema, strict=True) if f != stored)
        return table, replace(table_source(self.connection, table, {}, self._progress), schema=schema, widened=widened, quiet=True)

"""Finds the tables of a query with one call, whose cost does not depend on how many others there are."""

from collections.abc import Collection
from dataclasses import dataclass, field

from ._connection import Description, Document
from ._node import Node
from ._plainviews import QUERY_NODES, PlainViews
from ._scan import Source
from ._sqlnames import lists_tables
from ._statement import Statement

_PLAIN_SOURCES = {"range", "generate_series", "unnest"}
_DUCKDB_VIEWS = ("duckdb_", "pg_", "pragma_", "sqlite_")


@dataclass(frozen=True)
class Tables:
    """Those of the caller's tables that matter to a statement. Names lack the default database."""

    names: list[str]
    asked: Collection[str] | None = None
    """The names, in lower case and without a database, for which all tables are listed. None stands for all names."""
    checked: Collection[str] = ()
    """Further full names, which are listed if they exist."""
    views: PlainViews = field(default_factory=dict)
    """The plain views that the statement may read, also through others."""
    opened: dict[str, tuple[Description, Source]] = field(default_factory=dict)
    """Has the tables that were asked for, unless they are many."""
    captured: Document = field(default_factory=dict)
    """The result of the action capture_offsets for those."""
    small: dict[str, Document] = field(default_factory=dict)
    """The versions of those that are small, and that the caller may read."""
    fingerprint: str | None = None
    """Changes with the rows, columns and warnings of the tables that were asked for."""

    def may_be_read(self, name: str) -> bool:
        return self.asked is None or name.split(".", 1)[-1].lower() in self.asked

    @property
    def names_with_views(self) -> list[str]:
        return [*self.names, *(name.removeprefix("default.") for name in self.views)]

    def missing(self, full_names: Collection[str]) -> set[str]:
        """Returns those of some tables that are known to be dropped or hidden."""
        known = {name for name in full_names if not name.startswith("kafka.") and (self.asked is None or name in self.checked)}
        return known - set(map(full_name, self.names))


def full_name(name: str) -> str:
    return name if "." in name else f"default.{name}"


def plain_names(statement: Statement) -> set[str] | None:
    """Returns the names that a query reads, in lower case and without a database.

    It is None for any other statement, and for a query that may read more, such as DuckDB's catalog.
    """
    if len(statement._document.get("statements", ())) != 1 or lists_tables(statement):
        return None
    if not all(map(_is_plain, statement.nodes)):
        return None
    return {name.lower() for _, name in statement.names()}


def _is_plain(node: Node) -> bool:
    match node.type:
        case "BASE_TABLE":
            path = "".join(node.get(part, "") for part in ("catalog_name", "schema_name", "table_name"))
            return ":" not in path and not node.table_name.lower().startswith(_DUCKDB_VIEWS)
        case "TABLE_FUNCTION":
            return node.call.get("function_name") in _PLAIN_SOURCES
        case "FUNCTION":
            return node.function != "json_serialize_plan"  # which binds a query of its own
        case str(kind) if kind.endswith("_NODE"):  # DuckDB 2 can have a write in a WITH clause
            return kind in QUERY_NODES
    return node.type != "SHOW_REF"

"""Finds the tables of a query with one call, whose cost does not depend on how many others there are."""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field

from tidemark._client.connection import Description, Document
from tidemark._client.scan import Source
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.statement import Statement

from .names import lists_tables
from .plainviews import QUERY_NODES, PlainViews

_PLAIN_SOURCES = {"range", "generate_series", "unnest"}
_DUCKDB_SCHEMAS = ("information_schema", "pg_catalog")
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


def plain_names(statement: Statement, is_replaced: Callable[[Node], bool] | None = None) -> set[str] | None:
    """Returns the names that a query reads, in lower case and without a database.

    It is None for any other statement, and for a query that may read more, such as DuckDB's catalog. is_replaced tells the
    tables of that catalog for which the caller has its own.
    """
    if len(statement.document.get("statements", ())) != 1 or (is_replaced is None and lists_tables(statement)):
        return None
    nodes = [node for node in statement.nodes if not (is_replaced and is_replaced(node))]
    if not all(map(_is_plain, nodes)):
        return None
    return {node.table_name.lower() for node in nodes if node.type == "BASE_TABLE"}


def described_names(statement: Statement) -> set[str] | None:
    """Returns the names in lower case for a query that reads nothing but their rows of information_schema, and otherwise None."""
    match statement.document.get("statements"):
        case [{"node": {"from_table": {"type": "BASE_TABLE"} as table, "where_clause": where}}]:
            is_listing = table.schema_name.lower() == "information_schema" and table.table_name.lower() in ("tables", "columns", "views")
        case _:
            return None
    if not is_listing or not where or table.get("column_name_alias") or plain_names(statement, lambda node: node is table) != set():
        return None
    for condition in where.arguments if where.type == "CONJUNCTION_AND" else [where]:
        names = [right.text for left, operator, right in condition.comparisons() if left.column == "table_name" and operator in ("=", "in")]
        is_tested = condition.type == "COMPARE_EQUAL" or (condition.type == "COMPARE_IN" and condition.arguments[0].column == "table_name")
        if is_tested and names and None not in names:
            return {name.lower() for name in names if name}
    return None


def _is_plain(node: Node) -> bool:
    match node.type:
        case "BASE_TABLE":
            path = "".join(node.get(part, "") for part in ("catalog_name", "schema_name", "table_name"))
            is_listing = node.schema_name.lower() in _DUCKDB_SCHEMAS or node.table_name.lower().startswith(_DUCKDB_VIEWS)
            return ":" not in path and not is_listing
        case "TABLE_FUNCTION":
            return node.call.get("function_name") in _PLAIN_SOURCES
        case "FUNCTION":
            return node.function != "json_serialize_plan"  # which binds a query of its own
        case str(kind) if kind.endswith("_NODE"):  # DuckDB can have a write in a WITH clause
            return kind in QUERY_NODES
    return node.type != "SHOW_REF"

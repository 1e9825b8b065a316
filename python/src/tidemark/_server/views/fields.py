"""Finds the structs whose new fields would change a query's result for the rows that exist, as they do in `item::JSON`.

Each struct gets a marker as a further field. In DuckDB's plan of the query, an expression that takes a marker and does not return it
has made something of the whole struct, unless it only selects a part.
"""

import json
import sys
from typing import Any

import pyarrow as pa

from tidemark._client.quoting import quote_name
from tidemark._engine.names import INTERNAL
from tidemark._engine.syntax.node import Node, walk

from .check import function_of
from .sql import Session

_SELECTORS = {"struct_extract", "struct_extract_at", "array_extract", "list_extract", "map_keys", "map_contains"}
_SELECTORS |= {"len", "length", "array_length", "cardinality", "count"}
_SELECTORS |= {"list_transform", "array_transform", "list_apply", "array_apply", "apply"}  # the lambda is judged itself
_NULL_TESTS = ("OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL")
# The plan has only the constant results of these.
_TYPE_FUNCTIONS = {"typeof", "pg_typeof", "get_type", "struct_keys"}


def path_of(parent: str, kind: pa.DataType, child: pa.Field) -> str:
    """Returns the path of a field within a value of a nested type."""
    return f"{parent}.{quote_name(child.name) if pa.types.is_struct(kind) else ''}"


def whole_structs(
    session: Session, text: str, trees: list[Node], sources: dict[str, pa.Schema]
) -> dict[str, list[str]]:
    """Returns the paths of those of each source. It binds the sources to other rows, unless they have no struct."""
    markers: dict[str, tuple[str, str]] = {}

    def marked(source: str, path: str, column: pa.Field) -> pa.Field:
        kind = column.type
        if pa.types.is_map(kind):
            entry = path_of(path, kind, kind.field(0))
            key, item = (marked(source, f"{entry}.{quote_name(each.name)}", each) for each in kind.field(0).type)
            return column.with_type(pa.map_(key, item))
        children = [marked(source, path_of(path, kind, each), each) for each in map(kind.field, range(kind.num_fields))]
        if pa.types.is_struct(kind):
            marker = f"{INTERNAL}marker{len(markers)}"
            markers[marker] = (source, path)
            # Its type names it too, since `item.*` makes it a column.
            return column.with_type(pa.struct([*children, pa.field(marker, pa.struct({marker: pa.int8()}))]))
        return column.with_type(pa.list_(children[0])) if children else column

    schemas = {
        name: pa.schema(marked(name, quote_name(column.name), column) for column in schema)
        for name, schema in sources.items()
    }
    if not markers:
        return {}
    for name, schema in schemas.items():
        session.bind(name, f"FROM {session.load(schema.empty_table())}")
    found: dict[str, list[str]] = {}
    for marker in sorted(_consumed(session, text, trees, set(markers))):
        source, path = markers[marker]
        found.setdefault(source, []).append(path)
    return found


def _consumed(session: Session, text: str, trees: list[Node], markers: set[str]) -> set[str]:
    """Returns all markers if it cannot tell."""
    if any(function_of(node) in _TYPE_FUNCTIONS for node in walk(trees)):
        return markers
    try:
        [(serialized,)] = session.cursor.execute("SELECT json_serialize_plan(?)", [text]).fetchall()
    except sys.modules["duckdb"].Error:
        return markers
    plan = json.loads(serialized, object_hook=Node)
    if plan["error"]:
        return markers

    def within(kind: Any) -> set[str]:
        return markers.intersection(str(node["first"]) for node in walk(kind) if "first" in node)

    consumed: set[str] = set()
    for node in walk(plan):
        if "expression_class" not in node or node.type in _NULL_TESTS or _name(node) in _SELECTORS:
            continue
        inputs = [*node.get("children", ()), node.child]
        consumed |= within([each.get("return_type") for each in inputs]) - within(node.get("return_type"))
    return consumed


def _name(expression: Node) -> str:
    """Returns the name of a bound function, without its schema."""
    return str(expression["qname"]["path"][-1] if "qname" in expression else expression.get("name", ""))

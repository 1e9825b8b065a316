"""Finds the catalog's columns behind those of a result. DuckDB has one type for text, name and regproc, so only their origin tells."""

from tidemark._engine.syntax.node import Node, walk
from tidemark._engine.syntax.parser import parse
from tidemark._engine.syntax.tree import select_list

_KEEP_TYPE = {"array_agg", "list", "unnest", "min", "max"}  # or that of the elements


def origins(text: str, names: list[str]) -> list[str]:
    """Takes the names of a query's columns, and returns those that they have in their tables. That of an expression is empty."""
    document = parse(text)
    if "statements" not in document:
        return names
    query = document.query
    aliased = {item.alias.lower(): item for node in walk(query) for item in node.select_list if item.alias}
    items = select_list(query)
    if len(items) == len(names) and all(item.kind != "STAR" for item in items):
        return [_origin(item, aliased) for item in items]
    return [_origin(Node({"class": "COLUMN_REF", "column_names": [name]}), aliased) for name in names]


def _origin(item: Node, aliased: dict[str, Node]) -> str:
    match item.kind:
        case "COLUMN_REF":
            name: str = item.column_names[-1].lower()
            others = {alias: each for alias, each in aliased.items() if alias != name}
            return _origin(aliased[name], others) if name in aliased else name
        case "FUNCTION" if item["function_name"] in _KEEP_TYPE and item.arguments:
            return _origin(item.arguments[0], aliased)
        case "SUBQUERY" if item.subquery_type == "SCALAR":
            query = item.query
            inner = query.from_table.query
            if inner and select_list(query)[0].kind == "CASE":  # as DuckDB parses ARRAY(query)
                query = inner
            return "".join(_origin(first, aliased) for first in select_list(query)[:1])
    return ""

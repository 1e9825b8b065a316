"""DuckDB names a column without an alias by its whole expression, and PostgreSQL by its function or column."""

from collections.abc import Iterator

from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import Tree, expands, select_list

from .session import Session

_NO_NAME = "?column?"
_SEVERAL = "*"
_FUNCTIONS = {"count_star": "count", "list_value": "array", "trim": "btrim"}
_RENAMED_BY_PARSER = ("extract", "percentile_cont", "percentile_disc")


def result_names(tree: Tree) -> list[str]:
    """Returns what `renamed` needs to know of a query. Aliases would do too, but would change what its ORDER BY means."""
    items = select_list(tree.query)
    return [_SEVERAL if _is_several(item) else "" if _has_name(item) else _name(tree, item) for item in items]


def renamed(columns: list[str], names: list[str]) -> list[str]:
    """Takes DuckDB's names of a result, and those of `result_names`. Between two stars, DuckDB's stay."""
    if _SEVERAL in names:
        first, last = names[: names.index(_SEVERAL)], names[len(names) - names[::-1].index(_SEVERAL) :]
        names = [*first, *[""] * (len(columns) - len(first) - len(last)), *last]
    if len(names) != len(columns):  # as when a struct is unnested
        return columns
    return [name or column for name, column in zip(names, columns, strict=True)]


def name_columns(tree: Tree, session: Session) -> None:
    """Gives aliases to the columns that other queries read: those of subqueries, and of the result if it becomes a table.

    Where a subquery lacks a column, both systems look for it in the outer query, so another name can be another answer.
    """
    uses_duckdbs = any(token.is_name and "(" in token.text for token in tree.statement.tokens)  # as in "count_star()"
    for query in () if uses_duckdbs else _sources(tree):
        _add_aliases(tree, query, {_NO_NAME})
    if session.names_are_stored:
        _add_aliases(tree, tree.query, set())
    for query in tree.nodes if session.corrects_calls else ():
        _name_for_order(tree, query)
        aliases = {item.alias for item in query.select_list if item.alias}
        if query is not tree.query and len(set(map(str.lower, aliases))) < len(aliases):
            session.notices.add("names that differ only in their case stand for the same column here; rename one")


def _name_for_order(tree: Tree, query: Node) -> None:
    """ORDER BY prefers a column of the result, also one that has its name from the operand of a cast."""
    keys = {order.expression.column for each in query.modifiers for order in each.orders if len(order.expression.column_names) == 1}
    if any(item.kind == "CAST" and not item.alias and _name(tree, item).lower() in keys for item in query.select_list):
        _add_aliases(tree, query, {_NO_NAME})


def _sources(tree: Tree) -> Iterator[Node]:
    """Yields the queries in FROM and WITH."""
    for node in tree.nodes:
        if node.type == "SUBQUERY" and "class" not in node:
            yield node.query
        for _, query, _ in node.named_queries:
            yield query


def _add_aliases(tree: Tree, query: Node, left_out: set[str]) -> None:
    """A column whose name is taken keeps DuckDB's. PostgreSQL would refuse to read or store it."""
    items = [item for item in select_list(query) if not _is_several(item)]
    taken = left_out | {item.alias.lower() or item.column for item in items}
    for item in items:
        name = _name(tree, item)
        if name.lower() not in taken:
            taken.add(name.lower())
            item["alias"] = name
            tree.will_change(item)


def _is_several(item: Node) -> bool:
    return item.kind != "SUBQUERY" and expands(item)


def _has_name(item: Node) -> bool:
    return bool(item.alias) or item.kind == "COLUMN_REF"


def _name(tree: Tree, item: Node) -> str:
    name: str = item.alias
    if name:
        return name
    match item.kind:
        case "COLUMN_REF":
            name = item.column_names[-1]
        case "CAST" | "COLLATE":
            name = _name(tree, item.child)
        case "FUNCTION" if (written := tree.word(tree.index(item))) in _RENAMED_BY_PARSER and not item["is_operator"]:
            name = written
        case "FUNCTION" | "WINDOW" if not item.get("is_operator"):
            name = _FUNCTIONS.get(item["function_name"]) or item["function_name"]
        case "CASE":
            name = "array" if tree.index(item) is None else "case"  # the parser makes one of ARRAY(query)
        case "SUBQUERY" if item.subquery_type == "SCALAR":
            name = "".join(_name(tree, first) for first in select_list(item.query)[:1])
        case "SUBQUERY" if item.subquery_type == "EXISTS":
            name = "exists"
        case "OPERATOR":
            name = {"OPERATOR_COALESCE": "coalesce", "ARRAY_CONSTRUCTOR": "array"}.get(item.type, "")
    return name or _NO_NAME

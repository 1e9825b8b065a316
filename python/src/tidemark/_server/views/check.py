"""Refuses the queries whose result depends on more than the rows of their tables, since no view could equal them."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from itertools import pairwise
from typing import Any

from tidemark._client.errors import InvalidError
from tidemark._engine.plainviews import TABLE_FUNCTIONS
from tidemark._engine.syntax.node import Node, walk
from tidemark._engine.syntax.parser import evaluate, parse, tokenize
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.tree import Tree, expression

# DuckDB's catalog does not tell these from the functions that depend only on the time zone, which a view keeps.
_UNSTABLE = {"now", "today", "in_search_path", "getvariable", "getenv", "version", "session_user", "user"}
_UNSTABLE_PREFIXES = ("current_", "get_current_", "transaction_", "txid_")
CLOCK_COLUMNS = {"current_date", "current_time", "current_timestamp", "localtime", "localtimestamp"}
_SESSION_COLUMNS = {"current_catalog", "current_schema"}
_APPROXIMATE = {"approx_quantile", "approx_top_k", "reservoir_quantile"}
_JOINING_TEXTS = {"string_agg", "group_concat", "listagg"}
_ORDERED = {"first", "last", "any_value", "arbitrary", "list", "array_agg", *_JOINING_TEXTS}
_POSITIONAL = {"row_number", "ntile", "lag", "lead", "first_value", "last_value", "nth_value"}
_TIED = {"mode", "min_by", "max_by", "argmin", "argmax", "arg_min", "arg_max", "arg_min_null", "arg_max_null"}
_TIES_NOTE = (
    "Where rows tie in an order, any of them may be chosen, and verify may choose another. End each order with a key."
)


@dataclass(frozen=True)
class Functions:
    """The names of DuckDB's functions of some kinds, and of the macros that call them."""

    unstable: set[str]
    aggregates: set[str]
    ordered: set[str]
    unnesting: set[str]


@cache
def functions() -> Functions:
    query = "SELECT DISTINCT lower(function_name), function_type, stability, macro_definition FROM duckdb_functions()"
    catalog = evaluate(query)
    calls: dict[str, set[str]] = {}
    for name, kind, _, definition in catalog:
        if kind == "macro":
            words = [token.text.lower() for token in tokenize(definition)]
            called = {word for word, after in pairwise(words) if after == "("}
            calls.setdefault(name, set()).update(called | CLOCK_COLUMNS.intersection(words))
    own_rows = {name for name, kind, _, text in catalog if kind == "macro" and "SELECT " in text}

    def with_macros(names: set[str], but: set[str]) -> set[str]:
        more = {name for name, called in calls.items() if called & names} - names - but
        return with_macros(names | more, but) if more else names

    unstable = {
        name for name, _, stability, _ in catalog if stability == "VOLATILE" or name.startswith(_UNSTABLE_PREFIXES)
    }
    unstable.remove("error")
    return Functions(
        unstable=with_macros(unstable | _UNSTABLE | CLOCK_COLUMNS, set()),
        aggregates=with_macros({name for name, kind, _, _ in catalog if kind == "aggregate"}, own_rows),
        ordered=with_macros(_ORDERED, own_rows),
        unnesting=with_macros({"unnest", "unlist"}, own_rows),
    )


def function_of(node: Node) -> str:
    """Returns the name of the function that an expression calls, or nothing. A window is no such call."""
    return node.function if node.kind == "FUNCTION" else ""


def is_aggregate(node: Node) -> bool:
    return function_of(node) in functions().aggregates


def is_unnest(node: Node) -> bool:
    return function_of(node) in functions().unnesting


def walk_own(tree: Any) -> Iterator[Node]:
    """Yields the objects of a tree, but none inside of a query that is part of it."""
    pending = [tree]
    while pending:
        value = pending.pop()
        if isinstance(value, Node):
            yield value
            pending += reversed(value.values()) if value is tree or "cte_map" not in value else ()
        elif isinstance(value, list):
            pending += reversed(value)


def with_ordered_texts(statement: Statement) -> Statement:
    """Makes each string_agg without an order sort its values. Returns the same statement if it has none."""
    if _JOINING_TEXTS.isdisjoint(statement.words) or not (document := parse(statement.text, is_verbose=True)).query:
        return statement
    tree = Tree(statement, document)
    for node in tree.calls(*_JOINING_TEXTS):
        if node.kind == "FUNCTION" and node.arguments and not (node.get("order_bys") or Node()).orders:
            value = node.arguments[0]
            key = "CAST($1 AS VARCHAR)" if value.kind == "CONSTANT" else "$1"
            tree.will_change(node)
            node["order_bys"] = expression(f"string_agg('' ORDER BY {key})", value)["order_bys"]
    return Statement(tree.text()) if tree.is_changed else statement


def check_deterministic(trees: list[Node], columns: set[str]) -> list[str]:
    """Returns notes on what cannot be checked. columns has the names of the tables' columns, in lower case."""
    has_ties = False
    for node in walk(trees):
        if node.get("sample"):
            raise InvalidError("a view cannot take a sample, which differs each time; filter by hash(key) % n instead")
        if node.kind == "PARAMETER":
            raise InvalidError("the query of a view has no parameters")
        if node.type == "SHOW_REF":
            raise InvalidError("a view reads rows, not DESCRIBE, SHOW or SUMMARIZE")
        if node.type == "TABLE_FUNCTION" and function_of(node.call) not in TABLE_FUNCTIONS:
            raise InvalidError(
                f"a view reads tables and {', '.join(TABLE_FUNCTIONS)}, not {function_of(node.call)}"
            )
        if node.ref_type == "POSITIONAL":
            raise InvalidError("the rows of a table have no order, so a view cannot use POSITIONAL JOIN")
        if node.kind == "COLUMN_REF" and (name := ".".join(node.column_names).lower()) not in columns:
            _check_stable(name, name in CLOCK_COLUMNS | _SESSION_COLUMNS)
        if node.kind in ("FUNCTION", "WINDOW"):
            has_ties |= _check_call(node)
        if node.modifiers and not _has_one_row(node):
            has_ties |= _check_modifiers(node.modifiers)
    return [_TIES_NOTE] if has_ties else []


def _check_stable(name: str, is_unstable: bool) -> None:
    if is_unstable:
        raise InvalidError(
            f"a view cannot use {name}, whose value changes while the rows do not. "
            "Use it in the query that reads the view; for recent rows, group the view by a time bucket"
        )


def _check_call(node: Node) -> bool:
    """Reports whether ties in an order can change the result."""
    name = node.function
    _check_stable(name, name in functions().unstable or (name == "age" and len(node.arguments) == 1))
    if name in _APPROXIMATE:
        raise InvalidError(
            f"the result of {name} depends on the order of the rows; use an exact function, such as quantile_cont"
        )
    counts_rows = "ROWS" in f"{node.get('start')} {node.get('end')}"
    if name in functions().ordered or name in _POSITIONAL or counts_rows:
        if not (node.orders or node.get("arg_orders") or (node.get("order_bys") or Node()).orders):
            raise InvalidError(f"the rows of a table have no order, so {name} needs an ORDER BY in a view")
        return True
    return name in _TIED


def _has_one_row(node: Node) -> bool:
    """Reports whether a query or an item of FROM certainly has no second row, so that its order does not matter."""
    if node.type == "SUBQUERY":
        return _has_one_row(node.query)
    if node.type == "JOIN":
        return node.join_type == "INNER" and _has_one_row(node.left) and _has_one_row(node.right)
    if node.type != "SELECT_NODE" or node["group_sets"] or node.groups_by_all:
        return False
    items = list(walk_own(node.select_list))
    return not any(map(is_unnest, items)) and (any(map(is_aggregate, items)) or _has_one_row(node.from_table))


def _check_modifiers(modifiers: list[Node]) -> bool:
    chooses = any(each.type.startswith("LIMIT") or each.get("distinct_on_targets") for each in modifiers)
    if chooses and not any(each.type == "ORDER_MODIFIER" for each in modifiers):
        raise InvalidError("the rows of a table have no order, so LIMIT and DISTINCT ON need an ORDER BY in a view")
    return chooses

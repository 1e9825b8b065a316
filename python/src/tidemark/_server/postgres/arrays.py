"""The passes for arrays that are cast to text, or unnested side by side."""

import re

import pyarrow as pa

from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.parser import VARIABLE
from tidemark._engine.syntax.tree import Tree, type_of_cast

from .functions import steps
from .numbers import DECIMAL, WHOLE_NUMBERS, is_cast_to_text
from .session import Session

_DIFFERENCE = "the text of an array is [1, 2] here, and {1,2} in PostgreSQL"
_MAKES_LISTS = re.compile(r"(?i).*(array|list|split|_all|keys|values|range|series|quantile).*")
_SAME_TEXT = {*WHOLE_NUMBERS, "VARCHAR", "UUID", "DATE", "TIME", "TIMESTAMP", "TIMESTAMP WITH TIME ZONE"}
_ELEMENT = rf"""CASE WHEN {VARIABLE} IS NULL THEN 'NULL'
    WHEN regexp_matches({VARIABLE}, '(?i)^(null)?$|[{{}},"\\\s\v]') THEN '"' || regexp_replace({VARIABLE}, '["\\]', '\\\0', 'g') || '"'
    ELSE {VARIABLE} END"""
_IN_BRACES = steps(
    f"texts := list_transform(CAST($1 AS VARCHAR[]), lambda {VARIABLE}: {_ELEMENT})",
    "if(len(@texts) = 0, '{}', '{' || list_aggregate(@texts, 'string_agg', ',') || '}')",
)


def unnest_together(tree: Tree, _: Session) -> None:
    """In FROM, DuckDB unnests only one array. In a select list it fills the shorter ones with nulls, as PostgreSQL does."""
    for table in tree.nodes:
        if table.type != "TABLE_FUNCTION" or table.call.function != "unnest":
            continue
        arrays = table.call.arguments
        if len(arrays) < 2 or any(each.alias for each in arrays):  # as in recursive := true
            continue
        operands = [f"${number}" for number in range(1, len(arrays) + 1)]
        columns = [f"unnest({each}) AS unnest" for each in operands]
        if table["with_ordinality"] == "WITH_ORDINALITY":
            lengths = ", ".join(f"len({each})" for each in operands)
            columns.append(f"unnest(range(1, 1 + greatest({lengths}))) AS ordinality")
        tree.replace_table(table, f"(SELECT {', '.join(columns)})", *arrays)


def print_arrays(tree: Tree, session: Session) -> None:
    casts = [node for node in tree.nodes if is_cast_to_text(node) and not _reads_brackets(tree.parent(node))]
    if not casts or session.objects.has_tables or not _may_have_lists(tree, session):
        return
    type_of = tree.types(node.child for node in casts)
    for node, kind in [(node, type_of(node.child) or "") for node in casts]:
        if not kind.endswith("[]"):
            continue
        element = kind.removesuffix("[]")
        if element not in _SAME_TEXT and not DECIMAL.fullmatch(element):
            session.notices.add(f"{_DIFFERENCE}; to choose its form, use array_to_string")
        elif session.follows(_DIFFERENCE):
            tree.replace(node, _IN_BRACES, node.child)


def _reads_brackets(node: Node) -> bool:
    """Reports whether a cast makes an array of a text again, as in tags::text::int[]."""
    return node.kind == "CAST" and "".join(type_of_cast(node)).endswith(("[]", "JSON"))


def _may_have_lists(tree: Tree, session: Session) -> bool:
    """Spares most statements the plan that tells the types."""
    if "[" in tree.statement.words or any(_MAKES_LISTS.fullmatch(node.function or node.type) for node in tree.nodes):
        return True
    return any(pa.types.is_nested(column.type) for table in session.described().values() for column in table.schema)

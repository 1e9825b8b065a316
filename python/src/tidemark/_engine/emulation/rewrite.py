"""Rewrites a query for its emulated types. Every interface and every view runs the result, which is plain SQL of DuckDB."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from tidemark._engine.checks.hidden import unnamed
from tidemark._engine.checks.texttypes import TextType, TypedTable, text_types
from tidemark._engine.checks.warnings import may_read
from tidemark._engine.errors import NotSupportedError
from tidemark._engine.syntax.lineage import Lineage
from tidemark._engine.syntax.parser import parse
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.tree import Tree

from .clauses import group_values, merge_equal_rows, sort_values, spell_out_joins
from .comparisons import compare_values, spell_out_choices, unnest_subqueries
from .intervals import compute_intervals
from .lists import compare_elements, sort_distinct_elements
from .padding import handle_padding
from .values import Values, mark_selected_texts


def emulate_types(
    tree: Tree,
    tables: Mapping[str, TypedTable],
    search_path: Sequence[str] = (),
    parameters: Mapping[str, Any] | None = None,
    frames: Mapping[str, str] | None = None,
    only: str = "",
) -> None:
    """tables has full names, and frames is as for `Lineage`. With only, the other types stay as they are.

    The columns of the result keep their names and their texts. A second call changes nothing. What it cannot rewrite is left for
    `TextComparisons` to find.
    """
    types = {key: kind for key, kind in text_types(tables).items() if kind.emulated and only in ("", kind.name) and may_read(tree.statement, key.column)}
    if not types:
        return
    columns = {name: _shown(table, tree.statement) for name, table in tables.items()}
    values = Values(lambda: Lineage(tree, columns, search_path, frames), types, parameters or {})
    kinds = types.values()
    steps: list[Callable[[Values], None]] = [unnest_subqueries]
    if any(each.ignores_case for each in kinds):
        steps.append(mark_selected_texts)
    if any(each.name == "interval" for each in kinds):
        steps.append(compute_intervals)
    if not all(each.keeps_order for each in kinds):  # the first ones leave comparisons and orders for the others
        steps += [spell_out_choices, spell_out_joins, merge_equal_rows, sort_distinct_elements, sort_values]
    steps += [compare_values, compare_elements]
    if not all(each.keeps_equality for each in kinds):
        steps.append(group_values)
    if any(each.padded for each in kinds):
        steps.append(handle_padding)
    for step in steps:
        values.refresh()
        step(values)
    tree.find_nodes()


def _shown(table: TypedTable, statement: Statement) -> list[str]:
    hidden = unnamed(table.hidden_columns, [statement])
    return [name for name in table.schema.names if name not in hidden]


def emulated(statement: Statement, tables: Mapping[str, TypedTable]) -> Statement:
    """Is `emulate_types` for the query of a view. Returns the same statement if nothing changes."""
    if not any(table.text_types for table in tables.values()) or not (document := parse(statement.text, is_verbose=True)).query:
        return statement
    tree = Tree(statement, document)
    emulate_types(tree, tables)
    return Statement(tree.text()) if tree.is_changed else statement


def refusals(found: Iterable[TextType]) -> list[str]:
    """Takes the types that a rewritten query still compares as text. The others get only a warning."""
    return sorted(each.warning() for each in found if each.emulated and not each.padded)


def refuse_text_comparisons(found: Iterable[TextType]) -> None:
    if refused := refusals(found):
        raise NotSupportedError(refused[0])

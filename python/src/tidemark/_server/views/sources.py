"""Keeps the hidden columns of other views out of a view's stars, and finds the origins of its columns."""

from collections.abc import Mapping
from dataclasses import asdict, replace

import pyarrow as pa

from tidemark._client.connection import Document
from tidemark._engine.checks.collations import collated_origins
from tidemark._engine.checks.hidden import exclude_from_stars, unnamed
from tidemark._engine.checks.texttypes import text_types, tracer_for
from tidemark._engine.syntax.lineage import Lineage, Source, Stored
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.parser import parse
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.tree import Tree
from tidemark._engine.syntax.withclause import inlined
from tidemark._server.formulas import Formula

from .columns import used_columns
from .shape import Table
from .sql import Session, listed


def lineage_of(session: Session, statement: Statement, tables: Mapping[str, Table]) -> Lineage:
    tree = Tree(statement, parse(statement.text, is_verbose=True), lambda: session.cursor)
    return Lineage(tree, {name: table.schema.names for name, table in tables.items()})


def without_unnamed(table: Table, statement: Statement) -> Table:
    """Leaves out the hidden columns that a query does not name, except those of the key, which rounds need."""
    left_out = set(unnamed(table.hidden_columns, [statement])) - set(table.key)
    return replace(table, schema=pa.schema(each for each in table.schema if each.name not in left_out))


def without_hidden(session: Session, statement: Statement, tables: Mapping[str, Table]) -> Statement:
    """Returns the same statement unless it would use hidden columns that the tables have, other than by their names.

    The result needs nothing but DuckDB, so a node of an earlier release can run its rounds.
    """
    hidden = {name: [each for each in table.hidden_columns if each in table.schema.names] for name, table in tables.items()}
    if not any(hidden.values()):
        return statement
    lineage = lineage_of(session, statement, tables)
    tree = lineage.tree
    used = _columns_read(lineage, tables)
    exclude_from_stars(lineage, hidden)
    for item in tree.nodes:
        name = lineage.table_of(item)
        left_out = unnamed(hidden.get(name, []), [statement])
        if not left_out or set(left_out).isdisjoint(used[name]):
            continue
        _select_from(tree, item, name, f"* EXCLUDE ({listed(left_out)})")
    return Statement(tree.text()) if tree.is_changed else statement


def without_later_columns(tree: Tree, tables: Mapping[str, Table]) -> None:
    """Limits each table to the columns that a plain view uses, if one that is added later could change the view's rows."""
    tables = {name: without_unnamed(table, tree.statement) for name, table in tables.items()}
    lineage = Lineage(tree, {name: table.schema.names for name, table in tables.items()})
    if not _depends_on_absent_columns(lineage):
        return
    used = _columns_read(lineage, tables)
    exclude_from_stars(lineage, {name: [each for each in table.hidden_columns if each in used[name]] for name, table in tables.items()})
    for item in tree.nodes:
        if name := lineage.table_of(item):
            _select_from(tree, item, name, listed(used[name]))


def _depends_on_absent_columns(lineage: Lineage) -> bool:
    """Finds a natural join, a star whose rows are compared, and a subquery that names an outer column without its table."""
    tree = lineage.tree
    has_star = any(node.kind == "STAR" for node in tree.nodes)
    for node in tree.nodes:
        is_union_all = node.get("setop_all") and "UNION" in node["setop_type"]
        compares_rows = node.type == "DISTINCT_MODIFIER" or node.groups_by_all or (node.branches and not is_union_all)
        if node.ref_type == "NATURAL" or (has_star and compares_rows):
            return True
        if len(node.column_names) == 1 and any(outer.kind == "SUBQUERY" for outer in tree.ancestors(node)):
            own = lineage.outputs(tree.query_of(node).from_table)
            if node.column not in [each.name for each in own]:
                return True
    return False


def _columns_read(lineage: Lineage, tables: Mapping[str, Table]) -> dict[str, list[str]]:
    query, *recursive = inlined(lineage.tree.query)
    if recursive:
        return {name: list(table.schema.names) for name, table in tables.items()}
    return used_columns(query, {name: replace(table, key=[]) for name, table in tables.items()}, lineage.table_of)


def _select_from(tree: Tree, item: Node, name: str, columns: str) -> None:
    """Puts a subquery in the place of the table with a full name."""
    table = item.but(alias="", column_name_alias=[])
    item["alias"] = item.alias or item.table_name
    tree.replace_table(item, f"(SELECT {columns} FROM t)")
    item.query["from_table"] = table
    for reference in tree.nodes:  # a subquery has no database
        if ".".join(reference.column_names[-3:-1]).lower() == name.lower():
            reference["column_names"] = reference.column_names[-2:]


def describe_columns(lineage: Lineage, tables: Mapping[str, Table], names: list[str], types: list[str]) -> Document:
    """Returns the server's lineage of a result.

    It has the stored columns that its text columns repeat or have their collation from, the floats that are quotients, and the numbers made of retyped columns.
    """
    outputs = lineage.outputs(lineage.tree.query)
    origins = {}
    quotients = []
    retyped = []
    declared = text_types(tables)
    has_retyped = any(table.retyped for table in tables.values())
    for at, (name, kind) in enumerate(zip(names, types, strict=True)):
        own = outputs[at : at + 1] if len(outputs) == len(names) else [each for each in outputs if each.name == name.lower()]
        sources = [each for output in own for each in output.sources]
        found = tracer_for(lineage, declared).origins(sources)
        stored = [each for each in found if isinstance(each, Stored) and (each not in declared or declared[each].fits(found))]
        stored = stored or collated_origins(lineage, declared, sources)
        if stored and kind.startswith("VARCHAR"):
            origins[name] = list(map(asdict, dict.fromkeys(stored)))
        if kind == "DOUBLE" and any(_is_quotient(lineage, tables, each) for each in sources):
            quotients.append(name)
        if has_retyped and any(_is_retyped(lineage, tables, each) for each in sources):
            retyped.append(name)
    return {"origins": origins, "quotients": quotients, "retyped": retyped}


def _is_retyped(lineage: Lineage, tables: Mapping[str, Table], value: Source) -> bool:
    columns = [value] if isinstance(value, Stored) else Formula(value, lineage).columns
    return any(each.column in tables[each.table].retyped for each in columns)


def _is_quotient(lineage: Lineage, tables: Mapping[str, Table], value: Source) -> bool:
    """Reports whether a float comes from dividing exact numbers, in this view or in one that it reads."""
    if isinstance(value, Stored):
        return value.column in tables[value.table].quotients
    formula = Formula(value, lineage)
    if any(_is_quotient(lineage, tables, each) for each in formula.columns):
        return True
    if not {"FLOAT", "DOUBLE"}.isdisjoint(map(lineage.tree.types(formula.terms), formula.terms)):
        return False
    return bool(formula.quotients)

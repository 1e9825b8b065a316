"""The pass for DESC, which puts nulls first in PostgreSQL and last in DuckDB."""



from ..._node import Node
from ..._tree import Tree
from .session import Session

_NEVER_NULL = {"count", "count_star", "row_number", "rank", "dense_rank"}


def place_nulls(tree: Tree, session: Session) -> None:
    for order in tree.nodes:
        if order.type != "DESCENDING" or order["null_order"] != "ORDER_DEFAULT" or not _may_be_null(tree, session, order):
            continue
        if session.follows(
            "DESC without NULLS FIRST or NULLS LAST puts nulls last here, and first in PostgreSQL"
        ):
            tree.will_change(order)
            order["null_order"] = "NULLS FIRST"


def _may_be_null(tree: Tree, session: Session, order: Node) -> bool:
    """Knows only counts, and the required columns of a query's single table."""
    query = tree.query_of(order)
    value = order.expression
    if tree.parent(tree.parent(order)) is query:
        items = query.select_list
        for number, item in enumerate(items, 1):
            is_counted = value.integer == str(number) and not any(each.kind == "STAR" for each in items)
            if is_counted or [item.alias.lower()] == [name.lower() for name in value.column_names]:
                value = item
                break
    if session.follows_postgres or value.function in _NEVER_NULL:
        return value.function not in _NEVER_NULL
    table = query.from_table
    if table.type != "BASE_TABLE" or len(query["group_sets"]) > 1:
        return True
    return value.column not in session.required_columns(table.table_name)

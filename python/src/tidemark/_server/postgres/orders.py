"""The pass for DESC, which puts nulls first in PostgreSQL and last in DuckDB.

Most such orders meet no null, and deserve no notice. So a query counts the nulls that it sorts, in a sequence.
"""

from tidemark._client.quoting import quote_name, quote_text
from tidemark._engine.names import INTERNAL
from tidemark._engine.syntax.lineage import Lineage, Source, Stored
from tidemark._engine.syntax.node import Node, walk
from tidemark._engine.syntax.tree import Tree, expression, sql_of_query

from .session import Session

DIFFERENCE = "DESC without NULLS FIRST or NULLS LAST puts nulls last here, and first in PostgreSQL"
SEQUENCE = f"memory.main.{quote_name(INTERNAL + 'nulls')}"
NEXT_VALUE = f"nextval({quote_text(SEQUENCE)})"

_NEVER_NULL = {"count", "count_star", "row_number", "rank", "dense_rank"}
_NULL_ONLY_OF_NULLS = {"+", "-", "*", "round", "abs", "lower", "upper", "length", "date_trunc"}
_WITHIN_GROUP = {"quantile_cont", "quantile_disc", "quantile", "mode"}  # these ignore nulls, and take only one key
_TOTALS = {"sum", "avg", "min", "max"}
_COUNT = f"CASE WHEN $1 THEN {NEXT_VALUE} > 0 ELSE true END"  # which is always true


def place_nulls(tree: Tree, session: Session) -> None:
    for order in tree.nodes:
        if order.type != "DESCENDING" or order["null_order"] != "ORDER_DEFAULT":
            continue
        call = tree.parent(tree.parent(order))
        if call.get("order_bys") is tree.parent(order) and call.function in _WITHIN_GROUP:
            continue
        lineage = session.lineage(tree)
        if not any(_may_be_null(session, lineage, each, tree.query_of(order)) for each in lineage.sorted_by(order)):
            continue
        if session.follows_postgres:
            tree.will_change(order)
            order["null_order"] = "NULLS FIRST"
        else:
            session.open_orders.append(order)


def _may_be_null(session: Session, lineage: Lineage, value: Source, query: Node) -> bool:
    """Knows counts. Without the setting, it also knows what a query computes from the required columns of its own tables."""
    if isinstance(value, Node) and value.function in _NEVER_NULL:
        return False
    items, joins = query.from_table.joined()
    adds_nulls = len(query.get("group_sets", ())) > 1 or any(each.join_type != "INNER" or each.ref_type == "POSITIONAL" for each in joins)
    if session.follows_postgres or adds_nulls or not all(map(lineage.table_of, items)):
        return True
    if isinstance(value, Stored):
        table = session.described()[value.table]
        return value.column not in table.primary_key and table.schema.field(value.column).nullable
    if value.kind == "CONSTANT":
        return value.text is None and not value.integer and not value.is_fraction
    operands: list[Source] = []
    if value.kind == "COLUMN_REF":
        operands += [each for each in lineage.referred(value) if isinstance(each, Stored)]
    elif value.function in _NULL_ONLY_OF_NULLS or (value.kind == "FUNCTION" and value.function in _TOTALS and not value["filter"]):
        operands += value.arguments  # a total of no rows is the only row, so its place does not matter
    elif value.type == "OPERATOR_COALESCE":
        operands += value.arguments[-1:]
    return not operands or any(_may_be_null(session, lineage, each, query) for each in operands)


def count_nulls(tree: Tree, session: Session) -> bool:
    """Makes the open orders advance SEQUENCE if they meet a null. Reports false if one cannot; DuckDB refuses some others."""
    tree.find_nodes()
    lineage = session.lineage(tree)
    tests = [(order, _null_test(lineage, order)) for order in session.open_orders]
    windows: dict[int, tuple[Node, Node]] = {}
    for order, is_null in tests:
        holder = tree.parent(order)
        if is_null is None:
            return False
        if holder.kind == "WINDOW":
            _, earlier = windows.get(id(holder), (holder, expression("false")))
            windows[id(holder)] = holder, expression("$1 OR $2", earlier, is_null)
        elif not _search_lake(session, lineage, order, is_null):
            tree.will_change(holder)
            # As a later key, it would miss the rows that DuckDB skips by the first.
            holder.orders.insert(0, order.but(expression=expression(_COUNT, is_null)))
    for window, is_null in windows.values():  # DuckDB allows no sequence in the order of a window
        has_null = expression("bool_or($1) OVER ()", is_null).but(partitions=window.partitions)
        tree.replace(window, f"CASE WHEN {_COUNT} THEN $2 END", has_null, window)
    return True


def _null_test(lineage: Lineage, order: Node) -> Node | None:
    """Returns the condition that the key of an order is null."""
    query = lineage.tree.query_of(order)
    key = order.expression
    selected = [item for item in query.select_list if any(item is each for each in lineage.sorted_by(order))]
    is_in_star = key.integer and any(item.kind == "STAR" for item in query.select_list)
    if key.kind == "STAR" or is_in_star or query.branches or len(selected) > 1:
        return None
    if selected:
        key = selected[0].but(alias="")
    if key.integer or any(each.function == "unnest" for each in walk(key)):
        return None
    return expression("$1 IS NULL", key)


def _search_lake(session: Session, lineage: Lineage, order: Node, is_null: Node) -> bool:
    """Looks for a null with a second query, if the first sorts the rows of a lake. Both can then skip most files."""
    tree = lineage.tree
    query = tree.query
    table = session.described().get(lineage.table_of(query.from_table))
    if not table or not table.options.get("lake") or tree.parent(tree.parent(order)) is not query:
        return False
    is_plain = all(item.kind in ("STAR", "COLUMN_REF") for item in [*query.select_list, *is_null.arguments])
    if not is_plain or query.groups or query.qualify or query.named_queries:
        return False
    condition = expression("$1 AND $2", is_null, query.where or expression("true"))
    search = expression("(SELECT 1 LIMIT 1)").query.but(from_table=query.from_table, where_clause=condition)
    session.null_searches.append(sql_of_query(search))
    return True

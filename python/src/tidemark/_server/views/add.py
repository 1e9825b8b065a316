"""Writes the SQL of the plan add, which keeps a total for each aggregate of a query and adjusts it by the changed rows."""

from dataclasses import dataclass

from tidemark._client.quoting import quote_name
from tidemark._engine.syntax.node import Node, walk

from .average import Average
from .check import function_of, is_aggregate, is_unnest
from .shape import Relation, Select, Shape, UnsupportedError, query_of, reference_to, rewritten, sql_of, sql_of_query
from .sql import PARTS, Session, unused_name

# These cannot take a row back without reading the others, so they suit only a log.
_ONLY_GROWING = ("min", "max", "bool_and", "bool_or")
_ALL_ROWS = "count(*)"


@dataclass
class Totals:
    """The SQL of a round. Its parts are rows with a column for each group and each total, which `merge` combines."""

    added: str  # the parts for the rows of the main table
    removed: str  # a select list that turns such parts into those that take the rows back
    stored: str  # a select list that gives the parts for rows of the view
    groups: str  # a select list that gives the view's columns for the groups of parts
    merge: str  # the view's rows, with the totals that are no column of the query


@dataclass
class _Total:
    function: str
    name: str  # in the parts
    count: _Total | None = None  # of a sum that can become null again
    column: str = ""  # of the view


def plan_totals(session: Session, shape: Shape, result: Relation, names: list[str], is_counted: bool) -> Totals:
    """names are the result's column names. Raises UnsupportedError unless the query consists of such totals.

    is_counted adds the counts that tell when a group of a log has no row left, and a sum no value.
    """
    select = result.select
    main = shape.reads[0]
    if select is None or select.groups is None:
        raise UnsupportedError("")
    node = select.node
    if node.having or node.qualify or len(main.divisions) > 1 or any(map(is_unnest, walk(select.items))):
        raise UnsupportedError("it has HAVING, DISTINCT, a window, unnest or a second GROUP BY")
    found = [select.position(group) for group in select.groups]
    if None in found:
        raise UnsupportedError("it groups by something that it does not select")
    planner = _Planner(
        select, [at for at in dict.fromkeys(found) if at is not None], bool(shape.tables[main.table].key)
    )
    return planner.plan(session, names, is_counted)


class _Planner:
    def __init__(self, select: Select, positions: list[int], can_shrink: bool) -> None:
        self._select = select
        self._positions = positions  # of the groups among the items
        self._groups = {select.source.identity(select.items[at]): f"tidemark:g{at}" for at in positions}
        self._can_shrink = can_shrink
        self._totals: dict[str, _Total] = {}  # by their SQL
        self._averages: dict[str, tuple[str, _Total, _Total]] = {}  # the call, its sum and its count, by name
        self._functions: dict[str, set[str]] = {}  # of the query's aggregates, by the SQL after their names

    def _total(self, function: str, call: str) -> _Total:
        total = self._totals.setdefault(function + call, _Total(function, f"tidemark:t{len(self._totals)}"))
        if function == "sum" and self._can_shrink:
            total.count = self._total("count", call)
        return total

    def _from_totals(self, node: Node) -> Node | None:
        """Replaces a group or an aggregate with its value in the merged parts."""
        if "class" in node and (group := self._groups.get(self._select.source.identity(node))):
            return reference_to(group)
        if not is_aggregate(node):
            return None
        function = {"count_star": "count", "mean": "avg"}.get(function_of(node), function_of(node))
        is_known = function in ("count", "sum", "avg") or (function in _ONLY_GROWING and not self._can_shrink)
        if not is_known or node["distinct"] or node["export_state"] or len(node.arguments) > 1:
            distinct = "(DISTINCT)" if node["distinct"] else ""
            raise UnsupportedError(f"{function}{distinct} cannot be adjusted by the changes alone")
        call = f"({''.join(map(sql_of, node.arguments)) or '*'})"
        if node["filter"]:
            call += f" FILTER (WHERE {sql_of(node['filter'])})"
        self._functions.setdefault(call, set()).add(function)
        if function != "avg":
            return reference_to(self._total(function, call).name)
        total, count = (self._total(each, call) for each in ("sum", "count"))
        name = f"{total.name}:avg"
        self._averages[name] = (call, total, count)
        return reference_to(name)

    def _add_counts(self) -> None:
        """They follow the query's own totals, so a plan that needs none is the same with and without them."""
        calls = [text.removeprefix("sum") for text, total in self._totals.items() if total.function == "sum"]
        for call in ["(*)", *calls] if self._groups else calls:
            self._total("count", call)

    def plan(self, session: Session, names: list[str], adds_counts: bool) -> Totals:
        items = [rewritten(item, self._from_totals) for item in self._select.items]
        is_counted = self._can_shrink and bool(self._groups)
        rows = self._total("count", "(*)") if is_counted or not self._totals else None
        if adds_counts:
            self._add_counts()
        groups = list(map(quote_name, self._groups.values()))
        totals = list(self._totals.values())
        added = self._grouped([f"{text} AS {quote_name(total.name)}" for text, total in self._totals.items()])
        types = dict(
            zip([*self._groups.values(), *(total.name for total in totals)], session.types(added), strict=True)
        )
        for total in totals:
            if total.function == "sum" and self._can_shrink and types[total.name] in ("DOUBLE", "FLOAT"):
                raise UnsupportedError("subtracting from a sum of floats would leave errors of rounding")
        hidden = self._place(items, names)
        stored = {f"tidemark:g{at}": names[at] for at in self._positions} | {
            total.name: total.column for total in totals
        }
        merged = [f"CAST({_merged(total)} AS {types[total.name]}) AS {quote_name(total.name)}" for total in totals]
        merge = f"SELECT {', '.join([*groups, *merged])} FROM {PARTS}"
        if groups:
            merge += f" GROUP BY {', '.join(groups)}"
        outputs = [f"{sql_of(item)} AS {quote_name(name)}" for item, name in zip(items, names, strict=True)]
        outputs += [f"{quote_name(total.name)} AS {quote_name(total.column)}" for total in hidden]
        if rows and is_counted:
            merge = f"FROM ({merge}) WHERE {quote_name(rows.name)} <> 0"
        for name, (call, total, count) in self._averages.items():
            kind = session.types(self._grouped([f"any_value{call}"]))[-1]
            functions = sorted(self._functions[call].difference(_ONLY_GROWING))
            average = Average(kind, ") FILTER (WHERE " in call, bool(groups), functions)
            mean = average.sql(session, quote_name(total.name), quote_name(count.name))
            merge = f"SELECT *, {mean} AS {quote_name(name)} FROM ({merge})"
        return Totals(
            added=added,
            removed=", ".join([*groups, *(f"-{quote_name(total.name)}" for total in totals)]),
            stored=", ".join(f"CAST({quote_name(column)} AS {types[name]})" for name, column in stored.items()),
            groups=", ".join(f'"tidemark:g{at}" AS {quote_name(names[at])}' for at in self._positions),
            merge=f"SELECT {', '.join(outputs)} FROM ({merge})",
        )

    def _grouped(self, aggregates: list[str]) -> str:
        """Returns a query for the groups of the main table's rows."""
        select = self._select
        columns = [f'{sql_of(select.items[at])} AS "tidemark:g{at}"' for at in self._positions]
        columns += aggregates
        rows = query_of("SELECT 1").but(from_table=select.node.from_table, where_clause=select.node.where or None)
        query = f"SELECT {', '.join(columns)} {sql_of_query(rows).removeprefix('SELECT 1 ')}"
        ordinals = ", ".join(str(at + 1) for at in range(len(self._positions)))
        return f"{query} GROUP BY {ordinals}" if ordinals else query

    def _place(self, items: list[Node], names: list[str]) -> list[_Total]:
        """Gives each total a column, and returns those that need one of their own."""
        shown = {
            item.column_names[0]: name for item, name in zip(items, names, strict=True) if "column_names" in item
        }
        taken = list(names)
        hidden = []
        for text, total in self._totals.items():
            total.column = shown.get(total.name, "")
            if not total.column:
                total.column = unused_name("_rows" if text == _ALL_ROWS else f"_{total.function}", taken)
                taken.append(total.column)
                hidden.append(total)
        return hidden


def _merged(total: _Total) -> str:
    merged = f"{total.function if total.function in _ONLY_GROWING else 'sum'}({quote_name(total.name)})"
    return f"CASE WHEN sum({quote_name(total.count.name)}) <> 0 THEN {merged} END" if total.count else merged

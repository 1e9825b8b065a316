"""Plans how rounds find the joined rows of a query, and says which tables they must scan for that."""

from collections.abc import Mapping
from dataclasses import dataclass

from tidemark._client.quoting import quote_name

from .shape import Read, Shape, Table, UnsupportedError, sql_of
from .sql import INTEGERS, Session


@dataclass
class Join:
    """Some rows of its parent need only the rows of a source whose values equal theirs."""

    source: str
    values: list[str]  # SQL over the source
    parent: int  # 0 for the main table, or else the number of an earlier join, from 1
    parent_values: list[str]


def plan_joins(session: Session, shape: Shape) -> list[Join]:
    """Raises UnsupportedError unless all tables can be reached from the main one."""
    main = shape.reads[0]
    joins: list[Join] = []
    numbers: dict[Read, int] = {main: 0}
    reached = [main]
    for parent in reached:  # which grows
        for link in shape.links:
            if link.parent is not parent or link.read in numbers:
                continue
            name = link.read.table
            if not link.pairs:
                raise UnsupportedError(f"it joins {name} by no value that is in every GROUP BY and PARTITION BY of it")
            parent_values, values = (list(map(sql_of, side)) for side in zip(*link.pairs, strict=True))
            for kind, other in zip(
                _types(session, parent.table, parent_values), _types(session, name, values), strict=True
            ):
                if kind != other and not {kind, other} <= INTEGERS:
                    raise UnsupportedError(f"its join compares {kind} with the {other} of {name}")
            join = Join(name, values, numbers[parent], parent_values)
            if join not in joins:
                # A name stands for the rows of all its joins, which would give a group only some of its rows.
                if name == main.table or (shape.joins_groups and any(each.source == name for each in joins)):
                    raise UnsupportedError(f"it reads {name} twice")
                joins.append(join)
            numbers[link.read] = joins.index(join) + 1
            reached.append(link.read)
    return joins


def _types(session: Session, source: str, values: list[str]) -> list[str]:
    return session.types(f"SELECT {', '.join(values)} FROM memory.{'.'.join(map(quote_name, source.split('.', 1)))}")


def why_scanned(table: Table, values: list[str]) -> str:
    """Says why a search for some values reads all rows of a table, or returns nothing."""
    if table.key and quote_name(table.key[0]) in values:
        return ""
    wanted = " or ".join(values).replace('"', "")
    return f"its primary key does not begin with {wanted}" if table.key else f"a log has no index of {wanted}"


def scans_of_joins(tables: Mapping[str, Table], main: str, joins: list[Join]) -> tuple[list[str], list[str]]:
    """Returns notes on the scans in each round, and on those after a change of a joined table."""
    sources = [main, *(join.source for join in joins)]
    always, sometimes = [], []
    for number, join in enumerate(joins, 1):
        if reason := why_scanned(tables[join.source], join.values):
            always.append(f"Each round scans {join.source}, because {reason}.")
        if reason := why_scanned(tables[sources[join.parent]], join.parent_values):
            behind = [number]
            for at, each in enumerate(joins, 1):
                if each.parent in behind:
                    behind.append(at)
            changed = " or ".join(dict.fromkeys(sources[at] for at in behind))
            sometimes.append(f"A round in which {changed} has changed scans {sources[join.parent]}, because {reason}.")
    return always, sometimes

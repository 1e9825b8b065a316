"""Keeps the hidden columns of views, such as _key, out of *.

DuckDB has no hidden columns. So it gets only those that a statement names, and each star of that statement excludes them.
"""

from collections.abc import Mapping, Sequence

from tidemark._engine.syntax.lineage import Lineage, alias_of
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.statement import Statement


def unnamed(hidden: Sequence[str], statements: Sequence[Statement]) -> list[str]:
    return [name for name in hidden if not any(name.lower() in each.words for each in statements)]


def exclude_from_stars(lineage: Lineage, hidden: Mapping[str, Sequence[str]]) -> None:
    """Changes a tree for the hidden columns that its statement names. They are given by the full names of their tables."""
    tree = lineage.tree
    for star in tree.nodes:
        if star.kind != "STAR" or star["expr"] or tree.parent(star).expression is star:  # the last is ORDER BY ALL
            continue
        for item in _covered(tree.query_of(star).from_table):
            alias = alias_of(item)
            if star.relation_name.lower() not in ("", alias):
                continue
            for name in hidden.get(lineage.table_of(item), ()):
                if name.lower() in tree.statement.words and name.lower() not in _treated(star, alias):
                    tree.will_change(star)
                    star["qualified_exclude_list"].append(Node(catalog="", schema="", table=alias, column=name))


def _covered(source: Node) -> list[Node]:
    """Returns the parts of FROM whose columns a star has."""
    if source.type != "JOIN":
        return [source]
    return _covered(source.left) + ([] if source.join_type in ("SEMI", "ANTI") else _covered(source.right))


def _treated(star: Node, alias: str) -> set[str]:
    """Returns the columns of a table that a star already excludes, replaces or renames."""
    qualified = [*star["qualified_exclude_list"], *(each["key"] for each in star["rename_list"])]
    names = [*star["exclude_list"], *(each["key"] for each in star["replace_list"])]
    names += [each["column"] for each in qualified if each["table"].lower() in ("", alias)]
    return set(map(str.lower, names))

"""Finds what the names in a query stand for, through its subqueries and WITH clauses. DuckDB's syntax tree does not tell."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from .node import Node, walk
from .tree import Tree

# These return values of their first argument, or of all, unchanged. A list or row counts as its elements.
_PASS_FIRST = {"min", "max", "first", "last", "any_value", "mode", "arg_min", "arg_max", "min_by", "max_by", "nullif"}
_PASS_FIRST |= {"lag", "lead", "first_value", "last_value", "nth_value", "unnest", "list", "array_agg", "list_sort"}
_PASS_ALL = {"greatest", "least", "list_value", "row", "ifnull"}


@dataclass(frozen=True)
class Stored:
    """A column of the table with a full name."""

    table: str
    column: str


Source = Node | Stored


@dataclass(frozen=True)
class Output:
    """A column of a query, or of a part of FROM. That of a union has several sources."""

    name: str  # in lower case, or empty if DuckDB makes it up
    sources: list[Source]


class Lineage:
    """What it cannot resolve has no sources. The tree's queries must keep their columns while it is used."""

    def __init__(self, tree: Tree, tables: Mapping[str, Sequence[str]], search_path: Sequence[str] = (), frames: Mapping[str, str] | None = None) -> None:
        """tables has the names of the columns of each, by its full name. frames has that name for those that stand for a table."""
        self._frames = frames or {}
        self.tree = tree
        self._tables = tables
        self._full_names = {name.lower(): name for name in tables}
        self._search_path = [*search_path, "default"]
        self._outputs: dict[int, list[Output]] = {}

    def table_of(self, item: Node) -> str:
        """Returns the full name of the table that a part of FROM is, or nothing."""
        if item.type != "BASE_TABLE" or self.named_query(item):
            return ""
        if not item.schema_name and item.table_name in self._frames:
            return self._frames[item.table_name]
        databases = [each.lower() for each in ([item.schema_name] if item.schema_name else self._search_path)]
        if "main" in databases:
            databases.append("default")
        names = (f"{database}.{item.table_name.lower()}" for database in databases)
        return next((self._full_names[name] for name in names if name in self._full_names), "")

    def named_query(self, table: Node) -> tuple[Node, list[str]] | None:
        """A query of WITH sees the earlier ones of its clause, and its own first part if it is recursive."""
        within = table
        for outer in () if table.schema_name else self.tree.ancestors(table):
            for name, query, columns in outer.named_queries:
                is_meant = name == table.table_name.lower()
                if query is within and is_meant and query.type == "RECURSIVE_CTE_NODE":
                    return query.left, columns
                if query is within:
                    break
                if is_meant:
                    return query, columns
            within = outer
        return None

    def outputs(self, node: Node) -> list[Output]:
        """Returns the columns of a query, or of a part of FROM."""
        if id(node) not in self._outputs:
            self._outputs[id(node)] = []  # which ends a recursion
            self._outputs[id(node)] = _renamed(self._find_outputs(node), node.column_aliases)
        return self._outputs[id(node)]

    def _find_outputs(self, node: Node) -> list[Output]:
        if node.branches:
            return _united(list(map(self.outputs, node.branches)), by_name="NAME" in node.get("setop_type", ""))
        match node.type:
            case "SELECT_NODE":
                return [output for item in node.select_list for output in self._selected(item, node)]
            case "SUBQUERY":
                return self.outputs(node.query)
            case "BASE_TABLE" if named := self.named_query(node):
                return _renamed(self.outputs(named[0]), named[1])
            case "BASE_TABLE" if table := self.table_of(node):
                return [Output(name.lower(), [Stored(table, name)]) for name in self._tables[table]]
            case "JOIN":
                right = [] if node.join_type in ("SEMI", "ANTI") else self.outputs(node.right)
                shared = self.shared_names(node)
                return self.outputs(node.left) + [each for each in right if each.name not in shared]
            case "PIVOT":  # has some of these, and others
                return self.outputs(node["source"])
            case "TABLE_FUNCTION":
                return [Output(node.call.function, [node.call])]
            case "EXPRESSION_LIST":
                return [Output(f"col{at}", list(each)) for at, each in enumerate(zip(*node["values"], strict=False))]
        return []

    def knows_columns(self, node: Node) -> bool:
        """Reports whether `outputs` has all columns of a query or a part of FROM, in their positions."""
        if node.branches:
            return "NAME" not in node.get("setop_type", "") and all(map(self.knows_columns, node.branches))
        match node.type:
            case "SELECT_NODE":
                stars = [each for item in node.select_list for each in walk(item) if each.kind == "STAR" and self.tree.query_of(each) is node]
                are_plain = not any(each[option] for each in stars for option in ("columns", "expr", "replace_list", "rename_list"))
                return not stars or (are_plain and all(map(self.knows_columns, node.from_table.joined()[0])))
            case "SUBQUERY":
                return self.knows_columns(node.query)
            case "BASE_TABLE" if named := self.named_query(node):
                return self.knows_columns(named[0])
        return bool(self.table_of(node)) or node.type == "EXPRESSION_LIST"

    def shared_names(self, join: Node) -> set[str]:
        """Returns the columns that USING or NATURAL compares."""
        if join.ref_type == "NATURAL":
            return {each.name for each in self.outputs(join.left)} & {each.name for each in self.outputs(join.right)}
        return set(map(str.lower, join.using_columns))

    def _selected(self, item: Node, query: Node) -> list[Output]:
        if item.kind != "STAR":
            return [Output(item.alias.lower() or item.column or "", [item])]
        parts = [query.from_table]
        if item.relation_name:
            parts = [each for each in query.from_table.joined()[0] if alias_of(each) == item.relation_name.lower()]
        excluded = set(map(str.lower, item["exclude_list"]))
        replaced = {each["key"].lower(): [each["value"]] for each in item["replace_list"]}
        qualified = {(each["table"].lower(), each["column"].lower()) for each in item["qualified_exclude_list"]}
        left_out = {id(each) for part in query.from_table.joined()[0] if qualified for each in self.outputs(part) if (alias_of(part), each.name) in qualified}
        columns = (each for part in parts for each in self.outputs(part) if each.name not in excluded and id(each) not in left_out)
        renamed = {each["key"]["column"].lower(): each["value"].lower() for each in item.get("rename_list", ())}
        return [Output(renamed.get(each.name, each.name), replaced.get(each.name, each.sources)) for each in columns]

    def referred(self, reference: Node, names: Sequence[str] = ()) -> list[Source]:
        """Resolves the name of a column, or other names in its place.

        One of FROM comes before an alias, and both come before those of an outer query.
        """
        *qualifiers, name = map(str.lower, names or reference.column_names)
        path = {id(reference)}
        for outer in self.tree.ancestors(reference):
            path.add(id(outer))
            if outer.type == "PIVOT" and id(outer["source"]) not in path:
                return [source for each in self.outputs(outer["source"]) if each.name == name for source in each.sources]
            if outer.type != "SELECT_NODE" or any(id(query) in path for _, query, _ in outer.named_queries):
                continue
            items = [each for each in outer.from_table.joined()[0] if id(each) not in path]
            items = [each for each in items if not qualifiers or alias_of(each) == qualifiers[-1]]
            found = [source for item in items for each in self.outputs(item) if each.name == name for source in each.sources]
            if not found and not qualifiers and id(outer.from_table) not in path:
                found = [each for each in outer.select_list if each.alias.lower() == name and id(each) not in path]
            if found:
                return found
        return []

    def keyed_by(self, key: Node, query: Node) -> list[Source]:
        """Resolves a key of a query's ORDER BY or DISTINCT ON, which may be ALL, a position or the name of an output."""
        outputs = self.outputs(query)
        if key.integer:
            outputs = outputs[int(key.integer) - 1 : int(key.integer)]
        elif key.kind != "STAR":
            outputs = [each for each in outputs if [each.name] == list(map(str.lower, key.column_names))]
        return [source for each in outputs for source in each.sources] or [key]

    def sorted_by(self, order: Node) -> list[Source]:
        """Resolves an order of a query, a window or an aggregate."""
        holder = self.tree.parent(order)
        query = self.tree.parent(holder)
        is_of_query = any(each is holder for each in query.modifiers)
        return self.keyed_by(order.expression, query) if is_of_query else [order.expression]

    def passed(self, node: Node) -> Sequence[Source]:
        """Returns what an expression takes its values from unchanged, or nothing if it computes them."""
        if node.kind == "COLUMN_REF":
            return self.referred(node)
        if node.subquery_type == "SCALAR":
            return [source for each in self.outputs(node.query)[:1] for source in each.sources]
        if node.function in _PASS_FIRST or node.type in ("ARRAY_EXTRACT", "ARRAY_SLICE", "OPERATOR_TRY"):
            return node.arguments[:1]
        if node.function in _PASS_ALL or node.type in ("OPERATOR_COALESCE", "ARRAY_CONSTRUCTOR"):
            return node.arguments
        return node.results

    def origins(self, sources: Iterable[Source]) -> list[Source]:
        """Follows `passed` to its ends: stored columns, constants, and expressions that compute."""
        found = []
        seen = set()
        pending = list(sources)
        while pending:
            source = pending.pop()
            if id(source) in seen:
                continue
            seen.add(id(source))
            if isinstance(source, Node) and (earlier := self.passed(source)):
                pending += earlier
            else:
                found.append(source)
        return found


def alias_of(item: Node) -> str:
    """Returns the name in lower case that qualifies the columns of a part of FROM."""
    return (item.alias or item.table_name or "unnamed_subquery").lower()


def _renamed(outputs: list[Output], names: list[str]) -> list[Output]:
    first = [Output(name.lower(), each.sources) for name, each in zip(names, outputs, strict=False)]
    return first + outputs[len(first) :]


def _united(branches: list[list[Output]], by_name: bool) -> list[Output]:
    united: dict[str | int, Output] = {}
    for outputs in branches:
        for at, each in enumerate(outputs):
            sources = united.setdefault(each.name if by_name else at, Output(each.name, [])).sources
            sources[:] = {id(source): source for source in [*sources, *each.sources]}.values()
    return list(united.values())

"""The typed interface of DuckDB's syntax trees."""

from collections.abc import Iterator
from typing import Any

_OPERATORS = {
    "COMPARE_EQUAL": "=",
    "COMPARE_NOTEQUAL": "<>",
    "COMPARE_LESSTHAN": "<",
    "COMPARE_GREATERTHAN": ">",
    "COMPARE_LESSTHANOREQUALTO": "<=",
    "COMPARE_GREATERTHANOREQUALTO": ">=",
    "COMPARE_DISTINCT_FROM": "is distinct from",
    "COMPARE_NOT_DISTINCT_FROM": "is not distinct from",
}
_MIRRORED = {"<": ">", ">": "<", "<=": ">=", ">=": "<="}


class _Field:
    def __init__(self, key: str) -> None:
        self._key = key


class _Text(_Field):
    def __get__(self, node: Node, _: object) -> str:
        value = node.get(self._key)
        return value if isinstance(value, str) else ""


class _Texts(_Field):
    def __get__(self, node: Node, _: object) -> list[str]:
        return node.get(self._key) or []


class _Part(_Field):
    def __get__(self, node: Node, _: object) -> Node:
        return node.get(self._key) or Node()


class _Parts(_Field):
    def __get__(self, node: Node, _: object) -> list[Node]:
        return node.get(self._key) or []


class Node(dict[str, Any]):
    """An expression, a query, a part of FROM, or another object of a tree.

    Every node has every attribute. One that does not apply is empty, and an empty node is false. The items are DuckDB's JSON,
    which it needs whole to write the SQL again. Use them only to change a node, or for a field that few rules need.
    """

    __slots__ = ()

    kind = _Text("class")  # of an expression, such as FUNCTION
    type = _Text("type")  # such as COMPARE_IN, SELECT_NODE or BASE_TABLE
    alias = _Text("alias")

    # Of expressions.
    column_names = _Texts("column_names")
    identifier = _Text("identifier")  # of a parameter
    literal = _Part("literal")  # of a constant
    subquery_type = _Text("subquery_type")
    relation_name = _Text("relation_name")  # before a star
    child = _Part("child")  # of a cast, COLLATE or ANY
    left = _Part("left")  # of a comparison or a join
    right = _Part("right")
    partitions = _Parts("partitions")
    orders = _Parts("orders")  # of a window or ORDER BY
    expression = _Part("expression")  # of one of those orders

    # Of queries.
    select_list = _Parts("select_list")
    from_table = _Part("from_table")
    where = _Part("where_clause")
    groups = _Parts("group_expressions")
    having = _Part("having")
    qualify = _Part("qualify")
    modifiers = _Parts("modifiers")  # DISTINCT, ORDER BY and LIMIT

    # Of the parts of FROM.
    schema_name = _Text("schema_name")
    table_name = _Text("table_name")
    column_aliases = _Texts("column_name_alias")
    call = _Part("function")  # of a table function
    join_type = _Text("join_type")
    ref_type = _Text("ref_type")  # such as CROSS or NATURAL
    condition = _Part("condition")
    using_columns = _Texts("using_columns")

    def but(self, **fields: Any) -> Node:
        """Returns a shallow copy with other values for some of DuckDB's fields."""
        return Node(self, **fields)

    @property
    def function(self) -> str:
        """The function, window function or operator that an expression calls, in lower case."""
        return str(self.get("function_name", "")).lower()

    @property
    def arguments(self) -> list[Node]:
        """Those of a call, or the operands of AND, IN, COALESCE and their like."""
        return list(self.get("children") or [argument.expression for argument in self.get("arguments", ())])

    @property
    def row_values(self) -> list[Node]:
        """The values of a row such as (a, b)."""
        return self.arguments if self.function == "row" else []

    @property
    def results(self) -> list[Node]:
        """The expressions after THEN and ELSE."""
        return [*(check["then_expr"] for check in self["case_checks"]), self["else_expr"]] if self.kind == "CASE" else []

    @property
    def column(self) -> str | None:
        """The last part of a column's name, in lower case."""
        return self.column_names[-1].lower() if self.kind == "COLUMN_REF" else None

    @property
    def text(self) -> str | None:
        """The value of a constant in quotes."""
        return str(self.literal.get("text", "")) if self.literal.get("kind") == "STRING" else None

    @property
    def integer(self) -> str | None:
        """The digits of a whole number."""
        text: str = self.literal.get("text", "") if self.literal.get("kind") == "INTEGER" else ""
        return text if text.removeprefix("-").isdigit() else None

    @property
    def is_fraction(self) -> bool:
        """Whether it is a number such as 1.5."""
        return self.literal.get("kind") == "NUMERIC"

    @property
    def operator(self) -> str | None:
        """That of a comparison of two operands."""
        return _OPERATORS.get(self.type) if self.kind == "COMPARISON" else None

    def comparisons(self) -> Iterator[tuple[Node, str, Node]]:
        """Yields the operands that an expression itself compares, with the operator between them, in both orders."""
        pairs = []
        if operator := self.operator:
            pairs = [(self.left, operator, self.right)]
        elif self.kind == "BETWEEN":
            pairs = [(self["input"], ">=", self["lower"]), (self["input"], "<=", self["upper"])]
        elif self.kind == "OPERATOR" and self.type in ("COMPARE_IN", "COMPARE_NOT_IN"):
            tested, *items = self.arguments
            pairs = [(tested, "in" if self.type == "COMPARE_IN" else "not in", item) for item in items]
        for left, operator, right in pairs:
            yield left, operator, right
            yield right, _MIRRORED.get(operator, operator), left

    @property
    def type_keyword(self) -> str | None:
        """The type in lower case of a constant such as DATE '2026-01-31'.

        The tree has it as a cast, in which one part has no place in the text. Its document must not be verbose.
        """
        if self.kind != "CAST" or self.child.text is None:
            return None
        if "query_location" in self and "query_location" in self.child:
            return None
        return str(self["type_expr"]["type_name"]).lower().replace("timestamp with time zone", "timestamptz")

    @property
    def query(self) -> Node:
        """That of a subquery, or of the first statement of a document."""
        holder = self["statements"][0] if self.get("statements") else self.get("subquery")
        return holder["node"] if holder else Node()

    @property
    def branches(self) -> list[Node]:
        """The queries that a set operation or a recursive query combines."""
        if self.type not in ("SET_OPERATION_NODE", "RECURSIVE_CTE_NODE"):
            return []
        return self.get("children") or [self.left, self.right]

    @property
    def named_queries(self) -> list[tuple[str, Node, list[str]]]:
        """Each query of the WITH clause, between its name in lower case and the names given to its columns."""
        named = []
        for entry in self.get("cte_map", {}).get("map", ()):
            value = entry["value"]
            named.append((entry["key"].lower(), value["query_node"], value.get("aliases", [])))
        return named

    @property
    def groups_by_all(self) -> bool:
        return self.get("aggregate_handling") == "FORCE_AGGREGATES"

    def joined(self) -> tuple[list[Node], list[Node]]:
        """Returns the tables and subqueries of a FROM clause, and its joins."""
        if self.type != "JOIN":
            return [self], []
        left, right = self.left.joined(), self.right.joined()
        return left[0] + right[0], [*left[1], *right[1], self]


def walk(tree: Any) -> Iterator[Node]:
    """Yields every node of a tree, or of a list of trees."""
    pending = [tree]
    while pending:
        value = pending.pop()
        if isinstance(value, Node):
            yield value
        if isinstance(value, dict):
            pending += reversed(value.values())
        elif isinstance(value, list):
            pending += reversed(value)

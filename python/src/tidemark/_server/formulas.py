"""Follows a number back through the arithmetic of a query, to find the quotients in it. DuckDB computes those as floats."""

from collections.abc import Collection

from tidemark._engine.syntax.lineage import Lineage, Stored
from tidemark._engine.syntax.node import Node

QUOTIENTS = ("/", "avg", "mean")
OF_FLOATS = {"power", "pow", "^", "**", "sqrt", "exp", "ln"}  # PostgreSQL has these for decimals too
_ARITHMETIC = {"+", "-", "*", "%", "mod", "abs", "sum", *QUOTIENTS, *OF_FLOATS}


class Formula:
    """The expressions that a value is computed from, also in subqueries. In each list, a node comes after its operands."""

    def __init__(self, value: Node, lineage: Lineage, exact_casts: Collection[int] = ()) -> None:
        """exact_casts has the ids of the casts that change no value."""
        self.nodes: list[Node] = []
        self.steps: list[tuple[Node, list[Node]]] = []  # those that depend on a quotient, with their operands
        self.columns: set[Stored] = set()
        divided: set[int] = set()
        seen: set[int] = set()

        def visit(node: Node) -> None:
            seen.add(id(node))
            sources = node.arguments if node.function in _ARITHMETIC else lineage.passed(node)
            self.columns.update(each for each in sources if isinstance(each, Stored))
            operands = [node.child] if id(node) in exact_casts else [each for each in sources if isinstance(each, Node)]
            for each in operands:
                if id(each) not in seen:
                    visit(each)
            self.nodes.append(node)
            if is_quotient(node) or not divided.isdisjoint(map(id, operands)):
                divided.add(id(node))
                self.steps.append((node, operands))

        visit(value)
        self.terms = [each for _, operands in self.steps for each in operands if id(each) not in divided]
        self.quotients = list(filter(is_quotient, self.nodes))


def is_quotient(node: Node) -> bool:
    return node.function in QUOTIENTS and len(node.arguments) == (2 if node.function == "/" else 1)

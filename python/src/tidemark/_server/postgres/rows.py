"""The pass for comparisons of rows, such as (a, b) < (1, 2)."""

from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import Tree

from .functions import unsupported
from .session import Session


def compare_rows(tree: Tree, session: Session) -> None:
    """DuckDB compares rows as structs, in which a null is a value like any other."""
    for node in tree.nodes:
        kind = node.type
        if (operator := node.operator) and "distinct" not in operator:
            _compare(tree, node, node.left, [(operator, node.right)], "")
        elif node.kind == "BETWEEN":
            _compare(tree, node, node["input"], [(">=", node["lower"]), ("<=", node["upper"])], " AND ")
        elif node.kind == "OPERATOR" and kind in ("COMPARE_IN", "COMPARE_NOT_IN"):
            row, *others = node.arguments
            operator, joint = ("=", " OR ") if kind == "COMPARE_IN" else ("<>", " AND ")
            _compare(tree, node, row, [(operator, other) for other in others], joint)
        elif kind in ("OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL") and (values := node.arguments[0].row_values):
            test = kind.removeprefix("OPERATOR_").replace("_", " ")
            tree.replace(node, " AND ".join(f"${at} {test}" for at in range(1, len(values) + 1)), *values)
        elif node.subquery_type == "ANY" and node.child.row_values and node["comparison_type"] != "COMPARE_EQUAL":
            raise unsupported("a row can be compared with a subquery only by IN; use EXISTS")


def _compare(tree: Tree, node: Node, row: Node, others: list[tuple[str, Node]], joint: str) -> None:
    operands = row.row_values
    size = len(operands)
    if not size or any(len(other.row_values) != size for _, other in others):
        return
    tests = []
    for operator, other in others:
        pairs = [(f"${at}", f"${len(operands) + at}") for at in range(1, size + 1)]
        operands = operands + other.row_values
        tests.append(f"({_row_comparison(pairs, operator)})")
    tree.replace(node, joint.join(tests), *operands)


def _row_comparison(pairs: list[tuple[str, str]], operator: str) -> str:
    if operator in ("=", "<>"):
        return (" AND " if operator == "=" else " OR ").join(f"{left} {operator} {right}" for left, right in pairs)
    (left, right), *rest = pairs
    if not rest:
        return f"{left} {operator} {right}"
    return f"{left} {operator[0]} {right} OR ({left} = {right} AND ({_row_comparison(rest, operator)}))"

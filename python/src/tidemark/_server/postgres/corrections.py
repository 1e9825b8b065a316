"""What the rules for single functions, operators and casts work with. They apply only with postgres_semantics.

interop/peers/postgres/functions.py compares each one of PostgreSQL's catalog with ours, and fails where a rule is missing.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import Tree, constant_text, is_untyped

from .functions import steps
from .session import Session

_WRITTEN = "is_written"  # a field of a node, which DuckDB ignores and a copy keeps
_SYNTAX = {"ARRAY_EXTRACT": "[]", "ARRAY_SLICE": "[:]", "ARRAY_CONSTRUCTOR": "array", "COMPARE_IN": "in", "COMPARE_NOT_IN": "in"}
_OPERAND = re.compile(r"\$(\d)")


def mark_written(tree: Tree, session: Session) -> None:
    """The expressions that the passes add rely on DuckDB's meaning."""
    for node in tree.nodes if session.follows_postgres else ():
        if node.kind:
            node[_WRITTEN] = True


def keep_written(node: Node) -> None:
    """Is for a replacement that stands for the same operation."""
    node[_WRITTEN] = True


def is_written(node: Node) -> bool:
    return _WRITTEN in node


@dataclass
class Call:
    """A function, an operator or a cast that the user has written."""

    tree: Tree
    session: Session
    node: Node
    name: str
    operands: list[Node]
    types: list[str] = field(default_factory=list)  # of the operands, for the rules that get them
    result_type: str = ""  # if a rule has changed it

    @property
    def spelling(self) -> str:
        """The parser gives extract and date_part, for example, the same name."""
        return self.tree.word(self.tree.index(self.node))

    def text(self, at: int) -> str | None:
        return constant_text(self.operands[at])

    def is_variable(self, at: int) -> bool:
        """A parameter is none, since the statement is translated again with its value."""
        operand = self.operands[at]
        return self.text(at) is None and whole_number(operand) is None and not is_untyped(operand)

    def replace(self, template: str) -> None:
        """$0 is the call itself, and $1 its first operand."""
        replace_once(self.tree, self.node, template.replace("$0", f"${len(self.operands) + 1}"), *self.operands, self.node)

    def convert(self, at: int, template: str) -> None:
        """Replaces an operand, which is $1."""
        replace_once(self.tree, self.operands[at], template, self.operands[at])

    def warn(self, difference: str) -> None:
        """The statement is then refused, unless it is the query of a stored view."""
        self.session.notices.add(difference)


Rule = Callable[[Call], None]


def written_calls(tree: Tree, session: Session) -> Iterator[Call]:
    """Yields each after those in its operands."""
    for node in tree.nodes:
        if id(node) in session.arrows and node.kind == "LAMBDA":
            yield Call(tree, session, node, "->", [node["lhs"], node["expr"]])
        elif id(node) in session.arrows:
            yield Call(tree, session, node, "->", node.arguments)
        elif not is_written(node) or tree.parent(node).type == "TABLE_FUNCTION":
            continue
        elif node.kind == "CAST":
            yield Call(tree, session, node, "::", [node.child])
        elif node.operator:
            yield Call(tree, session, node, "=", [node.left, node.right])
        elif node.kind == "BETWEEN":
            yield Call(tree, session, node, "=", [node["input"], node["lower"], node["upper"]])
        elif node.subquery_type == "ANY":
            yield Call(tree, session, node, "any", [node.child])
        elif (name := node.function or _SYNTAX.get(node.type)) and node.arguments:
            yield Call(tree, session, node, name, node.arguments)


def replace_once(tree: Tree, node: Node, template: str, *operands: Node) -> None:
    """Is `Tree.replace`, but computes no operand twice: it may be random, or be nested many times. No lambda may use an operand."""
    numbers = _OPERAND.findall(template)
    repeated = (operands[int(each) - 1] for each in numbers if numbers.count(each) > 1)
    if any(each.kind not in ("COLUMN_REF", "CONSTANT") for each in repeated):
        packed = sorted({each for each in numbers if operands[int(each) - 1].kind != "CONSTANT"})
        body = _OPERAND.sub(lambda match: f"@v{match[1]}" if match[1] in packed else match[0], template)
        template = steps(", ".join(f"v{each} := ${each}" for each in packed), body)
    tree.replace(node, template, *operands)


def whole_number(node: Node) -> int | None:
    """Returns the value of a constant, also in quotes or with casts, as a parameter is."""
    while node.kind == "CAST":
        node = node.child
    if node.function == "-" and len(node.arguments) == 1 and node.arguments[0].integer:
        return -int(node.arguments[0].integer)
    digits = node.integer or node.text or ""
    return int(digits) if re.fullmatch(r"[+-]?[0-9]{1,18}", digits) else None

"""The pass for quotients and averages of decimals that are rounded. As floats, half a cent could go either way."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from decimal import Decimal

from ..._lineage import Lineage
from ..._node import Node
from ..._tree import TEXT, UNTYPED, Tree, sql_of, type_of_cast
from . import decimals
from .constants import exact_number
from .numbers import DECIMAL, INTEGERS, WHOLE_NUMBERS, bare_casts
from .session import Session

_DIFFERENCE = "a quotient or average of decimals is a float here, so it may be rounded the other way than in PostgreSQL"
_BOUNDARIES = {"round": 0.5, "trunc": 0, "floor": 0, "ceil": 0, "ceiling": 0}
_ROUNDING_TYPES = re.compile(r"DEC(IMAL)?|NUMERIC|(TINY|SMALL|BIG|HUGE)?INT(EGER|[248])?")
_QUOTIENTS = ("/", "avg", "mean")
_OF_FLOATS = {"power", "pow", "^", "**", "sqrt", "exp", "ln"}  # PostgreSQL has these for decimals too
_ARITHMETIC = {"+", "-", "*", "%", "mod", "abs", "sum", *_QUOTIENTS, *_OF_FLOATS}
_MAX_SCALE = 29  # which leaves nine digits before the point
_MAX_RECIPROCAL_SCALE = 4


@dataclass(frozen=True)
class _Exact:
    """What an expression that is exact in PostgreSQL needs to be a decimal here."""

    scale: int
    divisions: int = 0  # the most that follow one another
    needs_floats: bool = False


def round_quotients(tree: Tree, session: Session) -> None:
    if tree.calls(*_QUOTIENTS):
        _Roundings(tree, session).apply()


class _Roundings:
    def __init__(self, tree: Tree, session: Session) -> None:
        self._tree = tree
        self._session = session
        self._bare_casts = {id(node) for node, _ in bare_casts(tree, "numeric")}
        self._done: set[int] = set()

    def apply(self) -> None:
        for node in self._tree.nodes:
            self._round(node)

    def _rounded(self, node: Node) -> Node | None:
        """Returns the operand that a function or a cast rounds."""
        if node.function in _BOUNDARIES and node.arguments:
            return node.arguments[0]
        is_cast = node.kind == "CAST" and id(node) not in self._bare_casts
        return node.child if is_cast and _ROUNDING_TYPES.fullmatch("".join(type_of_cast(node))) else None

    def _operands(self, lineage: Lineage, node: Node) -> list[Node]:
        if node.function in _ARITHMETIC:
            return node.arguments
        if id(node) in self._bare_casts:
            return [node.child]
        return [each for each in lineage.passed(node) if isinstance(each, Node)]

    def _round(self, rounding: Node) -> None:
        value = self._rounded(rounding)
        if value is None or id(value) in self._done:
            return
        self._done.add(id(value))
        lineage = self._session.lineage(self._tree)
        for inner in _Formula(value, lambda node: self._operands(lineage, node)).nodes:
            self._round(inner)  # which decides its type
        formula = _Formula(value, lambda node: self._operands(lineage, node))
        if not formula.quotients:
            return
        exact = self._measure(formula)
        if exact is None or not exact.divisions or not self._session.follows(_DIFFERENCE):
            return
        for node in () if exact.needs_floats else formula.quotients:
            for each in self._tree.copies(node):
                self._divide(each)
        if exact.needs_floats or exact.divisions > 1:
            self._check(rounding, exact.needs_floats)
        self._tree.find_nodes()

    def _measure(self, formula: "_Formula") -> _Exact | None:
        """Returns None if the value is a float in PostgreSQL too."""
        type_of = self._tree.types(formula.terms)
        kinds = {id(term): type_of(term) for term in formula.terms}
        found: dict[int, _Exact] = {}
        for term in formula.terms:
            kind = kinds[id(term)] or ""
            if kind == TEXT:
                kind = (exact_number(term.text or "") or "").partition("::")[2]
            if parts := DECIMAL.fullmatch(kind):
                found[id(term)] = _Exact(int(parts[2]))
            elif kind in (*WHOLE_NUMBERS, UNTYPED) or id(term) in self._session.parameters.inferred_fractions:
                found[id(term)] = _Exact(0, needs_floats=kind in ("FLOAT", "DOUBLE"))
            else:
                return None
        for node, operands in formula.steps:
            # Without the setting, integers have a notice of their own.
            is_of_integers = node.function == "/" and all(kinds.get(id(each)) in INTEGERS for each in operands)
            recursive = _Exact(0, needs_floats=True)
            found[id(node)] = _Exact(0) if is_of_integers else _combined(node, [found.get(id(each), recursive) for each in operands])
        return found[id(formula.nodes[-1])]

    def _divide(self, node: Node) -> None:
        tree = self._tree
        operands = node.arguments
        if node.function not in _QUOTIENTS:  # it was the copy of another
            return
        for each in operands:
            if each.kind == "PARAMETER":
                self._session.decimals.add(each.identifier)
            elif exact := exact_number(each.text or ""):
                tree.replace(each, exact)
        if reciprocal := _reciprocal(node):  # which is much faster, and needs fewer decimals
            tree.replace(node, f"$1 * CAST('{reciprocal}' AS DECIMAL(38, {_scale_of(reciprocal)}))", operands[0])
            return
        if node.function != "/":
            operands = [node.but(alias=""), node.but(alias="")]
            tree.rename(operands[0], "sum")
            tree.rename(operands[1], "count")
        tree.replace(node, decimals.QUOTIENT, *operands)

    def _check(self, rounding: Node, is_float: bool) -> None:
        template = decimals.checked(_BOUNDARIES.get(rounding.function, 0.5), is_float)
        places = rounding.arguments[1:]
        if not places:
            scale = re.search(r", ?(\d+)\)\)$", sql_of(rounding)) if rounding.kind == "CAST" else None
            template = template.replace("$2", scale[1] if scale else "0")
        for each in self._tree.copies(rounding):
            if operand := self._rounded(each):
                self._done.add(id(operand))
                self._tree.replace(operand, template, operand, *places)


class _Formula:
    """The expressions that a value is computed from, also in subqueries. In each list, a node comes after its operands."""

    def __init__(self, value: Node, operands_of: Callable[[Node], list[Node]]) -> None:
        self.nodes: list[Node] = []
        self.steps: list[tuple[Node, list[Node]]] = []  # those that depend on a quotient, with their operands
        divided: set[int] = set()
        seen: set[int] = set()

        def visit(node: Node) -> None:
            seen.add(id(node))
            operands = operands_of(node)
            for each in operands:
                if id(each) not in seen:
                    visit(each)
            self.nodes.append(node)
            if _is_quotient(node) or not divided.isdisjoint(map(id, operands)):
                divided.add(id(node))
                self.steps.append((node, operands))

        visit(value)
        self.terms = [each for _, operands in self.steps for each in operands if id(each) not in divided]
        self.quotients = list(filter(_is_quotient, self.nodes))


def _is_quotient(node: Node) -> bool:
    return node.function in _QUOTIENTS and len(node.arguments) == (2 if node.function == "/" else 1)


def _combined(node: Node, operands: Sequence[_Exact]) -> _Exact:
    scales = [each.scale for each in operands]
    scale = sum(scales) if node.function == "*" else max(scales)
    divisions = max(each.divisions for each in operands)
    needs_floats = node.function in _OF_FLOATS or any(each.needs_floats for each in operands)
    if _is_quotient(node):
        reciprocal = _reciprocal(node)
        scale = scales[0] + _scale_of(reciprocal) if reciprocal else decimals.SCALE
        divisions += 1
        needs_floats |= node.function == "/" and scales[1] >= decimals.SCALE  # the dividend would overflow
    return _Exact(scale, divisions, needs_floats or scale > _MAX_SCALE)


def _reciprocal(division: Node) -> str:
    """Returns that of a constant divisor such as 2 or 100, if it has few decimals."""
    divisor = division.arguments[-1]
    if division.function != "/" or not (divisor.integer or divisor.is_fraction):
        return ""
    digits = sql_of(divisor)
    if not re.fullmatch(r"[\d.]{1,12}", digits) or not Decimal(digits):
        return ""
    reciprocal = f"{1 / Decimal(digits):f}"
    return reciprocal if _scale_of(reciprocal) <= _MAX_RECIPROCAL_SCALE else ""


def _scale_of(number: str) -> int:
    return len(number.partition(".")[2])

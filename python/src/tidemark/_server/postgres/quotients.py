"""The passes for quotients and averages of decimals that are rounded, compared or stored. As floats, half a cent could go either way."""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from decimal import Decimal

from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import TEXT, UNTYPED, Tree, sql_of, type_of_cast
from tidemark._server.formulas import OF_FLOATS, QUOTIENTS, Formula, is_quotient

from . import decimals
from .constants import exact_number
from .numbers import DECIMAL, INTEGERS, WHOLE_NUMBERS, bare_casts
from .session import SETTING, Session

_DIFFERENCE = "a quotient or average of decimals is a float here, so it may be rounded the other way than in PostgreSQL"
_COMPARED = (
    "a quotient of decimals is a float here, so it may compare as larger or smaller than a number that it equals in PostgreSQL; "
    "round it, or multiply the other side"
)
_STORED = (
    "{} is stored as a float, where PostgreSQL has an exact numeric; round it, or cast it to numeric, or to float8 if a float will do"
)
_STATISTICS = ("stddev", "stddev_pop", "stddev_samp", "variance", "var_pop", "var_samp")
_BOUNDARIES = {"round": 0.5, "trunc": 0, "floor": 0, "ceil": 0, "ceiling": 0}
_ROUNDING_TYPES = re.compile(r"DEC(IMAL)?|NUMERIC|(TINY|SMALL|BIG|HUGE)?INT(EGER|[248])?")
_MAX_SCALE = 29  # which leaves nine digits before the point
_MAX_RECIPROCAL_SCALE = 4
_MAX_STORED_RECIPROCAL_SCALE = 9  # any other quotient has 24 decimals, which leave a later product few digits


@dataclass(frozen=True)
class _Exact:
    """What an expression that is exact in PostgreSQL needs to be a decimal here."""

    scale: int
    divisions: int = 0  # the most that follow one another
    needs_floats: bool = False


def round_quotients(tree: Tree, session: Session) -> None:
    if tree.calls(*QUOTIENTS):
        _Roundings(tree, session).apply()


def store_quotients(tree: Tree, session: Session) -> None:
    if session.stores_result and tree.calls(*QUOTIENTS, *OF_FLOATS, *_STATISTICS):
        for name in _Roundings(tree, session).store():
            session.remarks.add(_STORED.format(f'column "{name}"' if name else "a column"))


def warn_of_retyped_columns(tree: Tree, session: Session) -> None:
    """An integer matters once it is divided, and a float in any sum or comparison."""
    if not session.follows_postgres:
        return
    divided = [each for node in tree.calls("/") for each in node.arguments]
    computed = [each for node in tree.calls("+", "-", "*", "sum") for each in node.arguments]
    computed += [value for node in tree.nodes for value, _, _ in node.comparisons()]
    if not (divided or computed) or not any(table.retyped_columns for table in session.described().values()):
        return
    lineage = session.lineage(tree)
    for values in divided, computed:
        for stored in (each for value in values for each in Formula(value, lineage).columns):
            table = session.described()[stored.table]
            if stored.column in table.retyped_columns and (values is divided or stored.column in table.quotient_columns):
                session.notices.add(
                    f'column "{stored.column}" of {stored.table} has another kind of number than in PostgreSQL, because an earlier '
                    f"release has stored the view that computes it; replace that view with {SETTING} on"
                )


def warn_of_stored_quotients(tree: Tree, session: Session) -> None:
    """A view has stored these as floats, so the setting cannot bring their digits back."""
    bare = {id(node) for node, _ in bare_casts(tree, "numeric")}
    values = [value for node in tree.nodes if (value := _rounded(node, bare)) and value.kind != "CONSTANT"]
    if not values or not any(table.quotient_columns for table in session.described().values()):
        return
    lineage = session.lineage(tree)
    for stored in (each for value in values for each in Formula(value, lineage, bare).columns):
        if stored.column in session.described()[stored.table].quotient_columns:
            session.notices.add(
                f'column "{stored.column}" of {stored.table} is a quotient or average that is stored as a float, so it may be rounded '
                "the other way than in PostgreSQL; round it in the view that divides, or cast it to float8"
            )


def _rounded(node: Node, bare: Collection[int]) -> Node | None:
    """Returns the operand that a function or a cast rounds. bare has the ids of the casts to numeric without a precision."""
    if node.function in _BOUNDARIES and node.arguments:
        return node.arguments[0]
    is_cast = node.kind == "CAST" and id(node) not in bare
    return node.child if is_cast and _ROUNDING_TYPES.fullmatch("".join(type_of_cast(node))) else None


class _Roundings:
    def __init__(self, tree: Tree, session: Session) -> None:
        self._tree = tree
        self._session = session
        self._bare_casts = {id(node) for node, _ in bare_casts(tree, "numeric")}
        self._done: set[int] = set()

    def apply(self) -> None:
        if self._session.stores_result:
            self.store()
        for node in self._tree.nodes if self._tree.calls("/") else ():
            self._compare(node)
        for node in self._tree.nodes:
            self._round(node)

    def store(self) -> list[str]:
        """Makes the columns of the result exact that divide only by constants, or that are cast to numeric.

        Returns the names of those that remain floats, unlike in PostgreSQL.
        """
        floats = []
        for output in self._session.lineage(self._tree).outputs(self._tree.query):
            kept = [self._store(value) for value in output.sources if isinstance(value, Node)]
            if not all(kept):
                floats.append(output.name)
        return floats

    def _store(self, value: Node) -> bool:
        """Reports whether a value then has PostgreSQL's kind of number."""
        formula = self._formula(value)
        if self._has_exact_function(formula):
            return False
        exact = self._measure(formula, _MAX_STORED_RECIPROCAL_SCALE) if formula.quotients else None
        if exact is None or not exact.divisions:
            return True
        if not self._session.follows_postgres or exact.needs_floats:
            return False
        is_cast = exact.divisions == 1 and any(id(node) in self._bare_casts for node, _ in formula.steps)  # as in (a / b)::numeric
        if not is_cast and not all(node.function == "/" and _is_constant(node.arguments[1]) for node in formula.quotients):
            return False
        for node in formula.quotients:
            for each in self._tree.copies(node):
                self._divide(each, _MAX_STORED_RECIPROCAL_SCALE)
        self._tree.find_nodes()
        return True

    def _has_exact_function(self, formula: Formula) -> bool:
        """Finds a power or a variance that is a numeric in PostgreSQL. DuckDB has those only for floats."""
        calls = [node for node in formula.nodes if node.function in (*OF_FLOATS, *_STATISTICS)]
        type_of = self._tree.types(each for node in calls for each in node.arguments)
        for node in calls:
            kinds = {type_of(each) or "" for each in node.arguments}
            has_numeric = node.function in _STATISTICS or any(map(DECIMAL.fullmatch, kinds))
            if has_numeric and kinds.isdisjoint({"FLOAT", "DOUBLE"}):
                return True
        return False

    def _formula(self, value: Node) -> Formula:
        """First makes the roundings within a value exact, which decides their types."""
        lineage = self._session.lineage(self._tree)
        for inner in Formula(value, lineage, self._bare_casts).nodes:
            self._round(inner)
        return Formula(value, lineage, self._bare_casts)

    def _compare(self, comparison: Node) -> None:
        """An average alone does not count: it is the nearest float, so it equals the float of an equal decimal."""
        values = {id(value): value for value, _, _ in comparison.comparisons() if value.kind != "CONSTANT"}
        if not values:
            return
        lineage = self._session.lineage(self._tree)
        formulas = [Formula(value, lineage, self._bare_casts) for value in values.values()]
        if not any(node.function == "/" for formula in formulas for node in formula.quotients):
            return
        if self._session.is_strict:
            formulas = list(map(self._formula, values.values()))
        measured = [(each, exact) for each in formulas if each.quotients and (exact := self._measure(each)) and exact.divisions]
        if not any(node.function == "/" for formula, _ in measured for node in formula.quotients):
            return
        if not self._session.is_strict:
            self._session.notices.add(_COMPARED)
        elif any(exact.needs_floats or exact.divisions > 1 for _, exact in measured):
            pairs = list(comparison.comparisons())[::2]  # which all have the same left side
            self._tree.replace(pairs[0][0], decimals.compared(len(pairs)), pairs[0][0], *(right for _, _, right in pairs))
        else:
            for node in (node for formula, _ in measured for node in formula.quotients):
                for each in self._tree.copies(node):
                    self._divide(each)
        self._tree.find_nodes()

    def _round(self, rounding: Node) -> None:
        value = _rounded(rounding, self._bare_casts)
        if value is None or id(value) in self._done:
            return
        self._done.add(id(value))
        formula = self._formula(value)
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

    def _measure(self, formula: Formula, reciprocal_scale: int = _MAX_RECIPROCAL_SCALE) -> _Exact | None:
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
            measured = [found.get(id(each), recursive) for each in operands]
            found[id(node)] = _Exact(0) if is_of_integers else _combined(node, measured, reciprocal_scale)
        return found[id(formula.nodes[-1])]

    def _divide(self, node: Node, reciprocal_scale: int = _MAX_RECIPROCAL_SCALE) -> None:
        tree = self._tree
        operands = node.arguments
        if node.function not in QUOTIENTS:  # it was the copy of another
            return
        for each in operands:
            if each.kind == "PARAMETER":
                self._session.decimals.add(each.identifier)
            elif exact := exact_number(each.text or ""):
                tree.replace(each, exact)
        if reciprocal := _reciprocal(node, reciprocal_scale):  # which is much faster, and needs fewer decimals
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
            if operand := _rounded(each, self._bare_casts):
                self._done.add(id(operand))
                self._tree.replace(operand, template, operand, *places)


def _combined(node: Node, operands: Sequence[_Exact], reciprocal_scale: int) -> _Exact:
    scales = [each.scale for each in operands]
    scale = sum(scales) if node.function == "*" else max(scales)
    divisions = max(each.divisions for each in operands)
    needs_floats = node.function in OF_FLOATS or any(each.needs_floats for each in operands)
    if is_quotient(node):
        reciprocal = _reciprocal(node, reciprocal_scale)
        scale = scales[0] + _scale_of(reciprocal) if reciprocal else decimals.SCALE
        divisions += 1
        needs_floats |= node.function == "/" and scales[1] >= decimals.SCALE  # the dividend would overflow
    return _Exact(scale, divisions, needs_floats or scale > _MAX_SCALE)


def _is_constant(node: Node) -> bool:
    if node.kind == "CAST":
        return _is_constant(node.child)
    if node.function in ("+", "-", "*", "nullif"):
        return all(map(_is_constant, node.arguments))
    return node.kind == "CONSTANT"


def _reciprocal(division: Node, max_scale: int) -> str:
    """Returns that of a constant divisor such as 2 or 100, if it has few decimals."""
    divisor = division.arguments[-1]
    if division.function != "/" or not (divisor.integer or divisor.is_fraction):
        return ""
    digits = sql_of(divisor)
    if not re.fullmatch(r"[\d.]{1,12}", digits) or not Decimal(digits):
        return ""
    reciprocal = f"{1 / Decimal(digits):f}"
    return reciprocal if _scale_of(reciprocal) <= max_scale else ""


def _scale_of(number: str) -> int:
    return len(number.partition(".")[2])

"""The pass for the division of integers, and for the functions whose result is an integer in only one of the two systems."""

import re

from tidemark._engine.errors import DIVISION_BY_ZERO
from tidemark._engine.syntax.lineage import Lineage
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import TEXT, UNTYPED, Tree, is_untyped, sql_of
from tidemark._server.formulas import Formula

from .corrections import is_written, keep_written
from .numbers import DECIMAL, INTEGERS, SMALL_INTEGERS, WHOLE_NUMBERS
from .session import Session

_DIFFERENCE = "/ of two integers keeps the fraction here, and drops it in PostgreSQL"
_NEEDS_INTEGERS = "date_part and extract give integers in this query, unlike in PostgreSQL, because it uses one as such; cast that one to int"
_NUMERIC = "DECIMAL(20, 0)"  # with up to 18 digits, DuckDB would not widen a product
_EXTRACTED = {"epoch": "DECIMAL(24, 6)", "julian": "DOUBLE"}
# These give a bigint here and an integer in PostgreSQL, so their sum would be a numeric and not a bigint.
_COUNTING = ("length", "char_length", "character_length", "octet_length", "bit_length", "strpos", "position", "array_length", "ntile")
_COUNTING_IF_STRICT = ("cardinality", "generate_subscripts", "json_array_length")  # which older views lack
_KEEPS_KIND = {"+", "-", "*", "%", "mod", "abs", "round", "trunc", "floor", "ceil", "ceiling", "sign", "avg"}


def divide_integers(tree: Tree, session: Session) -> None:
    has_percentile = session.corrects_calls and tree.calls("quantile_cont")
    if session.follows_postgres and (session.stores_result or _divisions(tree) or has_percentile):
        _Retyping(tree, session).apply()
    elif divisions := _divisions(tree):
        sums = [node.arguments[0] for node in tree.calls("sum") if len(node.arguments) == 1]
        has_small_sum = not SMALL_INTEGERS.isdisjoint(map(tree.types(sums), sums))
        integers = {*INTEGERS, "HUGEINT"} if has_small_sum else INTEGERS
        type_of = tree.types(operand for node in divisions for operand in node.arguments)

        def is_integer(operand: Node) -> bool:
            return type_of(operand) in integers or _is_quoted_integer(operand) or id(operand) in session.parameters.whole_numbers

        if any(all(map(is_integer, node.arguments)) for node in divisions):
            session.follows(_DIFFERENCE)


def refuse_zero_divisors(tree: Tree, session: Session) -> None:
    """DuckDB would give infinity or NaN for floats and decimals."""
    for node in tree.calls("/", "//", "%", "mod") if session.is_strict else ():
        if is_written(node) and len(node.arguments) == 2 and _may_be_zero(node.arguments[1]):
            dividend, divisor = node.arguments
            is_number = "CAST($1 AS VARCHAR) NOT IN ('nan', '-nan')"  # PostgreSQL divides null and NaN by zero
            tree.replace(divisor, f"CASE WHEN $2 = 0 AND {is_number} THEN error('{DIVISION_BY_ZERO}') ELSE $2 END", dividend, divisor)


def _may_be_zero(value: Node) -> bool:
    """A parameter does not count, since the statement is translated again with its value."""
    while value.kind == "CAST":
        value = value.child
    if value.kind == "CONSTANT" and not is_untyped(value):
        return not re.search("[1-9]", sql_of(value))
    return not is_untyped(value) and not (value.function == "nullif" and value.arguments[-1].integer == "0")


def _divisions(tree: Tree) -> list[Node]:
    return [node for node in tree.calls("/") if len(node.arguments) == 2]


def _is_quoted_integer(node: Node) -> bool:
    return (node.text or "").strip().lstrip("+-").isdigit()


class _Retyping:
    """Gives numbers PostgreSQL's types where those matter: a type decides how a value is divided, in this statement or a later one."""

    def __init__(self, tree: Tree, session: Session) -> None:
        self._tree = tree
        self._session = session
        self._divides = bool(_divisions(tree))
        self._done: dict[int, Node] = {}  # the calls that have got a cast

    def apply(self) -> None:
        self._cast_date_parts()
        self._cast_counts()
        self._cast_percentiles()
        # Each change may alter the operands of the others. A rule waits until those before it have nothing left to do.
        while self._cast_series() or self._cast_roundings() or self._cast_sums() or self._divide():
            pass
        self._cast_signs()

    def _calls(self, *names: str) -> list[Node]:
        self._tree.find_nodes()
        return [node for node in self._tree.calls(*names) if node.arguments and id(node) not in self._done]

    def _matters(self, node: Node) -> bool:
        """Reports whether the type of a value decides that of a quotient, a sum, or a column that another query reads."""
        tree = self._tree
        lineage = Lineage(tree, {})
        inner = node
        for outer in tree.ancestors(node):
            if outer.function in ("/", "sum") or outer.type == "EXPRESSION_LIST":
                return True
            if outer.function == "generate_series" and self._session.is_strict:
                return True
            if outer.type == "SELECT_NODE":
                is_read = self._session.stores_result or outer is not tree.query
                return is_read and any(item is inner for item in outer.select_list)
            if outer.function not in _KEEPS_KIND and not any(each is inner for each in lineage.passed(outer)):
                return False
            inner = outer
        return False

    def _cast(self, casts: list[tuple[Node, str]]) -> list[Node]:
        """Takes calls with their new types, and returns the casts, also those of their copies in a GROUP BY."""
        changes = {id(each): (each, kind) for node, kind in casts for each in self._tree.copies(node) if id(each) not in self._done}
        for node, kind in changes.values():
            self._tree.replace(node, f"CAST($1 AS {kind})", node)
            self._done[id(node.child)] = node.child
        self._tree.find_nodes()
        return [node for node, _ in changes.values()]

    def _cast_date_parts(self) -> None:
        tree = self._tree
        calls = [node for node in self._calls("date_part") if node.arguments[0].function != "list_value"]  # which gives a struct
        casts = self._cast([(node, self._type_of_part(node)) for node in calls if self._divides or self._matters(node)])
        if not casts or self._divides or tree.is_valid():
            return
        for node in casts:  # PostgreSQL would refuse the query too, but DuckDB's make_date(date_part(...), 1, 1) has always worked
            tree.replace(node, "$1", node.child)
        if tree.is_valid():
            self._session.notices.add(_NEEDS_INTEGERS)

    def _type_of_part(self, call: Node) -> str:
        is_extract = self._tree.word(self._tree.index(call)) == "extract"
        if is_extract and self._session.stores_result:
            return _EXTRACTED.get((call.arguments[0].text or "").lower(), _NUMERIC)
        return "DOUBLE"

    def _has_sums_or_stores(self) -> bool:
        """Only then can it matter whether a value is an integer or a bigint."""
        return self._session.stores_result or bool(self._calls("sum"))

    def _cast_series(self) -> bool:
        """DuckDB's are always of bigint."""
        if not (self._session.is_strict and self._has_sums_or_stores()):
            return False
        tree = self._tree
        calls = self._calls("generate_series")
        type_of = tree.types(operand for node in calls for operand in node.arguments)
        kinds = [(node, set(map(type_of, node.arguments)) - {TEXT, UNTYPED}) for node in calls]
        found = [node for node, each in kinds if each and each.issubset(SMALL_INTEGERS)]
        for call in found:
            table = tree.parent(call)
            if table.type != "TABLE_FUNCTION":
                self._cast([(call, "INTEGER[]")])
                continue
            inner = table.but(alias="", column_name_alias=[])
            tree.replace_table(table, "(SELECT * REPLACE (CAST(generate_series AS INTEGER) AS generate_series) FROM series)")
            table.query["from_table"] = inner
            table["alias"] = table.alias or "generate_series"
            self._done[id(call)] = call
        return bool(found)

    def _cast_counts(self) -> None:
        if not self._has_sums_or_stores():
            return
        names = _COUNTING + _COUNTING_IF_STRICT if self._session.is_strict else _COUNTING
        counts = list(filter(self._matters, self._calls(*names)))
        differences = [node for node in self._calls("-") if len(node.arguments) == 2 and not any(each.integer for each in node.arguments)]
        differences = list(filter(self._matters, differences))
        type_of = self._tree.types(operand for node in differences for operand in node.arguments)
        counts += [node for node in differences if {"DATE"} == set(map(type_of, node.arguments)) - {TEXT}]
        self._cast([(node, "INTEGER") for node in counts])

    def _cast_percentiles(self) -> None:
        """DuckDB would round the result to the decimals of the values."""
        tree = self._tree
        calls = [node for node in self._calls("quantile_cont") if tree.word(tree.index(node)) in ("percentile_cont", "pg_catalog")]
        calls = [node for node in calls if self._session.corrects_calls or self._matters(node)]
        values = [order.expression for node in calls for order in (node.get("order_bys") or Node()).orders]
        type_of = tree.types(values)
        for value in values:
            if DECIMAL.fullmatch(type_of(value) or "") or (type_of(value) == "FLOAT" and self._session.corrects_calls):
                tree.replace(value, "CAST($1 AS DOUBLE)", value)

    def _with_operand_types(self, calls: list[Node]) -> list[tuple[Node, str]]:
        type_of = self._tree.types(node.arguments[0] for node in calls)
        return [(node, type_of(node.arguments[0]) or "") for node in calls]

    def _cast_roundings(self) -> bool:
        calls = self._with_operand_types(list(filter(self._matters, self._calls("round", "trunc"))))
        return bool(self._cast([(node, _NUMERIC if node.arguments[1:] else "DOUBLE") for node, kind in calls if kind in INTEGERS]))

    def _cast_sums(self) -> bool:
        calls = self._with_operand_types([node for node in self._calls("sum") if self._divides or self._matters(node)])
        return bool(self._cast([(node, "BIGINT") for node, kind in calls if kind in SMALL_INTEGERS]))

    def _cast_signs(self) -> None:
        calls = self._with_operand_types(list(filter(self._matters, self._calls("sign"))))
        self._cast([(node, _NUMERIC if self._is_numeric(node.arguments[0], kind) else "DOUBLE") for node, kind in calls])

    def _is_numeric(self, value: Node, kind: str) -> bool:
        """Reports whether PostgreSQL has that type for a value. Here a quotient of decimals is still a float."""
        if kind != "DOUBLE":
            return kind in WHOLE_NUMBERS - INTEGERS or bool(DECIMAL.fullmatch(kind))
        formula = Formula(value, self._session.lineage(self._tree))
        return bool(formula.quotients) and {"FLOAT", "DOUBLE"}.isdisjoint(map(self._tree.types(formula.terms), formula.terms))

    def _divide(self) -> bool:
        tree = self._tree
        divisions = _divisions(tree)
        type_of = tree.types(operand for node in divisions for operand in node.arguments)

        def is_integer(operand: Node) -> bool:
            return type_of(operand) in (*INTEGERS, None, UNTYPED) or _is_quoted_integer(operand)  # // also divides floats

        found = [node for node in divisions if all(map(is_integer, node.arguments))]
        for node in found:
            left, right = node.arguments
            for one, other in (left, right), (right, left):
                if one.kind == "PARAMETER" and type_of(other) in INTEGERS:  # DuckDB would not infer that
                    tree.replace(one, "CAST($1 AS BIGINT)", one)
            tree.replace(node, "$1 // $2", left, right)
            keep_written(node)
        return bool(found)

"""Writes variants of a query whose sums of floats are as far off as another order of their terms could make them.

The error of such a sum is relative to its terms, not to its result, which may be zero. A mean of exact numbers is rounded too,
in a way that depends on DuckDB's plan.
"""

from tidemark._engine.syntax.node import Node, walk

from .shape import UnsupportedError, meaning, query_of, rewritten, sql_of_query

_SUMS = {"sum", "fsum", "sumkahan", "kahan_sum", "avg", "mean", "favg"}
# Each addition is off by at most 2**-53 of the terms' magnitudes. The rest is for both orders, and for several sums.
_ERROR_PER_TERM = 2.0**-50
_MAGNITUDE = "CASE WHEN typeof(term) IN ('FLOAT', 'DOUBLE') THEN abs(TRY_CAST(term AS DOUBLE)) END"
_FLOAT = "TRY_CAST(result AS DOUBLE)"
_OF_MEAN = f"CASE WHEN typeof(result) = 'DOUBLE' THEN abs({_FLOAT}) END"
_ERROR = f"coalesce(magnitude * terms, {_OF_MEAN}) * '{_ERROR_PER_TERM}'::DOUBLE"
_UP, _DOWN = f"{_FLOAT} + {_ERROR}", f"{_FLOAT} - {_ERROR}"
# The nearby value with the fewest digits, for which a test such as `sum(amount) = 0` holds.
_ROUNDED = f"round({_FLOAT}, TRY_CAST(ceil(-log10(nullif(4 * {_ERROR}, 0))) AS INTEGER))"


def variants(query: str) -> list[str]:
    """Each sum moves up in one and down in another, any two move apart in some, and one rounds all."""
    tree = query_of(query)
    sums = list(dict.fromkeys(meaning(node) for node in walk(tree) if _is_sum(node)))
    if not sums:
        return []
    moves = [dict.fromkeys(sums, _ROUNDED)]
    for pattern in [0, *(1 << bit for bit in range((len(sums) - 1).bit_length()))]:
        for one, other in [(_UP, _DOWN), (_DOWN, _UP)]:
            moves.append({each: other if at & pattern else one for at, each in enumerate(sums)})
    try:
        return [sql_of_query(_with_moved_sums(tree, each)) for each in moves]
    except UnsupportedError:
        return []


def _is_sum(node: Node) -> bool:
    return node.function in _SUMS and len(node.arguments) == 1


def _with_moved_sums(tree: Node, moves: dict[str, str]) -> Node:
    def moved(call: Node) -> Node | None:
        if not _is_sum(call):
            return None
        magnitude = _expression(_MAGNITUDE, term=call.arguments[0])
        terms = call.but(function_name="count", qualified_name=Node(path=["count"]))
        magnitudes = rewritten(call, lambda node: magnitude if node is call.arguments[0] else None)
        text = f"coalesce(cast_to_type({moves[meaning(call)]}, result), result)"
        return _expression(text, result=call, magnitude=magnitudes, terms=terms)

    result: Node = rewritten(tree, moved)
    return result


def _expression(text: str, **parts: Node) -> Node:
    """Returns the tree of an expression, with others in place of its columns."""
    template = query_of(f"SELECT {text}").select_list[0]
    result: Node = rewritten(template, lambda node: parts[node.column_names[0]] if "column_names" in node else None)
    return result

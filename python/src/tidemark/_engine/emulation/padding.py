"""Pads the constants beside a char(n), and removes its padding where PostgreSQL converts it to text."""

import re

from tidemark._client.quoting import quote_text
from tidemark._engine.syntax.lineage import Stored
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import constant_text, type_of_cast

from .values import Values

# These take text.
_OF_TEXT = re.compile(
    r"\|\||(char_|character_)?length|lower|upper|md5|[lr]pad|ltrim|left|right|substr(ing)?|replace|translate|split_part|strpos|position"
    r"|starts_with|string_agg"
)


def handle_padding(values: Values) -> None:
    changes: dict[int, tuple[Node, str]] = {}
    for node in values.tree.nodes:
        for value, _, other in node.comparisons():
            text = values.parameters.get(other.identifier.lower(), constant_text(other))
            if not isinstance(text, str) or not (size := _width(values, value)):
                continue
            padded = text.rstrip(" ").ljust(size)
            if padded != text:
                changes[id(other)] = other, f"rpad(CAST($1 AS VARCHAR), {len(padded)}, ' ')" if other.identifier else quote_text(padded)
        is_cast = node.kind == "CAST" and "".join(type_of_cast(node)) in ("VARCHAR", "TEXT")
        operands = [node.child] if is_cast else node.arguments if _OF_TEXT.fullmatch(node.function) else []
        changes |= {id(each): (each, "rtrim($1, ' ')") for each in operands if _width(values, each)}
    for node, template in changes.values():
        values.tree.replace(node, template, node)


def _width(values: Values, value: Node) -> int:
    """Returns the n of a char(n), and 0 for any other value."""
    names = {kind.name if kind else "" for origin, kind in values.origins([value]) if isinstance(origin, Stored)}
    found = re.fullmatch(r"char\((\d+)\)", names.pop()) if len(names) == 1 else None
    return int(found[1]) if found else 0

"""Decodes a pyarrow expression into a tree.

pyarrow has no accessors for the parts of an expression. It pickles one as an IPC file, whose schema metadata lists the
nodes in prefix order and whose columns hold the literals and options. That is private to pyarrow, so what cannot be
decoded is left for pyarrow to evaluate.
"""

import functools
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pyarrow as pa

from .lazy import pc


@dataclass(frozen=True)
class Column:
    path: tuple[str, ...]


@dataclass(frozen=True)
class Literal:
    value: pa.Scalar


@dataclass(frozen=True)
class Call:
    function: str
    arguments: tuple[Node, ...]
    options: Any  # a struct scalar, or None


Node = Column | Literal | Call


def decode(expression: pc.Expression) -> Node | None:
    """Returns None for an expression that pyarrow cannot serialise, such as one with a column's position."""
    return _decode(expression) if is_format_known() else None


@functools.cache
def is_format_known() -> bool:
    """Decodes a sample with each kind of node, since a changed format could also be misread without an error."""
    sample = (pc.field("a", "b") < pa.scalar(1)) | pc.field("c").is_null(nan_is_null=True)
    match _decode(sample):
        case Call("or_kleene", (less, Call("is_null", (Column(("c",)),), pa.StructScalar() as options))):
            is_less = less == Call("less", (Column(("a", "b")), Literal(pa.scalar(1))), None)
            return is_less and options.as_py().get("nan_is_null") is True
    return False


def _decode(expression: pc.Expression) -> Node | None:
    try:
        file = pa.ipc.open_file(expression.__reduce__()[1][0])
        entries = _metadata(file.schema)
        root = _node(entries, file.get_batch(0))
        return root if next(entries, None) is None else None
    except Exception:  # noqa: BLE001 - an unknown format can fail in any way
        return None


def columns_of(node: Node) -> set[str]:
    if isinstance(node, Call):
        return {name for argument in node.arguments for name in columns_of(argument)}
    return {node.path[0]} if isinstance(node, Column) else set()


def operands(node: Node, function: str) -> list[Node]:
    """Flattens a chain of one connective."""
    if isinstance(node, Call) and node.function == function:
        return [operand for argument in node.arguments for operand in operands(argument, function)]
    return [node]


def _node(entries: Iterator[tuple[str, str]], values: pa.RecordBatch, entry: tuple[str, str] | None = None) -> Node:
    kind, text = entry or next(entries)
    if kind == "literal":
        return Literal(values.column(int(text))[0])
    if kind == "field_ref":
        return Column((text,))
    if kind == "nested_field_ref":
        return Column(tuple(next(entries)[1] for _ in range(int(text))))
    if kind != "call":
        raise ValueError(f"unknown node {kind}")
    arguments = []
    options = None
    for inner in entries:
        if inner[0] == "end":
            break
        if inner[0] == "options":
            options = values.column(int(inner[1]))[0]
        else:
            arguments.append(_node(entries, values, inner))
    return Call(text, tuple(arguments), options)


def _metadata(schema: pa.Schema) -> Iterator[tuple[str, str]]:
    """Reads the pairs from the schema's FlatBuffers message, since Schema.metadata drops repeated keys."""
    data = pa.ipc.read_message(schema.serialize()).metadata.to_pybytes()

    def number(layout: str, at: int) -> int:
        return int(struct.unpack_from(layout, data, at)[0])

    def follow(at: int) -> int:
        return at + number("<I", at)

    def field(table: int, index: int) -> int:
        vtable = table - number("<i", table)
        return follow(table + number("<H", vtable + 4 + 2 * index))

    def string(at: int) -> str:
        return str(data[at + 4 : at + 4 + number("<I", at)], "utf-8")

    header = field(follow(0), 2)
    pairs = field(header, 2)
    for i in range(number("<I", pairs)):
        pair = follow(pairs + 4 + 4 * i)
        yield string(field(pair, 0)), string(field(pair, 1))

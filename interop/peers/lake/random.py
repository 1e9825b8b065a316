"""Tables with random names, types and schema changes, for lake/engines.py."""

import base64
import datetime
import decimal
import random
from typing import Any

import pyarrow as pa

# Names that clash as paths or when case is ignored, that some engine reserves, or that need quoting. A lake refuses none.
NAMES = [
    *("a", "b", "a.b", "a.element", "a.key", "b.a", "a.b_", "element", "key", "value", "null", "size0"),
    *("_partition", "_file", "_pos", "_deleted", "__filename", "_path", "filename", "_offset"),
    *("σ", "ς", "a b", "a-b", "a_x2Db", "1", "é😀", 'a"b', "a`b", "a\\b", "a,b", "select"),
]
MOMENT = datetime.datetime(1969, 12, 31, 23, 59, 59)
LEAVES: dict[pa.DataType, list[Any]] = {
    pa.bool_(): [True, False],
    pa.int8(): [-128, 127],
    pa.int32(): [-(2**31), 7],
    pa.int64(): [-(2**63), 2**53 + 1],
    pa.uint32(): [0, 2**32 - 1],
    pa.uint64(): [1, 2**64 - 1],
    pa.float32(): [1.5, float("-inf")],
    pa.float64(): [1e308, -0.25],
    pa.string(): ["", "é😀" * 30],
    pa.decimal128(9, 2): [decimal.Decimal("-1.25"), decimal.Decimal("9999999.99")],
    pa.decimal128(20, 2): [decimal.Decimal("-123456789012345678.91")],
    pa.decimal128(38, 0): [decimal.Decimal("9" * 38)],
    pa.date32(): [MOMENT.date(), datetime.date(2200, 1, 1)],
    pa.timestamp("ms"): [MOMENT],
    pa.timestamp("ns", "UTC"): [MOMENT.replace(microsecond=1)],
}
WIDER = {pa.int8(): pa.int32(), pa.int32(): pa.int64(), pa.float32(): pa.float64(), pa.decimal128(9, 2): pa.decimal128(20, 2)}


class RandomTable:
    """Its first column is id, which repeats between batches but not within one."""

    def __init__(self, r: random.Random) -> None:
        self.r = r
        self.fields = self._fields(8, depth=2)

    def _fields(self, count: int, depth: int) -> list[pa.Field]:
        names = self.r.sample(NAMES[:12] if self.r.random() < 0.5 else NAMES, count)
        return [pa.field(name, self._type(depth)) for name in names]

    def _type(self, depth: int) -> pa.DataType:
        match self.r.randrange(6) if depth else None:
            case 0:
                return pa.list_(self._type(depth - 1))
            case 1:
                return pa.map_(pa.string(), self._type(depth - 1))
            case 2:
                return pa.struct(self._fields(self.r.randint(1, 4), depth - 1))
        return self.r.choice(list(LEAVES))

    def _value(self, kind: pa.DataType) -> Any:
        if self.r.random() < 0.2:
            return None
        if pa.types.is_map(kind):
            return [(key, self._value(kind.item_type)) for key in "kl"[: self.r.randrange(3)]]
        if pa.types.is_list(kind):
            return [self._value(kind.value_type) for _ in range(self.r.randrange(3))]
        if pa.types.is_struct(kind):
            return {f.name: self._value(f.type) for f in kind}
        return self.r.choice(LEAVES[kind])

    def rows(self) -> pa.Table:
        ids = self.r.sample(range(8), 5)
        columns = [pa.array([self._value(f.type) for _ in ids], f.type) for f in self.fields]
        return pa.table([pa.array(ids), *columns], names=["id", *(f.name for f in self.fields)])

    def change(self) -> dict[str, Any]:
        """Changes the columns, and returns the body of alter_table. The next write adds those that are new."""
        self.r.shuffle(self.fields)
        dropped, renamed, *others = self.fields
        new_name, added = self.r.sample([name for name in NAMES if all(f.name != name for f in self.fields)], 2)
        widened = [f.with_type(WIDER[f.type]) for f in others if f.type in WIDER][:1]
        others = [f for f in others if all(f.name != w.name for w in widened)]
        self.fields = [*others, *widened, renamed.with_name(new_name), pa.field(added, self._type(2))]
        body: dict[str, Any] = {"drop": [dropped.name], "rename": {renamed.name: new_name}}
        if widened:
            body["widen"] = base64.b64encode(pa.schema(widened).serialize()).decode()
        return body


def plain_rows(table: pa.Table, lenient: bool) -> list[Any]:
    """Returns the sorted rows without names. If lenient, a list, map or struct without any value equals null."""
    rows = zip(*(column.to_pylist() for column in table.columns), strict=True)
    return sorted(([_plain(value, lenient) for value in row] for row in rows), key=repr)


def _plain(value: Any, lenient: bool) -> Any:
    match value:
        case dict():
            fields = [_plain(field, lenient) for field in value.values()]
            return None if lenient and all(field is None for field in fields) else fields
        case list() | tuple():
            return None if lenient and not value else [_plain(item, lenient) for item in value]
        case datetime.datetime():
            return value.replace(tzinfo=None).isoformat()
        case decimal.Decimal() if value == int(value):
            return int(value)
    return value

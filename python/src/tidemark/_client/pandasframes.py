"""Converts rows to and from pandas without changing a value."""

import sys
import warnings
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from .columns import from_values
from .errors import InvalidError
from .lazy import pc

if TYPE_CHECKING:
    import pandas as pd

_EXACT_FLOATS = 1 << 53  # from here on, a float stands for several integers


def to_pandas(rows: pa.Table) -> pd.DataFrame:
    """Gives each column pandas' usual type, unless that would change a value."""
    import pandas as pd

    exact = {name: _exact_array(column) for name, column in zip(rows.column_names, rows.columns, strict=True)}
    frame = rows.select([name for name in rows.column_names if exact[name] is None]).to_pandas()
    for position, name in enumerate(rows.column_names):
        if exact[name] is not None:
            frame.insert(position, name, pd.Series(exact[name]))
    return frame


def _exact_array(column: pa.ChunkedArray) -> Any:
    """Returns None if the usual type will do."""
    pandas = sys.modules["pandas"]
    kind = column.type
    if pa.types.is_integer(kind):
        if column.null_count and _exceeds_floats(column):
            nullable = pandas.UInt64Dtype() if pa.types.is_uint64(kind) else pandas.Int64Dtype()
            return column.to_pandas(types_mapper=lambda _: nullable).array
        return None
    if pa.types.is_float32(kind) or pa.types.is_float64(kind):
        is_exact = not pc.any(pc.is_nan(column)).as_py()  # which would be written back as null
    else:
        is_exact = kind in (pa.string(), pa.binary(), pa.bool_()) or pa.types.is_decimal(kind) or _survives(column)
    return None if is_exact else pandas.arrays.ArrowExtensionArray(column)


def _exceeds_floats(column: pa.ChunkedArray) -> bool:
    return any(bound is not None and abs(bound) >= _EXACT_FLOATS for bound in pc.min_max(column).as_py().values())


def _survives(column: pa.ChunkedArray) -> bool:
    try:
        back = from_values(column.to_pandas(), column.type)
        return bool(pa.chunked_array(back).cast(column.type).equals(column))
    except (pa.ArrowException, ValueError, OverflowError):
        return False


def from_pandas(
    frame: Any, types: dict[str, pa.DataType], takes_column: Callable[[str], bool], index: bool
) -> pa.Table:
    """types has the type of each of the table's columns. takes_column tells which levels of the index fit."""
    names = [str(name) for name in frame.columns]
    columns = [_from_series(name, frame.iloc[:, i], types.get(name)) for i, name in enumerate(names)]
    table = pa.table(columns, names=names)
    labels = frame.index
    if not index or (labels.names == [None] and labels.equals(sys.modules["pandas"].RangeIndex(len(labels)))):
        return table
    position = 0
    for level, label in enumerate(labels.names):
        unnamed = "index" if labels.nlevels == 1 else f"level_{level}"
        name = unnamed if label is None else str(label)
        values = _from_series(name, labels.get_level_values(level).to_series(), types.get(name))
        if name in table.column_names:
            if table[name].equals(pa.chunked_array(values)):
                continue
            reason = f"the frame has another column {name!r}"
        elif takes_column(name):
            table = table.add_column(position, name, values)
            position += 1
            continue
        else:
            reason = f"the table has no column {name!r}"
        warnings.warn(f"the pandas index is not written, since {reason}; pass index=False to drop it", stacklevel=4)
    return table


def _from_series(name: str, series: Any, kind: pa.DataType | None) -> Any:
    pandas = sys.modules["pandas"]
    dtype = series.dtype
    if isinstance(dtype, pandas.SparseDtype):
        series = series.sparse.to_dense()
    elif isinstance(dtype, pandas.CategoricalDtype) and _is_range(dtype.categories.dtype):  # as from pd.cut
        series = series.cat.rename_categories([str(label) for label in dtype.categories])
    try:
        values = from_values(series, kind)
    except (pa.ArrowException, OverflowError, TypeError) as error:
        raise InvalidError(f"the data has no Arrow form: column {name!r}: {error}") from error
    if kind is not None and pa.types.is_integer(kind) and pa.types.is_float64(values.type) and _exceeds_floats(values):
        raise InvalidError(f"column {name!r} has floats too large to be exact integers; keep it as Int64 in pandas")
    return values


def _is_range(dtype: Any) -> bool:
    pandas = sys.modules["pandas"]
    return isinstance(dtype, pandas.IntervalDtype | pandas.PeriodDtype)

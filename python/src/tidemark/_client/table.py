"""A table as a pyarrow dataset."""

import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, NoReturn

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.dataset as ds
from pyarrow import fs

from . import pandasframes, polarsframes
from .connection import Document
from .pushdown import both, check_parentheses, translate
from .scan import Scan, Source, select

if TYPE_CHECKING:
    import pandas as pd
    import polars as pl

_REPR_COLUMNS = 40


class Table(ds.FileSystemDataset):
    """A table, topic or changelog. It holds no rows: each query reads the newest, with the columns of `schema`.

    DuckDB and Polars push columns and filters only into a pyarrow dataset, by calling its Python methods.
    """

    def __init__(self, source: Source, options: Document) -> None:
        # Arrow's C++ code does not call the methods below. With this file it fails, instead of finding no rows.
        missing = f"{os.devnull}/pass to_reader() of a Tidemark table to this function"
        files = fs.LocalFileSystem()
        layout = ds.IpcFileFormat()
        super().__init__([layout.make_fragment(missing, files)], source.schema, layout, files)
        self._source = source
        self.name = source.name
        self.options = options

    def where(self, filter: str) -> Table:
        """Returns the rows that also match a filter, such as "month = 3 and carrier in ('UA', 'AA')"."""
        check_parentheses(filter)
        if self._source.has_emulated_types:
            return Table(replace(self._source, uncorrected=both(self._source.uncorrected, filter)), self.options)
        return self._matching(filter)

    def _matching(self, filter: str) -> Table:
        return Table(replace(self._source, where=both(self._source.where, filter)), self.options)

    def select(self, *columns: str) -> Table:
        """Returns some of the columns."""
        source = replace(self._source, schema=select(self.schema, columns))
        if source.local is not None:
            left_out = (name for name in self.schema.names if name not in columns)
            source = replace(source, unselected=(*source.unselected, *left_out))
        return Table(source, self.options)

    def filter(self, expression: pc.Expression | str) -> Table:
        """Is `where`, also for a pyarrow expression."""
        if isinstance(expression, str):
            return self.where(expression)
        pushdown = translate(expression)
        if pushdown.complete and pushdown.where is not None:
            return self._matching(pushdown.where)
        before = self._source.local
        return Table(replace(self._source, local=expression if before is None else before & expression), self.options)

    def scanner(self, columns: Sequence[str] | None = None, filter: pc.Expression | None = None, **tuning: Any) -> Scan:
        """Prepares a read. pyarrow's options for batch sizes and threads do not apply."""
        if isinstance(columns, dict):
            raise NotImplementedError("columns takes names, not expressions")
        return self._scan(columns, filter, None)

    def to_arrow(self, columns: Sequence[str] | None = None, filter: pc.Expression | None = None) -> pa.Table:
        return self.scanner(columns, filter).to_table()

    def to_reader(
        self, columns: Sequence[str] | None = None, filter: pc.Expression | None = None
    ) -> pa.RecordBatchReader:
        """Streams the rows without holding them in memory."""
        return self.scanner(columns, filter).to_reader()

    def to_pandas(self, columns: Sequence[str] | None = None, filter: pc.Expression | None = None) -> pd.DataFrame:
        """A column whose values pandas' usual type would change gets a nullable or Arrow type."""
        return pandasframes.to_pandas(self.to_arrow(columns, filter))

    def to_polars(self) -> pl.LazyFrame:
        """Returns a lazy frame, which reads the columns and rows that its query needs."""
        return polarsframes.scan(Table(polarsframes.with_storage_types(self._source), self.options))

    def to_table(self, *arguments: Any, **options: Any) -> pa.Table:
        return self.scanner(*arguments, **options).to_table()

    def to_batches(self, *arguments: Any, **options: Any) -> Iterator[pa.RecordBatch]:
        return self.scanner(*arguments, **options).to_batches()

    def head(
        self,
        num_rows: int = 5,
        columns: Sequence[str] | None = None,
        filter: pc.Expression | None = None,
        **tuning: Any,
    ) -> pa.Table:
        return self._scan(columns, filter, num_rows).to_table()

    def count_rows(self, filter: pc.Expression | None = None, **tuning: Any) -> int:
        return self.scanner(filter=filter).count_rows()

    def _scan(self, columns: Sequence[str] | None, filter: pc.Expression | str | None, limit: int | None) -> Scan:
        if isinstance(filter, str):
            return Scan(self.where(filter)._source, columns, None, limit)
        return Scan(self._source, columns, filter, limit)

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        return self.to_reader().__arrow_c_stream__(requested_schema)

    def __reduce__(self) -> NoReturn:
        raise TypeError("a Tidemark table cannot be pickled; connect in the other process")

    def __repr__(self) -> str:
        lines = [f"tidemark.Table {self.name} at {self._source.connection.uri}"]
        fields = list(self.schema)[:_REPR_COLUMNS]
        width = max((len(field.name) for field in fields), default=0)
        for field in fields:
            lines.append(f"  {field.name:<{width}}  {field.type}{'' if field.nullable else ' not null'}")
        if len(self.schema) > len(fields):
            lines.append(f"  and {len(self.schema) - len(fields)} more columns")
        if where := both(self._source.where, self._source.uncorrected):
            lines.append("where " + where.replace("\n", ""))
        lines.append(", ".join(f"{key}={value!r}" for key, value in self.options.items()))
        return "\n".join(lines)


def source_of(table: Table) -> Source:
    """Is for the SQL engine. An attribute would be a public name."""
    return table._source

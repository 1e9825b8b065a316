package tableexport

import (
	"bufio"
	"cmp"
	"fmt"
	"io"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// rowGroupBytes is the Arrow size of a row group, which is held in memory until it is complete.
const rowGroupBytes = 32 << 20

type parquetWriter struct {
	out    *bufio.Writer
	file   *pqarrow.FileWriter
	schema *arrow.Schema
	size   uint64
}

// parquetType replaces the types that Parquet lacks.
func parquetType(t arrow.DataType) arrow.DataType {
	switch t.ID() {
	case arrow.DECIMAL32, arrow.DECIMAL64:
		d := t.(arrow.DecimalType)
		return &arrow.Decimal128Type{Precision: d.GetPrecision(), Scale: d.GetScale()}
	case arrow.FIXED_SIZE_LIST:
		return arrow.ListOfField(t.(*arrow.FixedSizeListType).ElemField())
	case arrow.DURATION, arrow.INTERVAL_MONTHS, arrow.INTERVAL_DAY_TIME, arrow.INTERVAL_MONTH_DAY_NANO, arrow.SPARSE_UNION, arrow.DENSE_UNION:
		return arrow.BinaryTypes.String
	}
	return t
}

// hidesElements reports whether a list that is null, or within a null, has elements, or a decimal within a null has a value.
// Arrow allows both. The Parquet writer refuses the first, and takes such decimals for those of later rows.
func hidesElements(a arrow.Array, parentNull func(row int) bool) bool {
	null := func(row int) bool { return a.IsNull(row) || parentNull(row) }
	switch a := a.(type) {
	case *array.Struct:
		for i := range a.NumField() {
			if hidesElements(a.Field(i), null) {
				return true
			}
		}
	case *array.Decimal128, *array.Decimal256:
		for row := range a.Len() {
			if a.IsValid(row) && parentNull(row) {
				return true
			}
		}
	case array.ListLike:
		for row := range a.Len() {
			if start, end := a.ValueOffsets(row); start < end && null(row) {
				return true
			}
		}
		return hidesElements(a.ListValues(), func(int) bool { return false })
	}
	return false
}

func newParquet(w io.Writer, schema *arrow.Schema) (Writer, error) {
	fields := schema.Fields()
	for i := range fields {
		fields[i].Type = arrowtext.MapType(fields[i].Type, parquetType)
	}
	p := &parquetWriter{out: bufio.NewWriterSize(w, 64<<10), schema: arrow.NewSchema(fields, nil)}
	var err error
	p.file, err = pqarrow.NewFileWriter(p.schema, p.out,
		parquet.NewWriterProperties(parquet.WithCompression(compress.Codecs.Snappy)), pqarrow.NewArrowWriterProperties(pqarrow.WithStoreSchema()))
	if err != nil {
		return nil, fmt.Errorf("the columns cannot be written as Parquet (the arrow format holds every type): %w", err)
	}
	return p, nil
}

func (p *parquetWriter) Write(batch arrow.RecordBatch) error {
	if batch.NumRows() == 0 {
		return nil
	}
	if p.size >= rowGroupBytes {
		if err := p.file.NewBufferedRowGroupChecked(); err != nil {
			return err
		}
		p.size = 0
	}
	columns := make([]arrow.Array, batch.NumCols())
	for i, field := range p.schema.Fields() {
		convert := arrowtext.Convert
		if hidesElements(batch.Column(i), func(int) bool { return false }) {
			convert = arrowtext.Rebuild
		}
		column, err := convert(batch.Column(i), field)
		defer column.Release()
		if err != nil {
			return fmt.Errorf("column %q: %w", field.Name, err)
		}
		columns[i] = column
		p.size += column.Data().SizeInBytes()
	}
	converted := array.NewRecordBatch(p.schema, columns, batch.NumRows())
	defer converted.Release()
	return p.file.WriteBuffered(converted)
}

func (p *parquetWriter) Close() error { return cmp.Or(p.file.Close(), p.out.Flush()) }

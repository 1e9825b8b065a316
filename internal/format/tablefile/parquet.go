package tablefile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/arrio"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/apache/arrow-go/v18/parquet/schema"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// parquetFile is an open Parquet file. It is opened once for its columns and again for its rows, so that the footers of a
// data set are not all in memory.
type parquetFile struct {
	footer *footer
	reader *pqarrow.FileReader
	fields []arrow.Field // as the reader delivers them
	int96  map[int]int96Column
}

func newParquetFile(in *input) (*parquetFile, error) {
	footer, err := readFooter(in.ctx, in.stored)
	if err != nil {
		return nil, err
	}
	properties := parquet.NewReaderProperties(&boundedAllocator{})
	properties.BufferedStreamEnabled = true // pages in memory, not row groups
	pq, err := file.NewParquetReader(in.stored, file.WithReadProps(properties), file.WithMetadata(footer.FileMetaData))
	if err != nil {
		return nil, err
	}
	rowBytes := int64(8*footer.Schema.NumColumns() + 1)
	for _, group := range footer.RowGroups {
		rowBytes = max(rowBytes, group.TotalByteSize/max(group.NumRows, 1))
	}
	reader, err := pqarrow.NewFileReader(pq, pqarrow.ArrowReadProperties{BatchSize: min(batchBytes/rowBytes+1, 16<<10)}, &boundedAllocator{})
	if err != nil {
		return nil, err
	}
	p := &parquetFile{footer: footer, reader: reader}
	for _, f := range reader.Manifest.Fields {
		p.fields = append(p.fields, *f.Field)
	}
	return p, nil
}

func (f *typedFile) openParquet() error {
	p, err := newParquetFile(f.in)
	if err != nil {
		return err
	}
	for _, group := range p.footer.RowGroups {
		f.in.rows += group.NumRows
	}
	for _, name := range p.footer.unknown {
		f.opts.Note(fmt.Sprintf("column %s has a logical type that arrow-go does not know, and is read as it is stored", arrowtext.Quote(name)))
	}
	for i := range p.footer.Schema.NumColumns() {
		if c := p.footer.Schema.Column(i); c.ConvertedType() == schema.ConvertedTypes.Interval {
			f.opts.Note(fmt.Sprintf("column %s is an INTERVAL, and is read as its 12 bytes: months, days and milliseconds", arrowtext.Quote(c.Path())))
		}
	}
	int96 := map[int]int96Column{}
	for _, leaf := range p.footer.int96 {
		if int96[leaf], err = surveyInt96(p.reader.ParquetReader(), leaf); err != nil {
			return fmt.Errorf("column %q: %w", p.footer.Schema.Column(leaf).Path(), err)
		}
	}
	f.schema = arrow.NewSchema(mapLeafTypes(p.fields, func(leaf int, t arrow.DataType) arrow.DataType {
		if c, ok := int96[leaf]; ok {
			return &arrow.TimestampType{Unit: c.unit}
		}
		return p.withDuration(leaf, t)
	}), nil)
	if description := p.footer.KeyValueMetadata().FindValue("pandas"); description != nil {
		f.in.added = append(f.in.added, rangeIndexes(*description, f.in.rows)...)
	}
	f.start = func(targets []*arrow.Field) (arrio.Reader, error) {
		p, err := newParquetFile(f.in)
		if err != nil {
			return nil, err
		}
		p.int96 = int96
		return p.batches(f.in, targets)
	}
	return nil
}

func (p *parquetFile) withDuration(leaf int, t arrow.DataType) arrow.DataType {
	if duration := p.footer.durations[leaf]; duration != nil && t.ID() == arrow.INT64 {
		return duration
	}
	return t
}

// rangeIndexes returns the named indexes that pandas has stored as a start and a step instead of a column.
func rangeIndexes(description string, rows int64) (added []addedColumn) {
	var pandas struct {
		Indexes []json.RawMessage `json:"index_columns"`
	}
	_ = json.Unmarshal([]byte(description), &pandas) // without it, the stored columns are all there is
	for _, text := range pandas.Indexes {
		var index struct {
			Kind, Name        string
			Start, Stop, Step int64
		}
		if json.Unmarshal(text, &index) != nil || index.Kind != "range" || index.Name == "" || index.Step == 0 {
			continue
		}
		last := index.Stop - 1
		if index.Step < 0 {
			last = index.Stop + 1
		}
		if (last-index.Start)/index.Step+1 != rows { // another program has filtered the rows and kept the description
			continue
		}
		added = append(added, addedColumn{
			Name: index.Name, Type: arrow.PrimitiveTypes.Int64, Nullable: true, origin: "the pandas index", optional: true,
			value: func(row int64) arrowtext.Value {
				return arrowtext.Value{Text: strconv.FormatInt(index.Start+row*index.Step, 10), Kind: arrowtext.JSON}
			},
		})
	}
	return added
}

// parquetBatches reads column by column, so that an error names its column and one that is not wanted causes none.
type parquetBatches struct {
	*parquetFile
	columns []parquetColumn
	left    int64 // rows
}

type parquetColumn struct {
	reader    *pqarrow.ColumnReader // nil if the column is not wanted
	firstLeaf int
	zone      string // of its INT96 values
}

func (p *parquetFile) batches(in *input, targets []*arrow.Field) (arrio.Reader, error) {
	b := &parquetBatches{parquetFile: p, columns: make([]parquetColumn, len(p.fields)), left: in.rows}
	groups, leaves := make([]int, len(p.footer.RowGroups)), map[int]bool{}
	for i := range groups {
		groups[i] = i
	}
	for i, field := range p.fields {
		c := &b.columns[i]
		c.firstLeaf = len(leaves)
		for range leafTypes(field) {
			leaves[len(leaves)] = true
		}
		if targets[i] == nil || in.rows == 0 {
			continue
		}
		if slices.ContainsFunc(leafTypes(*targets[i]), isInstant) { // INT96 names no zone, but Spark and Hive write UTC
			c.zone = "UTC"
		}
		var err error
		if c.reader, err = p.reader.GetFieldReader(in.ctx, i, leaves, groups); err != nil {
			return nil, fmt.Errorf("column %q: %w", field.Name, err)
		}
	}
	return b, nil
}

func isInstant(t arrow.DataType) bool {
	timestamp, ok := t.(*arrow.TimestampType)
	return ok && timestamp.TimeZone != ""
}

func (b *parquetBatches) Read() (arrow.RecordBatch, error) {
	rows := min(b.reader.Props.BatchSize, b.left)
	if rows <= 0 {
		return nil, io.EOF
	}
	fields, arrays := slices.Clone(b.fields), make([]arrow.Array, len(b.columns))
	for i, c := range b.columns {
		var err error
		if arrays[i], err = b.readColumn(c, rows); err != nil {
			return nil, fmt.Errorf("column %q: %w", fields[i].Name, err)
		}
		fields[i].Type = arrays[i].DataType()
	}
	b.left -= rows
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), arrays, rows), nil
}

func (b *parquetBatches) readColumn(c parquetColumn, rows int64) (_ arrow.Array, err error) {
	if c.reader == nil {
		return array.NewNull(int(rows)), nil
	}
	defer recoverAs(&err)
	chunks, err := c.reader.NextBatch(rows)
	switch {
	case err != nil:
		return nil, errors.New(err.Error()) // it may wrap io.EOF
	case int64(chunks.Len()) != rows:
		return nil, errTruncated
	}
	values := chunks.Chunk(0)
	if len(chunks.Chunks()) > 1 {
		if values, err = array.Concatenate(chunks.Chunks(), &boundedAllocator{}); err != nil {
			return nil, err
		}
	}
	if len(b.int96)+len(b.footer.durations) == 0 {
		return values, nil
	}
	leaf := c.firstLeaf - 1
	return array.MakeFromData(mapLeaves(values.Data(), func(d arrow.ArrayData) arrow.ArrayData {
		leaf++
		if column, ok := b.int96[leaf]; ok {
			return column.decode(d, c.zone)
		}
		if t := b.withDuration(leaf, d.DataType()); t.ID() == arrow.DURATION {
			return array.NewData(t, d.Len(), d.Buffers(), nil, d.NullN(), d.Offset())
		}
		return d
	})), nil
}

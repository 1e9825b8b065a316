package lakefile

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/metadata"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/objstore"
)

// A row group is returned in batches of at most so many rows, and in at least minBatches unless it is small.
const (
	batchRows  = 32 << 10
	minBatches = 8
)

// Reader reads a file by range requests. It is not safe for concurrent use, and needs no closing.
type Reader struct {
	// SchemaID is the schema version of the file's [Layout].
	SchemaID int16

	object *object
	file   *file.Reader
	footer *metadata.FileMetaData
}

// Open reads the footer of a file of a known size.
func Open(ctx context.Context, store objstore.Store, key string, size int64) (_ *Reader, err error) {
	r := &Reader{object: &object{store: store, key: key, size: size, ctx: ctx}}
	defer r.describe(&err)
	if r.object.tail, err = r.object.fetch(max(size-tailBytes, 0), size); err != nil {
		return nil, err
	}
	if r.file, err = file.NewParquetReader(r.object.reader()); err != nil {
		return nil, err
	}
	r.footer = r.file.MetaData()
	if format, err := r.number(formatKey); err != nil || format > formatVersion {
		return nil, cmp.Or(err, fmt.Errorf("the file has format %d, this build reads %d", format, formatVersion))
	}
	id, err := r.number(schemaIDKey)
	r.SchemaID = int16(id)
	return r, err
}

func (r *Reader) number(key string) (int64, error) {
	text := r.footer.KeyValueMetadata().FindValue(key)
	if text == nil {
		return 0, fmt.Errorf("the footer lacks %s", key)
	}
	return strconv.ParseInt(*text, 10, 16)
}

// describe names the file in an error. The Parquet reader panics on some corrupt files.
func (r *Reader) describe(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("corrupt Parquet: %v", p)
	}
	if *err != nil && *err != io.EOF {
		*err = fmt.Errorf("%s: %w", r.object.key, cmp.Or(r.object.err, *err))
	}
	r.object.err = nil
}

// Groups returns the number of row groups.
func (r *Reader) Groups() int { return r.footer.NumRowGroups() }

// Rows returns the number of rows in all row groups.
func (r *Reader) Rows() (rows int64) {
	for _, group := range r.footer.RowGroups {
		rows += group.NumRows
	}
	return rows
}

// GroupRows returns the number of rows of a row group.
func (r *Reader) GroupRows(group int) int64 { return r.footer.RowGroups[group].NumRows }

// TakeBytesRead returns the bytes fetched since the last call.
func (r *Reader) TakeBytesRead() int64 {
	fetched := r.object.fetched
	r.object.fetched = 0
	return fetched
}

// Metrics describes a field in a row group. It does not count NaNs.
func (r *Reader) Metrics(group int, id int32) (Metrics, bool) {
	for leaf := range r.footer.Schema.NumColumns() {
		if column := r.footer.Schema.Column(leaf); column.SchemaNode().FieldID() == id && column.MaxRepetitionLevel() == 0 {
			return measure(r.footer, leaf, group, group+1, math.MaxInt), true
		}
	}
	return Metrics{}, false
}

// Group is a row group that has been fetched.
type Group struct {
	reader    *Reader
	columns   []*pqarrow.ColumnReader
	left, per int64 // rows
}

func (r *Reader) rowsPerBatch(group int) int64 {
	rows := r.GroupRows(group)
	if rows < rowGroupRows && r.footer.RowGroups[group].TotalByteSize > 1<<20 { // its rows may be wide
		return min(rows/minBatches+1, batchRows)
	}
	return batchRows
}

// MemoryToRead estimates the most bytes that [Reader.Read] and its [Group] hold for some columns of a row group.
func (r *Reader) MemoryToRead(group int, ids []int32) (bytes int64) {
	const bytesPerValue, maxPageBytes = 8, 1 << 20
	batches := max(r.GroupRows(group)/r.rowsPerBatch(group), 1)
	for leaf, column := range r.footer.RowGroups[group].Columns {
		if column.MetaData == nil || leaf >= r.footer.Schema.NumColumns() || !slices.Contains(ids, r.footer.Schema.ColumnRoot(leaf).FieldID()) {
			continue
		}
		chunk := column.MetaData
		decoded := chunk.TotalUncompressedSize + bytesPerValue*chunk.NumValues
		// A chunk is fetched and then copied, and a batch is decoded and then cast.
		bytes += 2*chunk.TotalCompressedSize + min(chunk.TotalUncompressedSize, maxPageBytes) + 2*decoded/batches
	}
	return max(bytes, 0) + tailBytes
}

// Read fetches the columns with the given field ids of a row group.
func (r *Reader) Read(ctx context.Context, group int, ids []int32) (_ *Group, err error) {
	defer r.describe(&err)
	r.object.ctx = ctx
	leaves := map[int]bool{}
	positions := slices.Repeat([]int{-1}, len(ids))
	var ranges [][2]int64
	for leaf := range r.footer.Schema.NumColumns() {
		root := r.footer.Schema.ColumnRoot(leaf)
		if at := slices.Index(ids, root.FieldID()); at >= 0 {
			leaves[leaf] = true
			positions[at] = r.footer.Schema.Root().FieldIndexByField(root)
			start, end := chunkRange(r.footer, group, leaf)
			ranges = append(ranges, [2]int64{start, end})
		}
	}
	if at := slices.Index(positions, -1); at >= 0 {
		return nil, fmt.Errorf("there is no column with the field id %d", ids[at])
	}
	if err := r.object.prefetch(ranges); err != nil {
		return nil, err
	}
	defer func() { r.object.spans = nil }() // each column reader has copied its chunk
	g := &Group{reader: r, left: r.GroupRows(group), per: r.rowsPerBatch(group)}
	arrays, err := pqarrow.NewFileReader(r.file, pqarrow.ArrowReadProperties{BatchSize: g.per}, memory.DefaultAllocator)
	if err != nil {
		return nil, err
	}
	for _, position := range positions {
		column, err := arrays.GetFieldReader(context.WithoutCancel(ctx), position, leaves, []int{group})
		if err != nil {
			return nil, err
		}
		g.columns = append(g.columns, column)
	}
	return g, nil
}

// Next returns the next rows, or io.EOF.
func (g *Group) Next() (columns []arrow.Array, rows int64, err error) {
	defer g.reader.describe(&err)
	if g.left == 0 {
		return nil, 0, io.EOF
	}
	rows = min(g.per, g.left)
	for _, reader := range g.columns {
		chunks, err := reader.NextBatch(rows)
		if err != nil {
			return nil, 0, fmt.Errorf("column %q: %v", reader.Field().Name, err) // never io.EOF
		}
		if int64(chunks.Len()) != rows {
			return nil, 0, fmt.Errorf("column %q ends early", reader.Field().Name)
		}
		column := chunks.Chunk(0)
		if len(chunks.Chunks()) > 1 {
			column = rowcodec.Concatenate(chunks.Chunks()...)
		}
		columns = append(columns, column)
	}
	g.left -= rows
	return columns, rows, nil
}

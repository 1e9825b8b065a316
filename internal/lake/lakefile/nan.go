package lakefile

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/parquet/metadata"

	"github.com/tidemark-io/tidemark/internal/lake/laketypes"
)

// A file ends with the length of its footer and the magic bytes.
const (
	magic        = "PAR1"
	trailerBytes = 4 + len(magic)
)

// chunkID is a field in a row group.
type chunkID struct{ group, field int }

// nanCounter finds the NaNs of a file, which Parquet's statistics leave out.
type nanCounter struct {
	byField map[int]int64 // has every floating-point field
	chunks  map[chunkID]bool
}

func newNaNCounter() nanCounter {
	return nanCounter{byField: map[int]int64{}, chunks: map[chunkID]bool{}}
}

func (c nanCounter) add(group int, f arrow.Field, column arrow.Array) {
	chunk := chunkID{group: group, field: int(laketypes.FieldID(f))}
	switch a := column.(type) {
	case *array.Float32:
		c.record(chunk, nans(a, a.Float32Values()))
	case *array.Float64:
		c.record(chunk, nans(a, a.Float64Values()))
	case *array.Struct:
		for i, child := range f.Type.(*arrow.StructType).Fields() {
			c.add(group, child, a.Field(i))
		}
	case array.ListLike:
		if a.Len() == 0 {
			return
		}
		start, _ := a.ValueOffsets(0)
		_, end := a.ValueOffsets(a.Len() - 1)
		elements := array.NewSlice(a.ListValues(), start, end)
		defer elements.Release()
		c.add(group, f.Type.(arrow.ListLikeType).ElemField(), elements)
	}
}

func (c nanCounter) record(chunk chunkID, count int64) {
	c.byField[chunk.field] += count
	if count > 0 {
		c.chunks[chunk] = true
	}
}

func nans[T float32 | float64](a arrow.Array, values []T) (count int64) {
	for i, value := range values {
		if math.IsNaN(float64(value)) && a.IsValid(i) {
			count++
		}
	}
	return count
}

// removeBounds rewrites the footer in the last bytes of a file, without the minimum and maximum of the chunks that have a NaN.
// DuckDB orders NaN above every number, and would skip those chunks by their maximum. arrow-go has no option for this.
func (c nanCounter) removeBounds(tail *bytes.Buffer) error {
	end := tail.Len() - trailerBytes
	start := end - int(binary.LittleEndian.Uint32(tail.Bytes()[end:]))
	footer, err := metadata.NewFileMetaData(bytes.Clone(tail.Bytes()[start:end]), nil)
	if err != nil {
		return err
	}
	for g, group := range footer.RowGroups {
		for leaf, column := range group.Columns {
			field := int(footer.Schema.Column(leaf).SchemaNode().FieldID())
			stats := column.MetaData.Statistics
			if stats != nil && c.chunks[chunkID{group: g, field: field}] {
				stats.Min, stats.Max = nil, nil
				stats.MinValue, stats.MaxValue = nil, nil
			}
		}
	}
	tail.Truncate(start)
	length, err := footer.WriteTo(tail, nil)
	if err != nil {
		return err
	}
	tail.Write(binary.LittleEndian.AppendUint32(nil, uint32(length)))
	tail.WriteString(magic)
	return nil
}

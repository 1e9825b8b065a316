package lakefile

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/bits"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/extensions"
	"github.com/apache/arrow-go/v18/parquet/metadata"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
)

// A file ends with the length of its footer and the magic bytes.
const (
	magic        = "PAR1"
	trailerBytes = 4 + len(magic)
)

// chunkID is a field in a row group.
type chunkID struct{ group, field int }

// boundsCheck finds the columns of a file whose minimum and maximum would make an engine skip rows that match:
//
//   - Parquet's statistics leave NaN out, and DuckDB orders it above every number.
//   - Parquet orders UUIDs as unsigned bytes, and Iceberg's Java library as two signed 64-bit numbers (apache/iceberg issue 14216).
//     The orders agree among UUIDs that have the same two signs.
type boundsCheck struct {
	nans map[int]int64 // by field; has every floating-point one
	// uuidSigns has a bit for each pair of signs that occurs in a chunk.
	uuidSigns map[chunkID]uint8
	// misleading has the chunks that must have no bounds.
	misleading map[chunkID]bool
}

func newBoundsCheck() boundsCheck {
	return boundsCheck{nans: map[int]int64{}, uuidSigns: map[chunkID]uint8{}, misleading: map[chunkID]bool{}}
}

func (c boundsCheck) add(group int, f arrow.Field, column arrow.Array) {
	chunk := chunkID{group: group, field: int(laketypes.FieldID(f))}
	switch a := column.(type) {
	case *array.Float32:
		c.addNaNs(chunk, nans(a, a.Float32Values()))
	case *array.Float64:
		c.addNaNs(chunk, nans(a, a.Float64Values()))
	case *extensions.UUIDArray:
		c.addUUIDs(chunk, a)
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

func (c boundsCheck) addNaNs(chunk chunkID, count int64) {
	c.nans[chunk.field] += count
	if count > 0 {
		c.misleading[chunk] = true
	}
}

func (c boundsCheck) addUUIDs(chunk chunkID, column *extensions.UUIDArray) {
	values := column.Storage().(*array.FixedSizeBinary)
	signs := c.uuidSigns[chunk]
	for i := range values.Len() {
		if values.IsValid(i) {
			value := values.Value(i)
			pair := 2*(value[0]>>7) + value[8]>>7
			signs |= 1 << pair
		}
	}
	c.uuidSigns[chunk] = signs
	if bits.OnesCount8(signs) > 1 {
		c.misleading[chunk] = true
	}
}

// summarize describes the whole file, without the bounds that mislead.
func (c boundsCheck) summarize(footer *metadata.FileMetaData) Summary {
	s := summarize(footer, c.nans)
	signs := map[int]uint8{}
	for chunk, inChunk := range c.uuidSigns {
		signs[chunk.field] |= inChunk
	}
	for id, m := range s.Columns {
		if bits.OnesCount8(signs[id]) > 1 {
			m.Lower, m.Upper = nil, nil
			s.Columns[id] = m
		}
	}
	return s
}

func nans[T float32 | float64](a arrow.Array, values []T) (count int64) {
	for i, value := range values {
		if math.IsNaN(float64(value)) && a.IsValid(i) {
			count++
		}
	}
	return count
}

// removeBounds rewrites the footer in the last bytes of a file, without the minimum and maximum of the misleading chunks.
// arrow-go has no option for this.
func (c boundsCheck) removeBounds(tail *bytes.Buffer) error {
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
			if stats != nil && c.misleading[chunkID{group: g, field: field}] {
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

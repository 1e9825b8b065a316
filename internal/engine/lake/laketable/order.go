package laketable

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// rowWeight is the least number of bytes that a row counts as toward the size of a sorted file, and again for each Bloom filter
// after the first. The time of a sort and the memory of Bloom filters grow with the rows, however well they compress.
const rowWeight = 16

// columnList is columns of the newest schema that engines see as primitive values.
type columnList struct {
	// id is a hash of the field ids, so that all nodes agree on it and a file's name can record it. It is 0 without columns.
	id        int32
	positions []int
	fieldIDs  []int32
}

// primitiveColumns leaves out the names that the schema lacks, since options and schemas are not stored together, and columns that
// have no type yet.
func (d Definition) primitiveColumns(names []string) (list columnList) {
	var hashed []byte
	for _, name := range names {
		position := d.newest().Schema.FieldIndices(name)
		if len(position) == 0 {
			continue
		}
		mapping, err := laketypes.New(d.newest().At(position[:1]))
		if err != nil || len(mapping.Stored()) == 0 || arrow.IsNested(mapping.Stored()[0].Type.ID()) {
			continue
		}
		id := laketypes.FieldID(mapping.Stored()[0])
		list.positions = append(list.positions, position[0])
		list.fieldIDs = append(list.fieldIDs, id)
		hashed = binary.BigEndian.AppendUint32(hashed, uint32(id))
	}
	if len(hashed) > 0 {
		list.id = 1 + int32(crc32.Checksum(hashed, castagnoli)>>2)
	}
	return list
}

// arrangement is how new data files are sorted, and which of their columns have Bloom filters.
type arrangement struct {
	order, bloom columnList
}

func (d Definition) arrangement() arrangement {
	return arrangement{order: d.primitiveColumns(d.SortBy), bloom: d.primitiveColumns(d.BloomFilter)}
}

func (a arrangement) sorts() bool { return a.order.id != 0 }

// isMetBy reports whether a file can stay. A former order or Bloom filter is no reason to rewrite it.
func (a arrangement) isMetBy(e *entry) bool {
	return (!a.sorts() || e.orderID == a.order.id) && (a.bloom.id == 0 || e.bloomID == a.bloom.id)
}

// weigh returns the least number of bytes that so many rows count as.
func (a arrangement) weigh(rows int64) int64 {
	return rows * rowWeight * int64(max(min(len(a.order.fieldIDs), 1), len(a.bloom.fieldIDs)))
}

// SortedRows returns the columns by which new files are sorted, and the number of rows that are in such files. t may be nil.
func (t *Table) SortedRows(def Definition) (columns []string, rows int64) {
	order := def.primitiveColumns(def.SortBy)
	for _, position := range order.positions {
		columns = append(columns, def.newest().Schema.Field(position).Name)
	}
	if t == nil || order.id == 0 {
		return columns, 0
	}
	for _, files := range t.files {
		for _, f := range files {
			if f.entry.orderID == order.id {
				rows += f.entry.rows - f.dead
			}
		}
	}
	return columns, rows
}

// sortOrder and sortField are objects in Iceberg's table metadata.
type sortOrder struct {
	ID     int32       `json:"order-id"`
	Fields []sortField `json:"fields"`
}

type sortField struct {
	Transform string `json:"transform"`
	SourceID  int32  `json:"source-id"`
	Direction string `json:"direction"`
	NullOrder string `json:"null-order"`
}

// setSortOrder makes an order the default. No manifest names one, so the earlier ones can go.
func (m *metadata) setSortOrder(columns columnList) {
	m.DefaultSortOrderID = columns.id
	m.SortOrders = []sortOrder{{Fields: []sortField{}}}
	if columns.id == 0 {
		return
	}
	order := sortOrder{ID: columns.id}
	for _, id := range columns.fieldIDs {
		order.Fields = append(order.Fields, sortField{Transform: "identity", SourceID: id, Direction: "asc", NullOrder: "nulls-first"})
	}
	m.SortOrders = append(m.SortOrders, order)
}

// sortKeys returns a key for each row of some stored columns. The keys sort as bytes in the order that Iceberg specifies.
func sortKeys(columns []arrow.Array) arrow.Array {
	values := make([]func(int) []byte, len(columns))
	types := make([]arrow.DataType, len(columns))
	for i, column := range columns {
		if extension, is := column.(array.ExtensionArray); is {
			column = extension.Storage()
		}
		values[i] = rowcodec.Values(column)
		types[i] = column.DataType()
	}
	var keys []byte
	ends := make([]int32, 1, columns[0].Len()+1)
	for row := range columns[0].Len() {
		for i, value := range values {
			keys = appendSortKey(keys, types[i], value(row))
		}
		ends = append(ends, int32(len(keys)))
	}
	return binaryArray(keys, ends)
}

// binaryArray returns the values that end at some positions of data. The first position is 0, and ends none.
func binaryArray(data []byte, ends []int32) arrow.Array {
	buffers := []*memory.Buffer{nil, memory.NewBufferBytes(arrow.GetBytes(ends)), memory.NewBufferBytes(data)}
	return array.MakeFromData(array.NewData(arrow.BinaryTypes.Binary, len(ends)-1, buffers, nil, 0, 0))
}

func appendSortKey(key []byte, t arrow.DataType, value []byte) []byte {
	if value == nil {
		return append(key, 0)
	}
	key = append(key, 1)
	start := len(key)
	key = rowcodec.AppendKeyValue(key, t, value)
	switch {
	case !arrow.IsFloating(t.ID()):
	case key[start] < 0x80:
		key[start] |= 0x80
	default: // the greater the magnitude of a negative number, the earlier it comes
		for i := start; i < len(key); i++ {
			key[i] = ^key[i]
		}
	}
	return key
}

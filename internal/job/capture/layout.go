package capture

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/softdelete"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

// layout says where a table has the columns of its source. A row is the cells of package rowcodec in the table's order, and a
// key is the cells of the key's columns. It does not change once it is made.
type layout struct {
	schema, keySchema *arrow.Schema
	// columns has the source's column for each field. That of deletedAt has only a name.
	columns []pgsource.Column
	// key has the positions of the key's fields, and deletedAt that of the time of a soft delete, or -1.
	key       []int
	deletedAt int
	// hashed has the fields of the source's own columns, in their order.
	hashed []int
}

// newLayout takes a schema that has exactly the fields of a shape, in any order.
func newLayout(s *shape, schema *arrow.Schema, softDeletes bool) *layout {
	l := &layout{schema: schema, columns: make([]pgsource.Column, schema.NumFields()), deletedAt: -1}
	for _, c := range s.columns() {
		at := schema.FieldIndices(c.Name)[0]
		l.columns[at] = c
		if !c.IsAdded() {
			l.hashed = append(l.hashed, at)
		}
	}
	var keyFields []arrow.Field
	for _, c := range s.key() {
		at := schema.FieldIndices(c.Name)[0]
		l.key = append(l.key, at)
		keyFields = append(keyFields, schema.Field(at))
	}
	l.keySchema = arrow.NewSchema(keyFields, nil)
	if softDeletes {
		l.deletedAt = schema.FieldIndices(softdelete.Column)[0]
		l.columns[l.deletedAt].Name = softdelete.Column
	}
	return l
}

// misfit is a value that its column cannot hold.
type misfit struct {
	column string
	key    string
	text   []byte
	cause  error
}

func (m *misfit) Error() string {
	return fmt.Sprintf("in the column %s of the row %s, %v", m.column, m.key, m.cause)
}

// appendRow converts the text of each field, which is nil for null. Its error is a [*misfit].
func (l *layout) appendRow(row []byte, texts [][]byte) (_ []byte, err error) {
	for i := range l.columns {
		c := &l.columns[i]
		row, err = c.Type.AppendCell(row, texts[i])
		if err != nil {
			key := make([]string, len(l.key))
			for k, at := range l.key {
				key[k] = string(texts[at])
			}
			return nil, &misfit{column: c.Name, key: l.describeKey(key), text: slices.Clone(texts[i]), cause: err}
		}
	}
	return row, nil
}

func (l *layout) keyOf(row []byte) string {
	var scratch [64]byte
	key := scratch[:0]
	for _, at := range l.key {
		value, rest := rowcodec.NextCell(row)
		for range at {
			value, rest = rowcodec.NextCell(rest)
		}
		key = rowcodec.AppendCell(key, value)
	}
	return string(key)
}

// keyTexts returns what PostgreSQL reads as a key.
func (l *layout) keyTexts(key string) []string {
	texts := make([]string, len(l.key))
	for i, value := range splitCells([]byte(key), len(l.key)) {
		texts[i] = l.columns[l.key[i]].Type.KeyText(value)
	}
	return texts
}

func (l *layout) describeKey(texts []string) string {
	parts := make([]string, len(texts))
	for i, text := range texts {
		parts[i] = fmt.Sprintf("%s=%.100q", l.columns[l.key[i]].Name, text)
	}
	return strings.Join(parts, ", ")
}

func splitCells(row []byte, n int) [][]byte {
	values := make([][]byte, n)
	for i := range values {
		values[i], row = rowcodec.NextCell(row)
	}
	return values
}

// deletion returns the change that deletes a key, at a time in ms since 1970.
func (l *layout) deletion(key string, timeMs int64) change {
	values := make([][]byte, len(l.columns))
	for i, value := range splitCells([]byte(key), len(l.key)) {
		values[l.key[i]] = value
	}
	c := change{isDelete: true}
	if l.deletedAt >= 0 {
		values[l.deletedAt] = binary.LittleEndian.AppendUint64(nil, uint64(timeMs))
		c.omitted = slices.Repeat([]byte{0xFF}, flightrpc.OmittedBytes(len(l.columns)))
		bitutil.ClearBit(c.omitted, l.deletedAt)
	}
	c.row = make([]byte, 0, len(key)+len(values)+8)
	for _, value := range values {
		c.row = rowcodec.AppendCell(c.row, value)
	}
	return c
}

// merge returns the row of an upsert, with the values that it omits taken from an older row. Without one they are null.
func (l *layout) merge(older []byte, c *change) []byte {
	if c.omitted == nil || older == nil {
		return c.row
	}
	var merged []byte
	newer := c.row
	for i := range l.columns {
		var value, oldValue []byte
		value, newer = rowcodec.NextCell(newer)
		oldValue, older = rowcodec.NextCell(older)
		if bitutil.BitIsSet(c.omitted, i) {
			value = oldValue
		}
		merged = rowcodec.AppendCell(merged, value)
	}
	return merged
}

// differingColumns names the columns in which two rows differ.
func (l *layout) differingColumns(a, b []byte) (names []string) {
	others := splitCells(b, len(l.columns))
	for i, value := range splitCells(a, len(l.columns)) {
		if (value == nil) != (others[i] == nil) || string(value) != string(others[i]) {
			names = append(names, l.columns[i].Name)
		}
	}
	return names
}

// eachRow passes the rows of a batch as cells. visit must not keep them.
func eachRow(batch arrow.RecordBatch, visit func(position int, row []byte)) {
	columns := make([]func(int) []byte, batch.NumCols())
	for i := range columns {
		columns[i] = rowcodec.Values(batch.Column(i))
	}
	var row []byte
	for position := range int(batch.NumRows()) {
		row = row[:0]
		for _, value := range columns {
			row = rowcodec.AppendCell(row, value(position))
		}
		visit(position, row)
	}
}

// arena copies rows into few allocations.
type arena struct{ block []byte }

func (a *arena) copy(row []byte) []byte {
	const blockBytes = 64 << 10
	if len(row) > cap(a.block)-len(a.block) {
		a.block = make([]byte, 0, max(len(row), blockBytes))
	}
	start := len(a.block)
	a.block = append(a.block, row...)
	return a.block[start:len(a.block):len(a.block)]
}

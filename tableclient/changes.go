package tableclient

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var changeTypes = map[string]byte{
	"+A": arrowbatch.Append, "+I": arrowbatch.Insert, "-U": arrowbatch.UpdateBefore, "+U": arrowbatch.UpdateAfter, "-D": arrowbatch.Delete,
}

func withoutColumn(rows arrow.RecordBatch, at int) arrow.RecordBatch {
	schema := arrow.NewSchema(slices.Delete(rows.Schema().Fields(), at, at+1), nil)
	return array.NewRecordBatch(schema, slices.Delete(slices.Clone(rows.Columns()), at, at+1), rows.NumRows())
}

// cutChanges returns rows without their change column, and its change types if the table has a primary key and they have one.
func (w *Writer) cutChanges(rows arrow.RecordBatch) (arrow.RecordBatch, []byte, error) {
	at := rows.Schema().FieldIndices(protocol.ChangeColumn)
	if len(at) == 0 || len(w.table.Options.PrimaryKey) == 0 || w.options.Delete {
		return rows, nil, nil
	}
	column, types := rows.Column(at[0]), make([]byte, rows.NumRows())
	for i := range types {
		var known bool
		types[i], known = changeTypes[column.ValueStr(i)]
		if !known {
			return nil, nil, invalid(fmt.Sprintf("column %q has %.20q instead of +I, -U, +U or -D", protocol.ChangeColumn, column.ValueStr(i)))
		}
	}
	return withoutColumn(rows, at[0]), types, nil
}

// rowMarks has for each row a change type and a bitmap of its omitted columns. It is routed with the rows, as their last column.
type rowMarks struct {
	width int // bytes of a row
	data  []byte
}

// newMarks returns nil for plain upserts. columns are those that are sent.
func (w *Writer) newMarks(columns *arrow.Schema, rows int, types []byte, omitted map[string][]bool) (*rowMarks, error) {
	if types == nil && len(omitted) == 0 {
		return nil, nil
	}
	o := w.table.Options
	m := &rowMarks{width: 1 + flightrpc.OmittedBytes(columns.NumFields())}
	m.data = make([]byte, rows*m.width)
	for row, change := range types {
		m.data[row*m.width] = change
	}
	for name, flags := range omitted {
		if len(o.PrimaryKey) == 0 || slices.Contains(o.PrimaryKey, name) {
			return nil, invalid(fmt.Sprintf("column %q cannot be omitted: only those beside a primary key can", name))
		}
		for _, column := range columns.FieldIndices(name) {
			for row, omit := range flags[:min(len(flags), rows)] {
				mark := m.data[row*m.width:]
				if omit && (storesRow(mark[0]) || (o.VersionedDeletes && name == o.VersionColumn)) {
					bitutil.SetBit(mark[1:], column)
				}
			}
		}
	}
	return m, nil
}

func storesRow(change byte) bool {
	return change != arrowbatch.Delete && change != arrowbatch.UpdateBefore
}

// attach adds the marks of the next rows to them.
func (m *rowMarks) attach(rows arrow.RecordBatch) arrow.RecordBatch {
	if m == nil {
		return rows
	}
	n, t := int(rows.NumRows()), &arrow.FixedSizeBinaryType{ByteWidth: m.width}
	column := array.MakeFromData(array.NewData(t, n, []*memory.Buffer{nil, memory.NewBufferBytes(m.data[:n*m.width])}, nil, 0, 0))
	m.data = m.data[n*m.width:]
	schema := arrow.NewSchema(append(rows.Schema().Fields(), arrow.Field{Name: protocol.ChangeColumn, Type: t}), nil)
	return array.NewRecordBatch(schema, append(slices.Clone(rows.Columns()), column), rows.NumRows())
}

// detach separates routed rows from what attach added.
func (m *rowMarks) detach(rows arrow.RecordBatch) (_ arrow.RecordBatch, info flightrpc.PutBatch) {
	if m == nil {
		return rows, info
	}
	last := int(rows.NumCols()) - 1
	marks := rows.Column(last).(*array.FixedSizeBinary)
	for i := range marks.Len() {
		info.Changes, info.Omitted = append(info.Changes, marks.Value(i)[0]), append(info.Omitted, marks.Value(i)[1:]...)
	}
	if slices.Max(info.Omitted) == 0 {
		info.Omitted = nil
	}
	return withoutColumn(rows, last), info
}

// needsPartition reports whether routed rows leave anything in their bucket. A versioned delete does.
func (w *Writer) needsPartition(rows arrow.RecordBatch, marks *rowMarks) bool {
	if marks == nil || w.options.Delete || w.table.Options.VersionedDeletes {
		return !w.options.Delete || w.table.Options.VersionedDeletes
	}
	_, info := marks.detach(rows)
	return slices.ContainsFunc(info.Changes, storesRow)
}

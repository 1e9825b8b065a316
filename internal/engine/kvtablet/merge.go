package kvtablet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// merger applies a table's merge rule to the rows of one write, and collects the changelog.
type merger struct {
	stored   *rowSet
	changes  []byte
	logBytes int
	limit    int // of logBytes

	input        arrow.RecordBatch
	key          []string
	keepFirst    bool
	verbatim     bool
	requested    []byte // change types of the write
	omitted      []byte // a bitmap of omittedBytes for each row, or nil
	omittedBytes int
	columns      []mergeColumn
	placeholders [][]byte // of keyOnly, once it was called
	scratch      []byte
}

type mergeColumn struct {
	arrow.Field
	value func(row int) []byte // nil if the write lacks the column
	bit   int                  // its position in the write, if a row can omit it; otherwise -1
	rule  string               // "", "version" or an aggregate
	// ifAbsent is the value of a new row that lacks the column.
	ifAbsent []byte
}

func newMerger(table protocol.Options, versions []arrowcast.Version, w Write, limit int) (*merger, error) {
	m := &merger{stored: newRowSet(versions), limit: limit, input: w.Rows, key: table.PrimaryKey, keepFirst: table.Merge == protocol.MergeFirst, requested: w.Changes}
	if w.Verbatim {
		m.verbatim = true
		m.keepFirst = w.Source != nil && slices.Contains(w.Source.Ranges, OnlyMissing())
		table.VersionColumn = ""
		table.Aggregates = nil
	}
	m.stored.rows = make([][]byte, 0, 2*w.Rows.NumRows())
	m.omitted, m.omittedBytes = w.Omitted, flightrpc.OmittedBytes(len(w.Columns.Fields))
	bits := w.Columns.Positions(m.stored.newest)
	written := m.stored.newest.At(m.stored.newest.Shared(w.Columns))
	convert := arrowcast.Lossless
	if len(w.Changes) > 0 && slices.Min(w.Changes) == arrowbatch.Delete { // deletes store no values
		convert = arrowcast.ByID
	}
	rows, err := convert(w.Columns, written).Convert(w.Rows)
	if err != nil {
		return nil, err
	}
	for i, at := range written.Positions(m.stored.newest) {
		c := mergeColumn{Field: m.stored.newest.Schema.Field(i), bit: bits[i]}
		if slices.Contains(m.key, c.Name) {
			c.bit = -1
		}
		c.rule = table.Aggregates[c.Name]
		if c.Name == table.VersionColumn {
			c.rule = protocol.MergeVersion
		}
		if at >= 0 {
			c.value = rowcodec.Values(rows.Column(at))
		}
		if at < 0 || m.omitted != nil {
			c.ifAbsent = defaultOf(m.stored.newest, i, w.Columns.ID)
		}
		m.columns = append(m.columns, c)
	}
	return m, nil
}

// defaultOf returns the default of a column for a writer of some version. One that does not know the column writes an older row.
func defaultOf(newest arrowcast.Version, column int, writerVersion int16) []byte {
	if initial := newest.InitialFor(newest.Fields[column], writerVersion); initial != nil {
		return initial
	}
	return arrowcast.ConstantOf(newest.Schema.Field(column))
}

func (m *merger) change(row int) byte {
	if m.requested == nil {
		return arrowbatch.Insert
	}
	return m.requested[row]
}

// has reports whether a row of the write has a column, even if as null.
func (m *merger) has(c *mergeColumn, row int) bool {
	return c.value != nil && (m.omitted == nil || c.bit < 0 || !bitutil.BitIsSet(m.omitted[row*m.omittedBytes:], c.bit))
}

// given returns a row's value in a column, or nil if it is null or the row lacks it.
func (m *merger) given(c *mergeColumn, row int) []byte {
	if !m.has(c, row) {
		return nil
	}
	return c.value(row)
}

// merge returns the value of a key after one row of the write. Values are nil for no row.
func (m *merger) merge(old []byte, row int) ([]byte, error) {
	change := m.change(row)
	if old != nil {
		var err error
		if old, err = m.stored.upgrade(old); err != nil {
			return nil, err
		}
	}
	switch {
	case change == arrowbatch.Delete && old != nil:
		return nil, m.emit(arrowbatch.Delete, old)
	case change == arrowbatch.Delete, change == arrowbatch.UpdateBefore, m.keepFirst && old != nil:
		return old, nil
	}
	value, err := m.combine(old, row)
	switch {
	case value == nil:
		return old, err
	case old == nil:
		return value, m.emit(arrowbatch.Insert, value)
	}
	return value, cmp.Or(m.emit(arrowbatch.UpdateBefore, old), m.emit(arrowbatch.UpdateAfter, value))
}

func (m *merger) emit(change byte, value []byte) error {
	m.stored.add(value)
	m.changes = append(m.changes, change)
	m.logBytes += max(len(value), m.stored.nullBytes)
	if m.logBytes > m.limit {
		return ErrResultTooLarge
	}
	return nil
}

// combine returns the merged value, or nil if the stored version is higher.
func (m *merger) combine(old []byte, row int) ([]byte, error) {
	out, cells := startValue(m.scratch[:0], m.stored.newest.ID), old[min(len(old), schemaIDSize):]
	for i := range m.columns {
		c := &m.columns[i]
		var stored []byte
		if old != nil {
			stored, cells = rowcodec.NextCell(cells)
		}
		value, has := stored, m.has(c, row)
		if has {
			value = c.value(row)
		} else if old == nil {
			value = c.ifAbsent
		}
		switch {
		case value == nil && !c.Nullable, !has && c.rule == protocol.MergeVersion:
			return nil, fmt.Errorf("%w: the row with key %s needs column %q", logtablet.ErrInvalid, m.describeKey(row), c.Name)
		case c.rule == "" || !has || stored == nil:
		case c.rule == protocol.MergeVersion:
			if value == nil || rowcodec.Compare(c.Type, value, stored) < 0 {
				return nil, nil
			}
		case value == nil:
			value = stored
		case c.rule == "sum":
			var fits bool
			value, fits = rowcodec.Sum(c.Type, stored, value)
			if !fits {
				return nil, fmt.Errorf("%w: the row with key %s overflows the sum in column %q of type %s", logtablet.ErrInvalid, m.describeKey(row), c.Name, c.Type)
			}
		case (rowcodec.Compare(c.Type, stored, value) < 0) == (c.rule == "min"):
			value = stored
		}
		out = rowcodec.AppendCell(out, value)
	}
	m.scratch = out
	return m.stored.copy(out), nil
}

// describeKey identifies a row in an error. Its number would not: the write is only a routed part of the user's batch.
func (m *merger) describeKey(row int) string {
	parts := make([]string, len(m.key))
	for i, name := range m.key {
		parts[i] = fmt.Sprintf("%s=%.100q", name, m.input.Column(m.input.Schema().FieldIndices(name)[0]).ValueStr(row))
	}
	return strings.Join(parts, ", ")
}

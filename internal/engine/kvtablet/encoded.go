package kvtablet

import (
	"slices"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// scanBuffer is the memory of one step of a scan. A scan copies the whole table, so fresh memory would keep the collector busy.
type scanBuffer struct {
	values []byte
	rows   [][]byte
	packed []bool // for each row
}

var scanBuffers = sync.Pool{New: func() any { return &scanBuffer{values: make([]byte, 0, scanBytes)} }}

// EncodedRows are current rows as they are stored, so that a reader can decode the columns of its filter first, and then the
// others for the rows that match. They are for one goroutine.
type EncodedRows struct {
	// DeletedMs is nil except after [Scan.OnlyDeleted]. It has the time of each delete in ms since 1970, and stays valid after Release.
	DeletedMs []int64
	// WrittenMs is the same after [Scan.WithWriteTimes], for the last write of each row.
	WrittenMs []int64

	rows   *rowSet
	buffer *scanBuffer
}

func newEncodedRows(versions []arrowcast.Version) *EncodedRows {
	e := &EncodedRows{rows: newRowSet(versions), buffer: scanBuffers.Get().(*scanBuffer)}
	e.rows.chunk = e.buffer.values
	e.rows.rows = e.buffer.rows
	return e
}

// add copies a stored value, unless it is a tombstone. One of the newest schema stays packed, since most of its cells may never be read.
func (e *EncodedRows) add(value []byte) error {
	if isTombstone(value) {
		return nil
	}
	packed := isPacked(value) && schemaIDOf(value) == e.rows.newest.ID
	e.buffer.packed = append(e.buffer.packed, packed)
	if !packed {
		return e.rows.addCopy(value)
	}
	e.rows.add(e.rows.copy(value))
	return nil
}

func (e *EncodedRows) decodeAll() arrow.RecordBatch {
	schema := e.Version().Schema
	positions := make([]int, schema.NumFields())
	for i := range positions {
		positions[i] = i
	}
	return rowcodec.DecodeSome(schema, positions, e.rows.rows, e.buffer.packed)
}

// Version returns the schema version that was the newest when the scan began.
func (e *EncodedRows) Version() arrowcast.Version { return e.rows.newest }

// Len returns the number of rows.
func (e *EncodedRows) Len() int64 { return int64(len(e.rows.rows)) }

// Keep drops all rows but those at some ascending indices.
func (e *EncodedRows) Keep(indices []int32) {
	rows := e.rows.rows
	for to, from := range indices {
		rows[to] = rows[from]
		e.buffer.packed[to] = e.buffer.packed[from]
		if e.DeletedMs != nil {
			e.DeletedMs[to] = e.DeletedMs[from]
		}
		if e.WrittenMs != nil {
			e.WrittenMs[to] = e.WrittenMs[from]
		}
	}
	e.DeletedMs = e.DeletedMs[:min(len(e.DeletedMs), len(indices))]
	e.WrittenMs = e.WrittenMs[:min(len(e.WrittenMs), len(indices))]
	clear(rows[len(indices):])
	e.rows.rows = rows[:len(indices)]
}

// Decode returns the rows with the columns of wanted, which are matched by id. The result stays valid after Release.
func (e *EncodedRows) Decode(wanted arrowcast.Version) (arrow.RecordBatch, error) {
	positions := e.Version().Shared(wanted)
	slices.Sort(positions)
	positions = slices.Compact(positions)
	stored := e.Version().At(positions)
	return arrowcast.ByID(stored, wanted).Convert(rowcodec.DecodeSome(stored.Schema, positions, e.rows.rows, e.buffer.packed))
}

// Release returns the memory of the rows. Call it once, as the last call.
func (e *EncodedRows) Release() {
	clear(e.rows.rows) // a row that did not fit the buffer has memory of its own
	e.buffer.rows = e.rows.rows[:0]
	e.buffer.packed = e.buffer.packed[:0]
	scanBuffers.Put(e.buffer)
}

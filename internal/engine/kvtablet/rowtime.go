package kvtablet

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// The time of a row is the one from which it ages, in ms since 1970. These two stand for a row that never expires, and for a lower bound
// that says nothing.
const (
	neverMs   = int64(math.MaxInt64)
	unknownMs = int64(math.MinInt64)
)

// LastWrite is the [RowTTL.Field] of rows that age from their last change.
const LastWrite = int32(-1)

// RowTTL says when rows expire. With the zero value, none does.
type RowTTL struct {
	Age time.Duration
	// Field is [LastWrite], or the field id of a timestamp or date column. A timestamp without a zone is in UTC, a date counts from
	// the end of its day in UTC, and a row with null stays.
	Field int32
}

// IsSet reports whether rows expire.
func (ttl RowTTL) IsSet() bool { return ttl.Age > 0 }

// cutoffMs returns the earliest time of a row that has not expired.
func (ttl RowTTL) cutoffMs(now time.Time) int64 { return now.UnixMilli() - ttl.Age.Milliseconds() }

// storesWriteTimes reports whether each row that is applied gets one more cell after its columns, with the time of its write.
func (ttl RowTTL) storesWriteTimes() bool { return ttl.IsSet() && ttl.Field == LastWrite }

// writeTime is when a change was made. If its commit time lies in the future, either an earlier clock was ahead, or the present one is
// behind. So, as in a log, the change ages from when it was first seen, but only until the clock reaches its commit time.
type writeTime struct {
	CommitMs int64 `json:"commit_ms"`
	// SeenMs is not after CommitMs.
	SeenMs int64 `json:"seen_ms"`
}

func newWriteTime(commitMs int64, now time.Time) writeTime {
	return writeTime{CommitMs: commitMs, SeenMs: min(commitMs, now.UnixMilli())}
}

// asOf returns the time from which the change ages.
func (w writeTime) asOf(now time.Time) int64 {
	if w.CommitMs > now.UnixMilli() {
		return w.SeenMs
	}
	return w.CommitMs
}

// encode leaves SeenMs out if it equals CommitMs.
func (w writeTime) encode() []byte {
	cell := binary.LittleEndian.AppendUint64(nil, uint64(w.CommitMs))
	if w.SeenMs == w.CommitMs {
		return cell
	}
	return binary.LittleEndian.AppendUint64(cell, uint64(w.SeenMs))
}

func decodeWriteTime(cell []byte) writeTime {
	return writeTime{CommitMs: int64(binary.LittleEndian.Uint64(cell)), SeenMs: int64(binary.LittleEndian.Uint64(cell[len(cell)-8:]))}
}

const writeTimePartition = -7

// WrittenAt returns a range that makes the rows of a copied batch age from a time in ms since 1970, if its source has it and that is
// before its commit time. The range moves no position.
func WrittenAt(ms int64) arrowbatch.SourceRange {
	return arrowbatch.SourceRange{Partition: writeTimePartition, First: ms, Last: -1}
}

// WriteTimeOf returns the time from which the rows of a batch age, given its source, which may be nil, and its commit time.
func WriteTimeOf(source *arrowbatch.Source, commitMs int64) int64 {
	if source == nil {
		return commitMs
	}
	for _, r := range source.Ranges {
		if r.Partition == writeTimePartition {
			return min(r.First, commitMs)
		}
	}
	return commitMs
}

// endOfTime makes [writeTime.asOf] return the commit time, so that a clock which is behind cannot make a copy older than its original.
var endOfTime = time.UnixMilli(neverMs)

// WithWriteTimes makes the scan set [EncodedRows.WrittenMs]. Call it before Split or Next.
func (s *Scan) WithWriteTimes() { s.hasTimes = true }

// withWriteTime returns the entries with the cell of a write time after each row.
func withWriteTime(entries []entry, written writeTime) []entry {
	cell := rowcodec.AppendCell(nil, written.encode())
	dated := slices.Clone(entries)
	values := make([]byte, 0, entryBytes(entries)+len(entries)*len(cell))
	for i, e := range entries {
		if rowsIn(e.value) > 0 {
			start := len(values)
			values = append(values, e.value...)
			values = append(values, cell...)
			dated[i].value = values[start:]
		}
	}
	return dated
}

// afterColumns returns what a plain value has after its columns: the cell of its write time, or nothing.
func afterColumns(value []byte, versions []arrowcast.Version) []byte {
	return withoutCells(value[schemaIDSize:], len(versions[schemaIDOf(value)].Fields))
}

func withoutCells(cells []byte, count int) []byte {
	for range count {
		_, cells = rowcodec.NextCell(cells)
	}
	return cells
}

// timeReader finds the times of rows. It is for one goroutine.
type timeReader struct {
	rows      *rowSet
	field     int32
	position  int // of the field in the newest schema, or -1
	undatedMs int64
	now       time.Time
}

// newTimeReader must be called after the values or their iterator were read, so that it knows their versions and rowStore.undated
// covers them. Its times must be compared with a cutoff of the same moment.
func (r *rowStore) newTimeReader(field int32, now time.Time) *timeReader {
	rows := newRowSet(r.o.Versions())
	return &timeReader{rows: rows, field: field, position: slices.Index(rows.newest.Fields, field), undatedMs: r.undated.Load().asOf(now), now: now}
}

// timeOf takes a stored value, which may be nil or a tombstone.
func (t *timeReader) timeOf(value []byte) (int64, error) {
	if rowsIn(value) == 0 {
		return neverMs, nil
	}
	value = t.rows.values.plain(value)
	if t.field == LastWrite {
		rest := afterColumns(value, t.rows.versions)
		if len(rest) == 0 {
			return t.undatedMs, nil
		}
		cell, _ := rowcodec.NextCell(rest)
		return decodeWriteTime(cell).asOf(t.now), nil
	}
	if t.position < 0 {
		return neverMs, nil
	}
	value, err := t.rows.upgrade(value)
	if err != nil {
		return 0, err
	}
	cell, _ := rowcodec.NextCell(withoutCells(value[schemaIDSize:], t.position))
	return timeInCell(t.rows.newest.Schema.Field(t.position).Type, cell), nil
}

func timeInCell(t arrow.DataType, cell []byte) int64 {
	const dayMs = int64(24 * time.Hour / time.Millisecond)
	if cell == nil {
		return neverMs
	}
	switch t := t.(type) {
	case *arrow.Date32Type:
		return (int64(int32(binary.LittleEndian.Uint32(cell))) + 1) * dayMs
	case *arrow.Date64Type:
		return min(int64(binary.LittleEndian.Uint64(cell)), neverMs-dayMs) + dayMs
	case *arrow.TimestampType:
		n := int64(binary.LittleEndian.Uint64(cell))
		if t.Unit == arrow.Second {
			return min(max(n, unknownMs/1000), neverMs/1000) * 1000
		}
		return n / int64(time.Millisecond/t.Unit.Multiplier())
	}
	return neverMs
}

package sqlwrite

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

const (
	// maxPendingBytes is small because a worker may get those rows for each execution.
	maxPendingBytes = 16 << 20
	// columnOverhead is about what an array takes beside its values, and pendingKeyOverhead what a key takes in a map.
	columnOverhead, pendingKeyOverhead = 256, 64
	// maxPendingParts is how many small batches are kept before they are joined.
	maxPendingParts = 256
)

// pendingRows has the latest row of each key that a [batch] writes to a primary-key table, or its delete.
type pendingRows struct {
	keys   *keyCheck
	schema *arrow.Schema // a [changeSchema]
	// parts has the rows in the order of their arrival, also replaced ones. The first is large, and the others are added to it in time.
	parts []arrow.RecordBatch
	byKey map[string]pendingRow
	// bytes is the size of the parts' values, and keyBytes that of byKey.
	bytes, keyBytes int64
	hasDeletes      bool
	// execution is the number of the running one, and repeated makes its error for a key that it has twice.
	execution int
	repeated  func(key string) error
	// version is raised by each change.
	version *int64
}

type pendingRow struct {
	part, row int32
	execution int
	isDeleted bool
}

func newPendingRows(w *atomicWrite, version *int64) *pendingRows {
	return &pendingRows{keys: w.keys, schema: w.schema, byKey: map[string]pendingRow{}, version: version}
}

func (p *pendingRows) begin(repeated func(key string) error) {
	p.execution++
	p.repeated = repeated
}

func (p *pendingRows) fits(rows arrow.RecordBatch) bool {
	return p.bytes+sizeOf(rows) <= maxPendingBytes
}

// memory estimates the bytes that it holds.
func (p *pendingRows) memory() int64 {
	return p.bytes + p.keyBytes + int64(len(p.parts)*p.schema.NumFields())*columnOverhead
}

// add does not keep the rows.
func (p *pendingRows) add(rows arrow.RecordBatch) error {
	if len(p.parts) >= maxPendingParts || !p.fits(rows) {
		if _, err := p.latest(); err != nil {
			return err
		}
	}
	if !p.fits(rows) {
		return invalidAs("54000", "the rows of a batch or transaction take more than %d bytes; send fewer at once", maxPendingBytes)
	}
	if _, err := p.keys.watch(rows); err != nil { // before a later execution brings later offsets
		return err
	}
	kept, _, err := arrowbatch.Clone(rows)
	if err != nil {
		return err
	}
	*p.version++
	part := int32(len(p.parts))
	p.parts = append(p.parts, kept)
	p.bytes += sizeOf(kept)
	_, changes := splitChanges(kept, true)
	return p.keys.eachKey(kept, func(key []byte, row int) error {
		earlier, exists := p.byKey[string(key)]
		if exists && earlier.execution == p.execution {
			return p.repeated(p.keys.describe(kept, row))
		}
		if !exists {
			p.keyBytes += int64(len(key)) + pendingKeyOverhead
		}
		isDeleted := changes[row] == arrowbatch.Delete
		p.hasDeletes = p.hasDeletes || isDeleted
		p.byKey[string(key)] = pendingRow{part: part, row: int32(row), execution: p.execution, isDeleted: isDeleted}
		return nil
	})
}

// latest returns one row for each key, and makes those the only part.
func (p *pendingRows) latest() (arrow.RecordBatch, error) {
	if len(p.parts) == 1 {
		return p.parts[0], nil
	}
	starts := make([]int32, len(p.parts)+1)
	for i, part := range p.parts {
		starts[i+1] = starts[i] + int32(part.NumRows())
	}
	moved := make([]int32, starts[len(p.parts)]) // for each row, 1 + its new position, or 0 if it is replaced
	for _, at := range p.byKey {
		moved[starts[at.part]+at.row] = 1
	}
	taken := make([]int32, 0, len(p.byKey))
	for position, isLatest := range moved {
		if isLatest > 0 {
			taken = append(taken, int32(position))
			moved[position] = int32(len(taken))
		}
	}
	rows := arrowbatch.Concatenate(p.schema, p.parts)
	if len(taken) < len(moved) {
		var err error
		if rows, err = arrowcast.Take(rows, taken); err != nil {
			return nil, err
		}
	}
	for key, at := range p.byKey {
		at.row = moved[starts[at.part]+at.row] - 1
		at.part = 0
		p.byKey[key] = at
	}
	p.parts = []arrow.RecordBatch{rows}
	p.bytes = sizeOf(rows)
	return rows, nil
}

// others returns those of some rows whose keys are not pending, and calls visit for the rest.
func (p *pendingRows) others(rows arrow.RecordBatch, visit func(at pendingRow, row int) error) (arrow.RecordBatch, error) {
	var others []int32
	err := p.keys.eachKey(rows, func(key []byte, row int) error {
		if at, isPending := p.byKey[string(key)]; isPending {
			return visit(at, row)
		}
		others = append(others, int32(row))
		return nil
	})
	if err != nil || len(others) == 0 {
		return nil, err
	}
	return takeRows(rows, others)
}

// endPending gives the write its pending rows, if it has any. No other execution can follow.
func (w *atomicWrite) endPending() error {
	p := w.pending
	if p == nil {
		return nil
	}
	w.pending = nil
	*p.version++
	rows, err := p.latest()
	if err != nil {
		return err
	}
	return w.add(rows)
}

// checkAbsent fails if one of the keys has a row, pending or stored.
func (w *atomicWrite) checkAbsent(rows arrow.RecordBatch) (err error) {
	if p := w.pending; p != nil {
		given := rows
		rows, err = p.others(given, func(at pendingRow, row int) error {
			if at.isDeleted || at.execution == p.execution { // which adding it refuses
				return nil
			}
			return invalidAs(uniqueViolation, "duplicate key: the batch or transaction has several rows with %s", p.keys.describe(given, row))
		})
		if rows == nil {
			return err
		}
	}
	return w.keys.checkAbsent(rows)
}

// eachCurrent is [keyCheck.eachStored] with the pending rows in place of the stored ones.
func (w *atomicWrite) eachCurrent(keys arrow.RecordBatch, visit func(arrow.RecordBatch) error) (err error) {
	if p := w.pending; p != nil {
		keys, err = p.others(keys, func(at pendingRow, _ int) error {
			if at.isDeleted {
				return nil
			}
			values, _ := splitChanges(p.parts[at.part].NewSlice(int64(at.row), int64(at.row)+1), true)
			return visit(values)
		})
		if keys == nil {
			return err
		}
	}
	return w.keys.eachStored(keys, visit)
}

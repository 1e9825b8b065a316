package capture

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A position is the number of a message in the stream, followed by positionBits that number the rows written for it.
const (
	positionBits = 20
	maxSequence  = 1<<(63-positionBits) - 1
)

// maxMoves bounds the rows with large values that are looked up and held at once.
const maxMoves = 64

// point is a message in the stream.
type point struct {
	position int64
	// sum is a checksum of its transaction.
	sum    uint32
	timeMs int64
}

// change is an upsert or a delete.
type change struct {
	row []byte
	// omitted is nil, or has a bit for each field that keeps its value.
	omitted []byte
	// movedFrom is the former key of a row that has omitted fields. The delete of that key is the next change.
	movedFrom string
	position  int64
	sum       uint32
	isDelete  bool
	// isRepeatable marks a change that does not move the bucket's position.
	isRepeatable bool
	// undoes marks the delete of the row that the change before has stored. The two share a batch, so no reader sees the row.
	undoes bool
}

// apply stores changes of the stream. It reuses their slice.
func (t *target) apply(ctx context.Context, changes []change) error {
	changes, err := t.withoutStored(changes)
	if err == nil && t.isMultiset() {
		changes, err = t.numberRows(ctx, changes)
	}
	for err == nil && len(changes) > 0 {
		n := t.nextSegment(changes)
		var completed []change
		completed, err = t.complete(ctx, changes[:n])
		if err == nil {
			err = t.store(ctx, completed)
		}
		changes = changes[n:]
	}
	return err
}

// withoutStored drops the changes that an earlier session has stored, so that the rows in each bucket are those before the rest.
func (t *target) withoutStored(changes []change) ([]change, error) {
	if len(changes) == 0 || changes[0].position > slices.Max(t.positions) {
		return changes, nil
	}
	buckets, err := t.bucketsOf(changes)
	if err != nil {
		return nil, err
	}
	kept := changes[:0]
	for i, c := range changes {
		if c.position > t.positions[buckets[i]] {
			kept = append(kept, c)
		}
	}
	return kept, nil
}

// nextSegment returns how many changes may be written at once. A row that moves with omitted values must be durable under its
// new key before the old one is deleted, or a crash would lose them. Within one bucket, the order sees to that.
func (t *target) nextSegment(changes []change) int {
	moves := 0
	for i := range changes {
		if changes[i].movedFrom == "" {
			continue
		}
		moves++
		if t.table.Buckets > 1 || moves == maxMoves {
			return i + 1
		}
	}
	return len(changes)
}

// complete gives moved rows their omitted values, and drops the soft deletes of absent rows, which would create them.
func (t *target) complete(ctx context.Context, changes []change) ([]change, error) {
	needsValues := map[string]bool{}
	for i := range changes {
		c := &changes[i]
		if c.movedFrom != "" {
			needsValues[c.movedFrom] = true
		} else if c.isDelete && t.deletedAt >= 0 {
			if key := t.keyOf(c.row); !needsValues[key] {
				needsValues[key] = false // only whether it exists
			}
		}
	}
	if len(needsValues) == 0 {
		return changes, nil
	}
	exists := map[string]bool{}
	rows := map[string][]byte{}
	err := t.lookUp(ctx, slices.Collect(maps.Keys(needsValues)), func(key string, row []byte) {
		exists[key] = true
		if needsValues[key] {
			rows[key] = slices.Clone(row)
		}
	})
	if err != nil {
		return nil, err
	}
	kept := changes[:0]
	for _, c := range changes {
		key := t.keyOf(c.row)
		if c.movedFrom != "" {
			c.row = t.merge(rows[c.movedFrom], &c)
			c.omitted = nil
		}
		if c.isDelete {
			delete(rows, key)
		} else if needsValues[key] {
			rows[key] = t.merge(rows[key], &c)
		}
		if !c.isDelete || t.deletedAt < 0 || exists[key] {
			kept = append(kept, c)
		}
		exists[key] = !c.isDelete
	}
	return kept, nil
}

// clear deletes every row for a truncation. It may be repeated until a bucket has a later change.
func (t *target) clear(ctx context.Context, at point) error {
	return concurrently(t.log, len(t.positions), func(bucket int) error {
		if t.positions[bucket] > at.position {
			return nil
		}
		return t.scanKeys(ctx, int32(bucket), func(keys []string) error {
			changes := make([]change, len(keys))
			for i, key := range keys {
				changes[i] = t.deletion(key, at.timeMs)
				changes[i].position = at.position + 1
				changes[i].isRepeatable = true
			}
			// The first delete moves the position, so that a later session can tell whether the source still has this truncation.
			if t.positions[bucket] < at.position {
				first := change{row: changes[0].row, omitted: changes[0].omitted, isDelete: true, position: at.position, sum: at.sum}
				if err := t.storeIn(ctx, int32(bucket), []change{first}); err != nil {
					return err
				}
				changes = changes[1:]
			}
			return t.storeIn(ctx, int32(bucket), changes)
		})
	})
}

const maxExamples = 20

// differences is what comparing a chunk has found.
type differences struct {
	count    int64
	examples []string
}

// compare finds the rows in which the table differs from a chunk, when both are as of its marker, and mends them if it may.
// Equal rows are not written, since that would log an update.
func (t *target) compare(ctx context.Context, c *chunk, at point) (found differences, err error) {
	for part := range c.parts() {
		if err := t.comparePart(ctx, part, at, &found); err != nil {
			return found, err
		}
	}
	return found, nil
}

func (t *target) comparePart(ctx context.Context, c *chunk, at point, found *differences) error {
	const lastPosition = 1<<positionBits - 1
	var keys []string
	for _, e := range c.entries {
		if !e.isUnknown && !e.isNew {
			keys = append(keys, e.key)
		}
	}
	isStored := make([]bool, len(c.entries))
	changes := make([]change, 0, len(c.entries)-len(keys))
	mend := func(e *entry, describe func() string) {
		if c.verification != nil && len(found.examples) < maxExamples {
			found.examples = append(found.examples, fmt.Sprintf("%s: %s", t.describeKey(t.keyTexts(e.key)), describe()))
		}
		mending := change{row: e.row}
		if e.row == nil {
			mending = t.deletion(e.key, at.timeMs)
		}
		// Only very many equal rows use up the positions of a marker. Writing one of them again does no harm.
		mending.position = at.position + min(found.count, lastPosition)
		mending.isRepeatable = found.count >= lastPosition
		found.count++
		mending.sum = at.sum
		changes = append(changes, mending)
	}
	err := t.lookUp(ctx, keys, func(key string, stored []byte) {
		position, _ := c.find(key)
		isStored[position] = true
		switch e := &c.entries[position]; {
		case e.row == nil:
			mend(e, func() string { return "is not in the source" })
		case string(e.row) != string(stored):
			mend(e, func() string { return "differs in " + strings.Join(t.differingColumns(e.row, stored), ", ") })
		}
	})
	if err != nil {
		return err
	}
	for i := range c.entries {
		if e := &c.entries[i]; e.row != nil && !e.isUnknown && !isStored[i] {
			mend(e, func() string { return "is missing" })
		}
	}
	if c.verification != nil && !c.verification.Repair {
		return nil
	}
	return t.store(ctx, changes)
}

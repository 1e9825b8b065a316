package capture

import (
	"context"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

// Most migrations change no row of the source. A rebuild for one of those is a refill: it copies the former table, which has the rows as
// of the change, and leaves those alone that the stream has stored since. That brings back the rows which the stream has deleted
// meanwhile, and cannot complete those that it has sent without their large values. Only these keys are then read from the source.

// refill is the first step of a rebuild's copy.
type refill struct {
	// Defaults has the text that the older rows have in each new column, by its number. The others are null.
	Defaults map[int16][]byte `json:"defaults,omitempty"`
	IsDone   bool             `json:"done,omitempty"`
}

// isRefilling may be called on nil.
func (r *repair) isRefilling() bool { return r != nil && r.Refill != nil && !r.Refill.IsDone }

func (r *repair) isRefillOnly() bool { return r.Refill != nil && r.Reason == "" }

// defaults may be called on nil.
func (r *repair) defaults() map[int16][]byte {
	if r == nil || r.Refill == nil {
		return nil
	}
	return r.Refill.Defaults
}

// isComplete reports whether the table is known to have every row of its source, as of the stream's position.
func (t *tableState) isComplete() bool {
	isWhole := t.Repair == nil || t.Repair.Kind == verifying
	return isWhole && t.Shape != nil && t.Former == nil && len(t.Rewrites.Pending)+len(t.Rewrites.Empty) == 0
}

// keepsRows reports whether nothing has drifted but new columns with a default, the time zone of timestamps, and the choice of the key.
func keepsRows(before, after *shape) bool {
	old, now := *before.Source, *after.Source
	if old.IsMultiset() || now.IsMultiset() || isRewritten(&old, &now) {
		return false
	}
	// With REPLICA IDENTITY FULL, the stream does not show that rows have shared the old key for a while.
	if !slices.Equal(old.Key, now.Key) && !old.HasFullIdentity && len(old.Partitions)+len(now.Partitions) == 0 {
		old.Key = now.Key
		old.KeyConstraint = now.KeyConstraint
	}
	from, to := *before, *after
	from.Source = &old
	from.Stored = maps.Clone(before.Stored)
	to.Source = &now
	old.Columns = slices.Clone(old.Columns)
	for i, c := range old.Columns {
		if next, _ := after.column(c.Number); isTimestamp(before.Stored[c.Number]) && isTimestamp(next.Type) {
			old.Columns[i].TypeOID = next.TypeOID
			from.Stored[c.Number] = next.Type
		}
	}
	now.Columns = slices.Clone(now.Columns)
	for i := range now.Columns {
		now.Columns[i].HasMissing = false
	}
	d := driftBetween(&from, &to)
	return d.reason == "" && len(d.rewritten) == 0
}

// findRefill returns how a rebuild could give a table a shape without reading its source, or nil.
func (w *catalogWatcher) findRefill(ctx context.Context, t *table, next *shape) (*refill, error) {
	if !t.isComplete() || !keepsRows(t.Shape, next) {
		return nil, nil
	}
	found := &refill{Defaults: map[int16][]byte{}}
	for _, c := range next.columns() {
		if _, wasCaptured := t.Shape.Stored[c.Number]; wasCaptured || !c.HasMissing {
			continue
		}
		text, err := w.conns.control.MissingValue(ctx, next.Source, c)
		if err != nil || text == nil {
			return nil, err
		}
		if !fits(c, text) {
			return nil, nil
		}
		found.Defaults[c.Number] = text
	}
	return found, nil
}

// fits also keeps a large text out of the table's state.
func fits(c pgsource.Column, text []byte) bool {
	const maxDefaultBytes = 1 << 10
	_, err := c.Type.AppendCell(nil, text)
	return err == nil && len(text) <= maxDefaultBytes
}

// noteUnfilled takes a key for which the former table's row will not do.
func (t *table) noteUnfilled(key string) {
	size := len(key)
	for _, other := range t.Repair.Recheck {
		if string(other) == key {
			return
		}
		size += len(other)
	}
	if size > maxRecheckBytes {
		t.repairAll("too many rows have changed during its rebuild")
		return
	}
	t.Repair.Recheck = append(t.Repair.Recheck, []byte(key))
	t.isDirty = true
}

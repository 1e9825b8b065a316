package kvtablet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// Unchanged limits a write to the keys that nobody but its source has changed from a changelog offset on. Its other rows are
// ignored; the writer finds them in the changelog. If that no longer has the offset, the error is a [logtablet.ErrOffsetOutOfRange].
type Unchanged struct {
	Since int64
	// OnlyDeletes disregards upserts, except for the rows that delete.
	OnlyDeletes bool
	// Refuses makes the whole write fail with [ErrChanged] instead.
	Refuses bool
}

// ErrChanged says that a write was refused because one of its keys has changed.
var ErrChanged = errors.New("a row has changed since it was read")

// keyChange is what others have done to a key.
type keyChange struct{ upserted, deleted bool }

// withoutChanged returns a write that ignores the rows whose keys have changed so far, and whose condition begins after those changes.
// entries and entryOf are the results of distinctKeys.
func (c *changelog) withoutChanged(ctx context.Context, w Write, entries []entry, entryOf []int32) (Write, error) {
	if w.Unchanged == nil {
		return w, nil
	}
	rest := *w.Unchanged
	changed := make([]keyChange, len(entries))
	for end := c.o.Log.LogEnd(); rest.Since != end; {
		read, err := c.o.Log.Read(ctx, logtablet.ReadRequest{From: rest.Since, To: end, MaxBytes: replayBytes, Isolation: logtablet.LogEnd})
		if err != nil {
			return w, err
		}
		for _, b := range read.Batches {
			if err := c.markChanged(b, w, entries, changed); err != nil {
				return w, fmt.Errorf("%w: changelog at offset %d: %w", logtablet.ErrDataLoss, b.Header().BaseOffset, err)
			}
		}
		rest.Since = read.Next
	}
	w.Unchanged = &rest
	if rest.Refuses {
		if slices.ContainsFunc(changed, func(c keyChange) bool { return c.upserted || c.deleted }) {
			return w, ErrChanged
		}
		return w, nil
	}
	changes := make([]byte, len(entryOf))
	copy(changes, w.Changes)
	for row, at := range entryOf {
		upsertsCommute := w.Unchanged.OnlyDeletes && changes[row] != arrowbatch.Delete
		if changed[at].deleted || (changed[at].upserted && !upsertsCommute) {
			changes[row] = arrowbatch.UpdateBefore
		}
	}
	w.Changes = changes
	return w, nil
}

// markChanged sets changed for each of the entries whose key a batch of the changelog changes, unless it is of the write's source.
func (c *changelog) markChanged(b arrowbatch.Batch, w Write, entries []entry, changed []keyChange) error {
	if source := b.Source(); source != nil && w.Source != nil && source.ID == w.Source.ID {
		return nil
	}
	rows, err := c.o.decode(b)
	if err != nil {
		return err
	}
	keys := rowcodec.NewKeys(rows, c.o.Table.PrimaryKey)
	var key []byte
	for row, change := range b.Changes() {
		key = keys.Append(key[:0], row)
		at, found := slices.BinarySearchFunc(entries, key, func(e entry, key []byte) int { return bytes.Compare(e.key, key) })
		switch {
		case !found:
		case change == arrowbatch.Delete:
			changed[at].deleted = true
		default:
			changed[at].upserted = true
		}
	}
	return nil
}

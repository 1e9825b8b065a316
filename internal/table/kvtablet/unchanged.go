package kvtablet

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
)

// Unchanged limits a write to the keys that nobody but its source has changed from a changelog offset on. Its other rows are
// ignored; the writer finds them in the changelog. If that no longer has the offset, the error is a [tablet.ErrOffsetOutOfRange].
type Unchanged struct {
	Since int64
	// OnlyDeletes disregards upserts.
	OnlyDeletes bool
}

// withoutChanged returns a write that ignores the rows whose keys have changed so far, and whose condition begins after those changes.
// entries and entryOf are those of distinctKeys.
func (t *Tablet) withoutChanged(ctx context.Context, w Write, entries []entry, entryOf []int32) (Write, error) {
	if w.Unchanged == nil {
		return w, nil
	}
	rest := *w.Unchanged
	changed := make([]bool, len(entries))
	for end := t.o.Log.LogEnd(); rest.Since != end; {
		read, err := t.o.Log.Read(ctx, tablet.ReadRequest{From: rest.Since, To: end, MaxBytes: replayBytes, Isolation: tablet.LogEnd})
		if err != nil {
			return w, err
		}
		for _, b := range read.Batches {
			if err := t.markChanged(b, w, entries, changed); err != nil {
				return w, fmt.Errorf("%w: changelog at offset %d: %w", tablet.ErrDataLoss, b.Header().BaseOffset, err)
			}
		}
		rest.Since = read.Next
	}
	changes := make([]byte, len(entryOf))
	copy(changes, w.Changes)
	for row, at := range entryOf {
		if changed[at] {
			changes[row] = arrowbatch.UpdateBefore
		}
	}
	w.Changes = changes
	w.Unchanged = &rest
	return w, nil
}

// markChanged sets changed for each of the entries whose key a batch of the changelog changes, as the write's condition counts it.
func (t *Tablet) markChanged(b arrowbatch.Batch, w Write, entries []entry, changed []bool) error {
	if source := b.Source(); source != nil && w.Source != nil && source.ID == w.Source.ID {
		return nil
	}
	rows, err := t.decode(b)
	if err != nil {
		return err
	}
	keys := rowcodec.NewKeys(rows, t.o.Table.PrimaryKey)
	var key []byte
	for row, change := range b.Changes() {
		if w.Unchanged.OnlyDeletes && change != arrowbatch.Delete {
			continue
		}
		key = keys.Append(key[:0], row)
		at, found := slices.BinarySearchFunc(entries, key, func(e entry, key []byte) int { return bytes.Compare(e.key, key) })
		if found {
			changed[at] = true
		}
	}
	return nil
}

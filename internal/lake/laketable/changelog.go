package laketable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
)

// lastChanges reduces a range of a changelog to the last change of each key.
type lastChanges struct {
	primaryKey []string
	next       int64 // offset
	batches    []Batch
	last       map[string]rowRef
}

type rowRef struct{ batch, row int32 }

func (l *lastChanges) add(batch Batch) error {
	if batch.Offset != l.next {
		return fmt.Errorf("%w: the changelog continues at %d instead of %d", ErrTrimmed, batch.Offset, l.next)
	}
	l.next += batch.Rows.NumRows()
	keys := rowcodec.NewKeys(batch.Rows, l.primaryKey)
	var key []byte
	for row := range int(batch.Rows.NumRows()) {
		if batch.Changes == nil || batch.Changes[row] != arrowbatch.UpdateBefore {
			key = keys.Append(key[:0], row)
			l.last[string(key)] = rowRef{int32(len(l.batches)), int32(row)}
		}
	}
	l.batches = append(l.batches, batch)
	return nil
}

// writeRows writes the row of each key that has one, in the order of the changelog.
func (l *lastChanges) writeRows(ctx context.Context, w *dataWriter) error {
	kept := make([][]int32, len(l.batches))
	for _, ref := range l.last {
		if changes := l.batches[ref.batch].Changes; changes == nil || changes[ref.row] != arrowbatch.Delete {
			kept[ref.batch] = append(kept[ref.batch], ref.row)
		}
	}
	for i, batch := range l.batches {
		if len(kept[i]) == 0 {
			continue
		}
		slices.Sort(kept[i])
		rows, err := arrowcast.Take(batch.Rows, kept[i])
		if err != nil {
			return err
		}
		if err := w.write(ctx, rows, batch.SchemaID, 0, nil); err != nil {
			return err
		}
	}
	return nil
}

// applyChangelog deletes the row that each changed key has in the table, and adds its new one.
func (t *Table) applyChangelog(ctx context.Context, def Definition, b Bucket, source Source, o AppendOptions) (Change, error) {
	if o.Index == nil {
		return Change{}, errors.New("a primary-key table needs an index")
	}
	change := t.newChange(def, b)
	changes := lastChanges{primaryKey: def.PrimaryKey, next: change.From, last: map[string]rowRef{}}
	var err error
	if change.To, err = readLog(ctx, source, change.From, cmp.Or(o.MaxBytes, 32<<20), changes.add); err != nil || change.Empty() {
		return change, err
	}
	replaced, err := o.Index.locate(ctx, t, def, b, slices.Sorted(maps.Keys(changes.last)))
	if err != nil {
		return Change{}, err
	}
	w, err := t.newDataWriter(def, b, defaultFileBytes)
	if err != nil {
		return Change{}, err
	}
	defer w.abort()
	if err := changes.writeRows(ctx, w); err != nil {
		return Change{}, err
	}
	if change.Added, err = w.finish(ctx); err != nil {
		return Change{}, err
	}
	for _, f := range t.files[b] {
		switch positions := replaced[f.dataID]; {
		case len(positions) == 0:
		case f.dead+int64(len(positions)) == f.Rows:
			change.Removed = append(change.Removed, f.names()...)
		default:
			slices.Sort(positions)
			deletes, err := t.writeDeletes(ctx, f, slices.Values(positions), changes.batches[0].Time)
			if err != nil {
				return Change{}, err
			}
			change.Added = append(change.Added, deletes)
		}
	}
	return change, nil
}

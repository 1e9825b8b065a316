package laketable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// changelogBytes is the default of [AppendOptions.MaxBytes] for a primary-key table.
const changelogBytes = 32 << 20

// lastChanges reduces ranges of changelogs to the last change of each key.
type lastChanges struct {
	primaryKey []string
	next       int64 // offset
	batches    []Batch
	bytes      int64 // of those in memory
	last       map[string]rowRef
}

func newLastChanges(def Definition) *lastChanges {
	return &lastChanges{primaryKey: def.PrimaryKey, last: map[string]rowRef{}}
}

type rowRef struct{ batch, row int32 }

func (l *lastChanges) add(batch Batch) error {
	if batch.Offset != l.next {
		return fmt.Errorf("%w: the changelog continues at %d instead of %d", ErrTrimmed, batch.Offset, l.next)
	}
	l.next += batch.Rows.NumRows()
	l.bytes += sizeOf(batch.Rows)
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

// applyChangelog is [Table.Append] for a primary-key table.
func (t *Table) applyChangelog(ctx context.Context, def Definition, b Bucket, source Source, o AppendOptions) (_ Change, err error) {
	if t.Shares(b) {
		return Change{}, errShared
	}
	change := t.newChange(def, b)
	reduced := newLastChanges(def)
	reduced.next = change.From
	change.To, err = readLog(ctx, source, change.From, cmp.Or(o.MaxBytes, changelogBytes), reduced.add)
	if err != nil {
		return Change{}, err
	}
	if err := t.applyChanges(ctx, def, &change, reduced, o.Index); err != nil {
		return Change{}, err
	}
	return change, nil
}

// applyChanges deletes the row that each changed key has in the files of a change's bucket, and adds its new one.
func (t *Table) applyChanges(ctx context.Context, def Definition, change *Change, reduced *lastChanges, index *Index) error {
	if index == nil {
		return errors.New("a primary-key table needs an index")
	}
	if len(reduced.batches) == 0 {
		return nil
	}
	replaced, err := index.locate(ctx, t, def, change.Bucket, slices.Sorted(maps.Keys(reduced.last)), forRound)
	if err != nil {
		return err
	}
	w, err := t.newDataWriter(def, change.Bucket, defaultFileBytes)
	if err != nil {
		return err
	}
	defer w.abort()
	if err := reduced.writeRows(ctx, w); err != nil {
		return err
	}
	if change.Added, err = w.finish(ctx); err != nil {
		return err
	}
	oldest := slices.MinFunc(reduced.batches, func(a, b Batch) int { return cmp.Compare(a.Time, b.Time) }).Time
	for _, f := range t.files[change.Bucket] {
		positions := replaced[f.entry.dataID]
		switch {
		case len(positions) == 0:
		case f.dead+int64(len(positions)) == f.entry.rows:
			change.Removed = append(change.Removed, f.names()...)
		default:
			slices.Sort(positions)
			deletes, err := t.writeDeletes(ctx, f, slices.Values(positions), oldest)
			if err != nil {
				return err
			}
			change.Added = append(change.Added, deletes)
		}
	}
	return nil
}

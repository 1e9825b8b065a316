package kvtablet

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
)

const replayBytes = 8 << 20

func (t *Tablet) recover(ctx context.Context) error {
	if err := t.claimManifest(ctx); err != nil {
		return err
	}
	err := t.restore(ctx)
	if errors.Is(err, tablet.ErrDataLoss) && t.o.Log.LogStart() == 0 {
		t.o.Env.log.Warn("rebuilding a primary-key bucket from its changelog", "error", err)
		t.manifest, t.unsettled = manifest{}, true
		err = t.restore(ctx)
	}
	if err != nil {
		return err
	}
	if start, hw := t.o.Log.LogStart(), t.o.Log.HighWatermark(); t.manifest.Offset < start || t.manifest.Offset > hw {
		return fmt.Errorf("%w: snapshot %s is at offset %d, the changelog has %d to %d", tablet.ErrDataLoss, t.o.ManifestKey, t.manifest.Offset, start, hw)
	}
	if t.db, err = t.o.Env.openPebble(t.dir, t.memtable, t.compacted, func(err error) { _ = t.fail(err) }); err != nil {
		return err
	}
	t.applied, t.unpurged = t.manifest.Offset, purged
	if t.manifest.Purged < t.manifest.Offset {
		t.unpurged = t.manifest.Purged
	}
	return t.replay(ctx)
}

// replay applies the durable changes after the snapshot, and puts the others into the prewrite buffer.
func (t *Tablet) replay(ctx context.Context) error {
	hw, end := t.o.Log.HighWatermark(), t.o.Log.LogEnd()
	for at := t.applied; at < end; {
		read, err := t.o.Log.Read(ctx, tablet.ReadRequest{From: at, To: end, MaxBytes: replayBytes, Isolation: tablet.LogEnd})
		if err != nil {
			return err
		}
		for _, b := range read.Batches {
			u, err := t.updateOf(b)
			if err != nil {
				return fmt.Errorf("%w: changelog at offset %d: %w", tablet.ErrDataLoss, b.Header().BaseOffset, err)
			}
			if u.end > hw {
				t.prewrite.push(u)
			} else if err := t.apply(u); err != nil {
				return err
			}
		}
		t.o.Env.counters.ReplayedRows.Add(read.Next - at)
		at = read.Next
	}
	return t.Err()
}

func (t *Tablet) updateOf(b arrowbatch.Batch) (*update, error) {
	h, versions := b.Header(), t.o.Versions()
	if int(h.SchemaID) >= len(versions) {
		return nil, fmt.Errorf("unknown schema id %d", h.SchemaID)
	}
	rows, err := b.Decode(versions[h.SchemaID].Schema)
	if err != nil {
		return nil, err
	}
	var (
		columns []func(int) []byte
		memory  arena
		value   []byte
	)
	for _, column := range rows.Columns() {
		columns = append(columns, rowcodec.Values(column))
	}
	entries, entryOf := distinctKeys(rows, t.o.Table.PrimaryKey)
	for row, change := range b.Changes() {
		e := &entries[entryOf[row]]
		if change == arrowbatch.Delete || change == arrowbatch.UpdateBefore {
			e.value = nil
			if change == arrowbatch.Delete && t.o.Table.VersionedDeletes {
				at := rows.Schema().FieldIndices(t.o.Table.VersionColumn)[0]
				e.value = newTombstone(h.Timestamp, h.SchemaID, len(columns), at, columns[at](row))
			}
			continue
		}
		value = startValue(value[:0], h.SchemaID)
		for _, column := range columns {
			value = rowcodec.AppendCell(value, column(row))
		}
		e.value = memory.copy(value)
	}
	u := newUpdate(entries)
	u.end, u.replacing = h.End(), firstReplacing(h.BaseOffset, b.Changes())
	return u, nil
}

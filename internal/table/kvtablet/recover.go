package kvtablet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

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
	err = cmp.Or(err, t.checkOffset())
	var fallback *Copy
	if errors.Is(err, tablet.ErrDataLoss) && t.o.Fallback != nil {
		fallback = t.o.Fallback
		t.o.Env.log.Warn("restoring a primary-key bucket from a copy of its rows", "offset", fallback.Offset, "error", err)
		t.manifest, t.unsettled = manifest{Offset: fallback.Offset, Purged: fallback.Offset, Rows: new(int64)}, true
		err = cmp.Or(t.restore(ctx), t.checkOffset())
	}
	if err != nil {
		return err
	}
	t.countSnapshotBytes()
	t.o.Env.suspects.Delete(t.o.Name)
	if err := t.openFiles(); err != nil {
		return err
	}
	t.applied, t.unpurged, t.count = t.manifest.Offset, purged, newRowCount(t.manifest.rows())
	if t.manifest.Purged < t.manifest.Offset {
		t.unpurged = t.manifest.Purged
	}
	if fallback == nil {
		return t.replay(ctx)
	}
	if err := t.load(ctx, fallback); err != nil {
		return err
	}
	if err := t.replay(ctx); err != nil {
		return err
	}
	return t.save(ctx, t.snapshot)
}

// openFiles opens Pebble on the restored files, and starts their download if there is one.
func (t *Tablet) openFiles() (err error) {
	fs := t.o.Env.fs
	if t.download != nil {
		fs = downloadFS{FS: fs, download: t.download}
	}
	t.db, err = t.o.Env.openPebble(fs, t.dir, t.bufferBytes, func(err error) { _ = t.fail(err) }, t.compacted, t.filesReplaced)
	if err != nil || t.download == nil {
		return err
	}
	return t.download.start()
}

// checkOffset returns an error unless the changelog continues the manifest.
func (t *Tablet) checkOffset() error {
	if start, hw := t.o.Log.LogStart(), t.o.Log.HighWatermark(); t.manifest.Offset < start || t.manifest.Offset > hw {
		return fmt.Errorf("%w: snapshot %s is at offset %d, the changelog has %d to %d", tablet.ErrDataLoss, t.o.ManifestKey, t.manifest.Offset, start, hw)
	}
	return nil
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

// decode returns the rows of a changelog batch.
func (t *Tablet) decode(b arrowbatch.Batch) (arrow.RecordBatch, error) {
	id := b.Header().SchemaID
	versions := t.o.Versions()
	if int(id) >= len(versions) {
		return nil, fmt.Errorf("unknown schema id %d", id)
	}
	return b.Decode(versions[id].Schema)
}

func (t *Tablet) updateOf(b arrowbatch.Batch) (*update, error) {
	rows, err := t.decode(b)
	if err != nil {
		return nil, err
	}
	if IsRetraction(b.Source()) {
		u := newUpdate(nil)
		u.end = b.Header().End()
		u.replacing = b.Header().BaseOffset
		return u, nil
	}
	h := b.Header()
	h.Timestamp = deleteTimeOf(b.Source(), h.Timestamp)
	u := t.updateOfRows(rows, b.Changes(), h)
	u.keepsExpired = hasDeleteTime(b.Source())
	return u, nil
}

func (t *Tablet) updateOfRows(rows arrow.RecordBatch, changes []byte, h arrowbatch.Header) *update {
	var (
		columns []func(int) []byte
		memory  arena
		value   []byte
		added   int64
	)
	for _, column := range rows.Columns() {
		columns = append(columns, rowcodec.Values(column))
	}
	entries, entryOf := distinctKeys(rows, t.o.Table.PrimaryKey)
	for row, change := range changes {
		e := &entries[entryOf[row]]
		if change == arrowbatch.Delete || change == arrowbatch.UpdateBefore {
			e.value = nil
			added--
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
		added++
	}
	u := newUpdate(entries)
	u.end, u.replacing = h.End(), firstReplacing(h.BaseOffset, changes)
	u.added, u.replayCost = added, replayCost(rows)
	u.uncounted = t.o.Table.VersionedDeletes && slices.Contains(changes, arrowbatch.Delete)
	return u
}

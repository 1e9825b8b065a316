package kvtablet

import "github.com/apache/arrow-go/v18/arrow"

// The work of a replay is measured in bytes of rows, with a surcharge for each change and each batch.
const (
	changeReplayBytes, batchReplayBytes = 64, 2 << 10

	// maxReplayBytes takes about a second to replay. A snapshot for less than minReplayBytes costs more than it saves.
	maxReplayBytes, minReplayBytes = 64 << 20, 4 << 20
	maxNodeReplayBytes             = 2 * maxReplayBytes
)

// minFreedBytes is the least space that is worth a snapshot.
const minFreedBytes = 1 << 20

// worthFreeing bounds the bytes that are written for each byte that is freed.
func worthFreeing(bytes, of int64) bool { return bytes >= max(of/5, minFreedBytes) }

func replayCost(changes arrow.RecordBatch) int64 {
	return int64(BatchBytes(changes)) + changeReplayBytes*changes.NumRows() + batchReplayBytes
}

// ReplayBytes estimates the work of the next open on the changelog, as bytes of wide rows that would take as long.
func (t *Tablet) ReplayBytes() int64 { return t.rows.unsaved.Load() }

// SnapshotDue reports whether a snapshot would shorten a long replay, or free much space. That can change with each write, and when
// [Tablet.FilesReplaced] delivers.
func (t *Tablet) SnapshotDue() bool { return t.rows.replayTooLong() || t.snapshotTooLarge() }

// FilesReplaced delivers a value to one receiver after a compaction.
func (t *Tablet) FilesReplaced() <-chan struct{} { return t.db.filesReplaced }

// snapshotTooLarge reports whether compactions have made the files a fifth smaller than the snapshot, which keeps the replaced ones.
func (t *Tablet) snapshotTooLarge() bool {
	stored := t.snapshots.snapshotBytes.Load()
	if stored < minFreedBytes {
		return false
	}
	var live int64
	err := t.life.use(func() error {
		live = t.db.pebble.Metrics().Total().TablesSize
		return nil
	})
	return err == nil && worthFreeing(stored-live, stored)
}

// replayTooLong reports whether the replay after a crash would take too long: that of this tablet, or that of all in its
// environment, of which this one has at least an average share.
func (r *rowStore) replayTooLong() bool {
	own := r.unsaved.Load()
	if own < minReplayBytes || own >= maxReplayBytes {
		return own >= maxReplayBytes
	}
	e := r.o.Env
	e.mu.Lock()
	defer e.mu.Unlock()
	var total, tablets int64
	for other := range e.tablets {
		if n := other.unsaved.Load(); n >= minReplayBytes {
			total += n
			tablets++
		}
	}
	return total >= maxNodeReplayBytes && own*tablets >= total
}

package kvtablet

import "github.com/apache/arrow-go/v18/arrow"

// The work of a replay is measured in bytes of rows, with a surcharge for each change and each batch.
const (
	changeReplayBytes, batchReplayBytes = 64, 2 << 10

	// maxReplayBytes takes about a second to replay. A snapshot for less than minReplayBytes costs more than it saves.
	maxReplayBytes, minReplayBytes = 64 << 20, 4 << 20
	maxNodeReplayBytes             = 2 * maxReplayBytes
)

func replayCost(changes arrow.RecordBatch) int64 {
	return int64(BatchBytes(changes)) + changeReplayBytes*changes.NumRows() + batchReplayBytes
}

// ReplayBytes estimates the work of the next open on the changelog, as bytes of wide rows that would take as long.
func (t *Tablet) ReplayBytes() int64 { return t.unsaved.Load() }

// SnapshotDue reports whether the replay after a crash would take too long: that of this tablet, or that of all in its
// environment, of which this one has at least an average share.
func (t *Tablet) SnapshotDue() bool {
	own := t.ReplayBytes()
	if own < minReplayBytes || own >= maxReplayBytes {
		return own >= maxReplayBytes
	}
	e := t.o.Env
	e.mu.Lock()
	defer e.mu.Unlock()
	var total, tablets int64
	for other := range e.tablets {
		if n := other.ReplayBytes(); n >= minReplayBytes {
			total += n
			tablets++
		}
	}
	return total >= maxNodeReplayBytes && own*tablets >= total
}

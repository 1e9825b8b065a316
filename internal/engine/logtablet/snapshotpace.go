package logtablet

import (
	"context"
	"time"

	"golang.org/x/time/rate"
)

// A tablet's owner takes a snapshot after so much data or time, if the rate of snapshots allows. It shortens the replay after a crash.
const (
	SnapshotBytes    = 64 << 20
	SnapshotInterval = 10 * time.Minute
)

// The metadata log carries every writer snapshot to every node, and etcd keeps it in its history.
const (
	snapshotBytesPerSecond = 8 << 10
	snapshotBurstBytes     = 4 << 20
	// snapshotOverhead estimates what a command costs beside its value.
	snapshotOverhead = 128
)

// NewSnapshotRate returns the limit that a node's tablets share as [Options.SnapshotRate]: 28 MiB an hour.
func NewSnapshotRate() *rate.Limiter {
	return rate.NewLimiter(snapshotBytesPerSecond, snapshotBurstBytes)
}

// SnapshotPast takes a snapshot if the stored one is below offset and [Options.SnapshotRate] allows it now. Otherwise the
// tablet keeps its place in the queue for a later call. It returns up to where, at most offset, a trim needs no snapshot.
func (t *Tablet) SnapshotPast(ctx context.Context, offset int64) (covered int64, err error) {
	if t.SnapshotOffset() < min(offset, t.LogEnd()) && t.takeTurn() {
		err = t.Snapshot(ctx)
	}
	return min(offset, t.SnapshotOffset()), err
}

// SnapshotOffset returns where the stored snapshot was taken. An open replays the batches from there on.
func (t *Tablet) SnapshotOffset() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.saved.Offset
}

// takeTurn reserves the bytes of a snapshot like the last one, and reports whether the reservation has become due.
func (t *Tablet) takeTurn() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.o.Now()
	if t.turn.IsZero() {
		t.turn = t.reserve(now)
	}
	if now.Before(t.turn) {
		return false
	}
	t.turn = time.Time{}
	return true
}

// reserve charges the bytes of a snapshot like the last one to [Options.SnapshotRate], and returns when the rate allows them.
func (t *Tablet) reserve(now time.Time) time.Time {
	limit, allowed := t.o.SnapshotRate, now
	if limit == nil {
		return now
	}
	for left := snapshotOverhead + int(t.storedBytes.Load()); left > 0; left -= limit.Burst() {
		allowed = now.Add(limit.ReserveN(now, min(left, limit.Burst())).DelayFrom(now))
	}
	return allowed
}

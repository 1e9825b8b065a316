package logtablet

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// Retention bounds a log. A field that is zero or less is no bound.
type Retention struct {
	// Age is measured from a batch's commit time.
	Age time.Duration
	// SinceMs, in ms since 1970, replaces earlier commit times for Age.
	SinceMs int64
	// Bytes is how much of the newest data is kept at least.
	Bytes int64
	// CopyAge is Age for the rows that are also stored elsewhere. Only the tablet's owner knows those, so it applies this bound.
	CopyAge time.Duration
	// From is an offset below which the tablet's owner has removed the rows already, although they are still stored.
	From int64
}

// Retention is checked ten times per retention period, within these bounds.
const MinRetentionInterval, MaxRetentionInterval = time.Second, 5 * time.Minute

// Interval returns the time between two checks of the retention.
func (r Retention) Interval() time.Duration {
	shortest := MaxRetentionInterval
	for _, age := range []time.Duration{r.Age, r.CopyAge} {
		if age > 0 {
			shortest = min(shortest, max(age/10, MinRetentionInterval))
		}
	}
	return shortest
}

// HasExpired reports whether a batch with a commit time, in ms since 1970, is beyond Age.
func (r Retention) HasExpired(commitMs int64, now time.Time) bool {
	return r.Age > 0 && max(commitMs, r.SinceMs) < now.Add(-r.Age).UnixMilli()
}

// IsExceededBy reports whether a log of that size is trimmed without waiting for the next check.
func (r Retention) IsExceededBy(bytes int64) bool { return r.Bytes > 0 && bytes-r.Bytes > r.Bytes/8 }

// Trim moves the log start up to offset, durably. An offset above the high watermark is an [ErrOffsetOutOfRange].
func (t *Tablet) Trim(ctx context.Context, offset int64) error {
	start, hw := t.LogStart(), t.HighWatermark()
	if offset <= start { // the caller may have taken offset from a stale high watermark
		return t.barrier().Wait(ctx)
	}
	if offset > hw {
		return OutOfRange(offset, start, hw)
	}
	if t.IsMoved() {
		return fmt.Errorf("%w: this partition of an old table was passed on to a later table; trim it there", ErrInvalid)
	}
	t.mu.Lock()
	covered := t.saved.Offset >= offset
	t.mu.Unlock()
	if !covered { // the next open could not replay the trimmed batches
		if err := t.Snapshot(ctx); err != nil {
			return err
		}
	}
	if err := t.stream.Trim(ctx, offset); err != nil {
		return translate(err)
	}
	t.o.Counters.TrimmedRows.Add(offset - start)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sizes.trim(offset)
	return nil
}

// Retain trims what the retention no longer keeps, as far as [Tablet.SnapshotPast] allows.
func (t *Tablet) Retain(ctx context.Context, r Retention) error {
	offset, err := t.RetentionOffset(ctx, r)
	if err != nil {
		return err
	}
	return t.RetainFrom(ctx, offset)
}

// RetainFrom trims what lies below offset, as far as [Tablet.SnapshotPast] allows.
func (t *Tablet) RetainFrom(ctx context.Context, offset int64) (err error) {
	if offset > t.LogStart() {
		offset, err = t.SnapshotPast(ctx, offset)
	}
	if err != nil {
		return err
	}
	if offset <= t.LogStart() {
		return t.Err()
	}
	return t.Trim(ctx, offset)
}

// RetentionOffset returns the first offset that the retention keeps.
func (t *Tablet) RetentionOffset(ctx context.Context, r Retention) (int64, error) {
	keep, hw := t.LogStart(), t.HighWatermark()
	keep = max(keep, min(hw, r.From))
	t.mu.Lock()
	if r.Bytes > 0 {
		keep = max(keep, min(hw, t.sizes.keeping(r.Bytes)))
	}
	now := t.o.Now()
	t.noteEndLocked(now)
	if cutoffMs := now.Add(-r.Age).UnixMilli(); r.Age > 0 && r.SinceMs < cutoffMs {
		keep = max(keep, min(hw, t.sightings.offsetBefore(cutoffMs)))
	}
	oldest := t.oldest
	t.mu.Unlock()
	if r.Age <= 0 || keep == hw {
		return keep, nil
	}
	if oldest.offset != keep { // remembered, so that a log with nothing to expire costs no reads
		h, err := t.probe(ctx, keep)
		if err != nil {
			return 0, err
		}
		oldest.offset, oldest.end, oldest.timestamp = keep, h.End(), h.Timestamp
		t.mu.Lock()
		t.oldest = oldest
		t.mu.Unlock()
	}
	if r.HasExpired(oldest.timestamp, now) {
		return t.searchTimestamp(ctx, now.Add(-r.Age).UnixMilli(), oldest.end, t.HighWatermark())
	}
	return keep, nil
}

// HeldFrom returns the first offset from one on that is among about the newest bytes of the log. Without bytes that is the log's end.
func (t *Tablet) HeldFrom(from, bytes int64) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if bytes <= 0 {
		return t.sizes.end().Offset
	}
	return max(from, t.sizes.keeping(bytes))
}

// FirstCommittedWith returns the first retained offset that has the same commit time as a durable one.
func (t *Tablet) FirstCommittedWith(ctx context.Context, offset int64) (int64, error) {
	h, err := t.probe(ctx, offset)
	if err != nil || h.BaseOffset <= t.LogStart() {
		return t.LogStart(), err
	}
	before, err := t.probe(ctx, h.BaseOffset-1)
	if err != nil || before.Timestamp < h.Timestamp {
		return h.BaseOffset, err
	}
	return t.searchTimestamp(ctx, h.Timestamp, t.LogStart(), before.BaseOffset)
}

// Size returns the bytes of the retained batches as they were appended. After a trim it is an estimate.
func (t *Tablet) Size() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sizes.end().Bytes - t.sizes[0].Bytes
}

// countedBytes is what a batch adds to [Tablet.Size]. A Kafka batch counts as it does on disk, so that a limit in bytes keeps the same
// records. A filler counts one byte, by which a snapshot is known to lack it.
func countedBytes(b arrowbatch.Batch) int {
	if b.IsKafka() {
		return max(len(b.Kafka()), 1)
	}
	return len(b)
}

// mark says how many bytes were appended before an offset.
type mark struct {
	Offset int64 `json:"o"`
	Bytes  int64 `json:"b"`
}

// sizes samples the log from its start to its end, about evenly by bytes.
type sizes []mark

const maxMarks = 128

func (s sizes) end() mark { return s[len(s)-1] }

func (s *sizes) add(end int64, size int) {
	next := mark{end, s.end().Bytes + int64(size)}
	if len(*s) >= maxMarks {
		kept := (*s)[:1]
		step := (next.Bytes - kept[0].Bytes) / (maxMarks / 2)
		for _, m := range (*s)[1:] {
			if m.Bytes-kept.end().Bytes > step {
				kept = append(kept, m)
			}
		}
		*s = kept
	}
	*s = append(*s, next)
}

func (s *sizes) trim(start int64) {
	for len(*s) > 1 && (*s)[1].Offset <= start {
		*s = (*s)[1:]
	}
	if m := *s; len(m) > 1 && m[0].Offset < start {
		share := float64(start-m[0].Offset) / float64(m[1].Offset-m[0].Offset)
		m[0] = mark{start, m[0].Bytes + int64(share*float64(m[1].Bytes-m[0].Bytes))}
	}
}

// keeping returns the highest sampled offset that has at least the given bytes after it.
func (s sizes) keeping(bytes int64) (offset int64) {
	for _, m := range s {
		if s.end().Bytes-m.Bytes >= bytes {
			offset = m.Offset
		}
	}
	return offset
}

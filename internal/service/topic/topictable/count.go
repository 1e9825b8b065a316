package topictable

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"weak"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// maxDenseRanges bounds what is remembered of a partition.
const maxDenseRanges = 64

// Count implements [tableservice.Counter]. It takes the number from offsets where each is known to be a row, and otherwise from
// batch headers.
func (l topicLog) Count(ctx context.Context, from, to int64) (rows, next int64, err error) {
	if l.log.Dense(from) {
		return to - from, to, nil
	}
	epoch := l.log.Offsets().LeaderEpoch
	if end := min(l.dense.end(l.log, epoch, from), to); end > from {
		return end - from, end, nil
	}
	rows, next, err = l.countHeaders(ctx, from, to)
	if err == nil && rows > 0 && rows == next-from {
		l.dense.add(l.log, epoch, offsetRange{from, next})
	}
	return rows, next, err
}

func (l topicLog) countHeaders(ctx context.Context, from, to int64) (rows, next int64, err error) {
	read, err := l.log.Read(ctx, from, partition.ReadCommitted, maxFetchBytes, true)
	if err != nil {
		return 0, from, translate(err)
	}
	headers, err := read.Records.Headers()
	read.Records.Release()
	if err != nil {
		return 0, from, translate(err)
	}
	aborts := newAborts(read.Aborted)
	next = from
	for _, h := range headers {
		start, end := max(h.BaseOffset, from), min(h.NextOffset(), to)
		switch {
		case start >= to:
			return rows, to, nil
		case aborts.hides(h):
		case h.Count == h.LastOffsetDelta+1:
			rows += end - start
		case start == h.BaseOffset && end == h.NextOffset():
			rows += int64(h.Count)
		default: // only the records of a compacted batch tell which of them are in the range
			return rows, next, nil
		}
		next = end
	}
	return rows, next, nil
}

type offsetRange struct{ from, to int64 }

// denseRanges remembers where the headers of a log on disk have shown a row at every offset. Committed records change only by
// compaction, or by a truncation while another node leads.
type denseRanges struct {
	mu    sync.Mutex
	byLog map[weak.Pointer[partition.Log]]denseLog
}

type denseLog struct {
	leaderEpoch int32
	ranges      []offsetRange // that do not touch
}

// end returns the end of the dense range that begins at an offset, which is that offset if none is known.
func (d *denseRanges) end(l *partition.Log, leaderEpoch int32, from int64) int64 {
	if files := l.Segments(); files == nil || from < files.GapsBelow() {
		return from
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	known := d.byLog[weak.Make(l)]
	for _, r := range known.ranges {
		if known.leaderEpoch == leaderEpoch && r.from <= from && from < r.to {
			return r.to
		}
	}
	return from
}

func (d *denseRanges) add(l *partition.Log, leaderEpoch int32, added offsetRange) {
	key := weak.Make(l)
	d.mu.Lock()
	defer d.mu.Unlock()
	known, exists := d.byLog[key]
	if !exists {
		runtime.AddCleanup(l, d.forget, key)
	}
	if known.leaderEpoch != leaderEpoch {
		known = denseLog{leaderEpoch: leaderEpoch}
	}
	var ranges []offsetRange
	for _, r := range known.ranges {
		if r.to < added.from || added.to < r.from {
			ranges = append(ranges, r)
		} else {
			added = offsetRange{min(r.from, added.from), max(r.to, added.to)}
		}
	}
	known.ranges = append(slices.Delete(ranges, 0, max(len(ranges)+1-maxDenseRanges, 0)), added)
	d.byLog[key] = known
}

func (d *denseRanges) forget(key weak.Pointer[partition.Log]) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.byLog, key)
}

func newDenseRanges() *denseRanges {
	return &denseRanges{byLog: map[weak.Pointer[partition.Log]]denseLog{}}
}

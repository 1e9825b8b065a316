package tier

import (
	"context"
	"fmt"
	"slices"
	"sort"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// Read implements [partition.Tier]. It returns batches of one chunk, or of one block if the reader is sequential.
func (m *Manager) Read(ctx context.Context, l *partition.Log, from, to int64, maxBytes int,
) (partition.Records, []partition.AbortedTxn, error) {
	r := m.replica(l)
	for from < l.Segments().LocalLogStart() {
		segments, err := r.covering(ctx, from, from+1)
		if err != nil {
			return partition.Records{}, nil, err
		}
		s := segments[0]
		x, err := readcache.Get(ctx, m.cache, r.indexRequest(s))
		if err != nil {
			return partition.Records{}, nil, err
		}
		i := sort.Search(len(x.chunks), func(i int) bool { return x.chunks[i].End > from })
		if i == len(x.chunks) { // a gap from a time when the topic was compacted
			from = s.end
			continue
		}
		data, release, err := r.chunksAt(ctx, segments, x, i, maxBytes)
		if err != nil {
			return partition.Records{}, nil, err
		}
		records, next, err := partition.LendRecords(data, from, to, maxBytes, release)
		return records, x.abortedIn(from, next), err
	}
	read, err := l.Read(ctx, from, partition.ReadCommitted, maxBytes, true) // the gap ends on the local disk
	return read.Records, read.Aborted, err
}

// SegmentAge is called by [partition.Log.SegmentAge].
func (m *Manager) SegmentAge(ctx context.Context, l *partition.Log, offset int64) (end, newestMs int64, err error) {
	segments, err := m.replica(l).covering(ctx, offset, offset+1)
	if err != nil {
		return 0, 0, err
	}
	return segments[0].end, segments[0].maxTimestamp, nil
}

func (x *index) abortedIn(from, to int64) []partition.AbortedTxn {
	aborted := []partition.AbortedTxn{}
	for _, t := range x.aborted {
		if t.LastOffset >= from && t.FirstOffset < to {
			aborted = append(aborted, partition.AbortedTxn{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset})
		}
	}
	return aborted
}

// covering returns the segments from the one that holds offset from, or an error if [from, to) has a hole.
func (r *replica) covering(ctx context.Context, from, to int64) ([]segment, error) {
	f := r.manifest.Load()
	if f == nil || f.reach(from) < to {
		type listingKey struct {
			replica *replica
			stale   *manifest
			from    int64
		}
		var err error
		f, err = readcache.Get(ctx, r.manager.cache, readcache.Request[*manifest]{
			Key: listingKey{r, f, from}, Done: r.log.Wake,
			Load: func(ctx context.Context) (*manifest, int64, error) { return r.listCovering(ctx, from, to) },
		})
		if err != nil {
			return nil, err
		}
	}
	return f.from(from), nil
}

// listCovering lists the store again. It keeps the old manifest if the new one is no better, so that the reader, whose
// cache key names the old one, gets the error.
func (r *replica) listCovering(ctx context.Context, from, to int64) (*manifest, int64, error) {
	f, err := r.load(ctx)
	if err != nil {
		return nil, 0, err
	}
	if missing := f.reach(from); missing < to {
		return nil, 0, r.missingError(f, missing)
	}
	r.manifest.Store(f)
	return f, int64(len(f.objects)) * 256, nil
}

// missingError explains why no object serves an offset. The records may be intact, so it does not advise deleting them.
func (r *replica) missingError(f *manifest, offset int64) error {
	const remedy = "let another replica lead, with `tidemark cluster elect` or by stopping this node"
	for _, s := range f.objects {
		if s.base <= offset && offset < s.end {
			return fmt.Errorf("offset %d is in the object %s, but its leader epoch %d does not fit this replica's log: %s",
				offset, s.key, s.epoch, remedy)
		}
	}
	return fmt.Errorf("offset %d is neither on disk nor in the object store under %s: restore the object, or if another node "+
		"has the records, %s", offset, r.manager.objectPrefix(r.key), remedy)
}

// Find implements [partition.Tier]. It usually reads one index and one chunk, and nothing if ts is newer than the tier.
func (m *Manager) Find(ctx context.Context, l *partition.Log, ts int64) (found kafkalog.TimestampOffset, ok bool, err error) {
	r := m.replica(l)
	local, start := l.Segments().LocalLogStart(), l.Segments().LogStart()
	segments, err := r.covering(ctx, start, local)
	if err != nil {
		return found, false, err
	}
	segments = segments[:sort.Search(len(segments), func(i int) bool { return segments[i].base >= local })]
	if ts == partition.MaxTimestamp {
		if ts, err = r.maxTimestamp(ctx, segments, start); err != nil || ts < 0 {
			return found, false, err
		}
	}
	return r.search(ctx, segments, start, ts)
}

// maxTimestamp returns the largest timestamp of the records from the log start on, or -1. It looks into a segment or a chunk
// only if its own largest timestamp may be that of a deleted record.
func (r *replica) maxTimestamp(ctx context.Context, segments []segment, start int64) (int64, error) {
	largest := int64(-1)
	for _, s := range slices.Backward(segments) {
		if s.base >= start || s.maxTimestamp <= largest {
			largest = max(largest, s.maxTimestamp)
			continue
		}
		x, err := readcache.Get(ctx, r.manager.cache, r.indexRequest(s))
		if err != nil {
			return -1, err
		}
		retained := x.chunks[sort.Search(len(x.chunks), func(i int) bool { return x.chunks[i].End > start }):]
		for i, c := range slices.Backward(retained) {
			if i > 0 || c.MaxTimestamp <= largest {
				largest = max(largest, c.MaxTimestamp)
				continue
			}
			data, err := readcache.Get(ctx, r.manager.cache, r.chunkRequest(s, x, c))
			if err != nil {
				return -1, err
			}
			if largest, err = maxTimestampInChunk(data, start, largest); err != nil {
				return -1, err
			}
		}
	}
	return largest, nil
}

// maxTimestampInChunk raises largest to the timestamps of the records from start on.
func maxTimestampInChunk(data []byte, start, largest int64) (_ int64, err error) {
	for len(data) > 0 && err == nil {
		var b batch.Batch
		b, data, err = batch.Next(data)
		if err != nil || b.NextOffset() <= start || b.MaxTimestamp() <= largest {
			continue
		}
		err = b.Scan(batch.Limits{}, func(record batch.RecordInfo) bool {
			if record.Offset >= start {
				largest = max(largest, record.Timestamp)
			}
			return true
		})
	}
	return largest, err
}

func (r *replica) search(ctx context.Context, segments []segment, start, ts int64) (none kafkalog.TimestampOffset, _ bool, _ error) {
	for _, s := range segments {
		if s.maxTimestamp < ts {
			continue
		}
		x, err := readcache.Get(ctx, r.manager.cache, r.indexRequest(s))
		if err != nil {
			return none, false, err
		}
		for _, c := range x.chunks {
			if c.MaxTimestamp < ts || c.End <= start {
				continue
			}
			data, err := readcache.Get(ctx, r.manager.cache, r.chunkRequest(s, x, c))
			if err != nil {
				return none, false, err
			}
			if found, ok, err := searchChunk(data, start, ts); ok || err != nil {
				return found, ok, err
			}
		}
	}
	return none, false, nil
}

func searchChunk(data []byte, start, ts int64) (found kafkalog.TimestampOffset, ok bool, err error) {
	for len(data) > 0 && !ok && err == nil {
		var b batch.Batch
		if b, data, err = batch.Next(data); err != nil || b.MaxTimestamp() < ts {
			continue
		}
		err = b.Scan(batch.Limits{}, func(record batch.RecordInfo) bool {
			found = kafkalog.TimestampOffset{Offset: record.Offset, Timestamp: record.Timestamp}
			ok = record.Timestamp >= ts && record.Offset >= start
			return !ok
		})
	}
	return found, ok, err
}

// End implements [partition.Tier].
func (m *Manager) End(l *partition.Log) int64 {
	c, _, _ := m.checkpoint(checkpointKey(l)) // maintenance reports a corrupt checkpoint
	return c.end
}

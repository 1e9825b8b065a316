package tier

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"sort"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/readcache"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/partition"
)

// A sequential reader is served by runs of chunks, because a store delivers a large range at about half the cost for each
// byte. Other readers, and all of them when the cache is full, load single chunks.
const (
	runChunks = 8
	runsAhead = 5
)

// rangeKey names an index, a chunk or a run in the cache.
type rangeKey struct {
	object         string
	position, size int64
}

func keyOf(s segment, chunks ...chunk) rangeKey {
	first, last := chunks[0], chunks[len(chunks)-1]
	return rangeKey{s.key, first.Position, last.Position + int64(last.Bytes) - first.Position}
}

// run returns the run that chunk i belongs to.
func (x *index) run(i int) []chunk {
	i -= i % runChunks
	return x.chunks[i:min(i+runChunks, len(x.chunks))]
}

// Read implements [partition.Tier]. It returns batches of one chunk.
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
		data, err := r.chunkAt(ctx, segments, x, i)
		if err != nil {
			return partition.Records{}, nil, err
		}
		records, next, err := partition.SliceRecords(data, from, to, maxBytes)
		return records, x.abortedIn(from, next), err
	}
	read, err := l.ReadContext(ctx, from, partition.ReadCommitted, maxBytes, true) // the gap ends on the local disk
	return read.Records, read.Aborted, err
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
		f, err = readcache.Get(ctx, r.cache, readcache.Request[*manifest]{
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
		return nil, 0, fmt.Errorf("offset %d is neither on disk nor in the object store under %s: restore the object, "+
			"or skip it with `tidemark topic delete-records`", missing, r.objectPrefix(r.key))
	}
	r.manifest.Store(f)
	return f, int64(len(f.objects)) * 256, nil
}

// chunkAt returns chunk i of the first segment, and reads ahead if the reader is sequential.
func (r *replica) chunkAt(ctx context.Context, segments []segment, x *index, i int) ([]byte, error) {
	s, c, run := segments[0], x.chunks[i], x.run(i)
	if r.cache.Has(keyOf(s, run...)) || i > 0 && (r.cache.Has(keyOf(s, x.chunks[i-1])) || r.cache.Has(keyOf(s, x.run(i-1)...))) {
		r.prefetch(segments, i)
	}
	if r.cache.Has(keyOf(s, run...)) && !r.cache.Has(keyOf(s, c)) {
		request := r.chunkRequest(s, run...)
		request.Keep = c != run[len(run)-1]
		data, err := readcache.Get(ctx, r.cache, request)
		if err == nil {
			return data[c.Position-run[0].Position:][:c.Bytes], nil
		}
		if errors.Is(err, ctx.Err()) { // after a failure the chunk alone may still be good
			return nil, err
		}
	}
	return readcache.Get(ctx, r.cache, r.chunkRequest(s, c))
}

// prefetch starts the loads of the runs from chunk i of the first segment on, into the segments that follow.
func (r *replica) prefetch(segments []segment, i int) {
	left, local := runsAhead, r.log.Segments().LocalLogStart()
	i = (i + runChunks/2) / runChunks * runChunks // not a run that is mostly behind the reader
	for _, s := range segments {
		if left <= 0 || s.base >= local {
			return
		}
		x, ok := readcache.Prefetch(r.cache, r.indexRequest(s))
		if !ok {
			left -= int(s.bytes/(runChunks*chunkBytes)) + 1
		}
		for ; ok && i < len(x.chunks) && left > 0; i, left = i+runChunks, left-1 {
			readcache.Prefetch(r.cache, r.chunkRequest(s, x.run(i)...))
		}
		i = 0
	}
}

func (r *replica) indexRequest(s segment) readcache.Request[*index] {
	return rangeRequest(r, rangeKey{s.key, s.bytes, s.indexBytes}, func(b []byte) (*index, error) {
		return decodeIndex(b, s.bytes)
	})
}

// chunkRequest loads consecutive chunks with one GET.
func (r *replica) chunkRequest(s segment, chunks ...chunk) readcache.Request[[]byte] {
	key := keyOf(s, chunks...)
	return rangeRequest(r, key, func(b []byte) ([]byte, error) {
		for _, c := range chunks {
			if sum := crc32.Checksum(b[c.Position-key.position:][:c.Bytes], castagnoli); sum != c.CRC {
				return nil, fmt.Errorf("corrupt chunk: checksum %08x instead of %08x", sum, c.CRC)
			}
		}
		return b, nil
	})
}

func rangeRequest[V any](r *replica, key rangeKey, parse func([]byte) (V, error)) readcache.Request[V] {
	size := key.size
	load := func(ctx context.Context) (value V, _ int64, err error) {
		b := make([]byte, size)
		err = r.call(ctx, func(ctx context.Context, store objstore.Store) error {
			return store.ReadRange(ctx, key.object, b, key.position)
		})
		if err != nil {
			return value, 0, err
		}
		r.o.Events.Read(size)
		if value, err = parse(b); err != nil {
			err = fmt.Errorf("object %s at byte %d: %w", key.object, key.position, err)
		}
		return value, size, err
	}
	return readcache.Request[V]{Key: key, Size: size, Load: load, Done: r.log.Wake}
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
	if ts != partition.MaxTimestamp {
		return r.search(ctx, segments, start, ts)
	}
	// The first segment's largest timestamp may be that of a deleted record.
	for skip := 0; skip < min(2, len(segments)) && !ok && err == nil; skip++ {
		ts = 0
		for _, s := range segments[skip:] {
			ts = max(ts, s.maxTimestamp)
		}
		found, ok, err = r.search(ctx, segments, start, ts)
	}
	return found, ok, err
}

func (r *replica) search(ctx context.Context, segments []segment, start, ts int64) (none kafkalog.TimestampOffset, _ bool, _ error) {
	for _, s := range segments {
		if s.maxTimestamp < ts {
			continue
		}
		x, err := readcache.Get(ctx, r.cache, r.indexRequest(s))
		if err != nil {
			return none, false, err
		}
		for _, c := range x.chunks {
			if c.MaxTimestamp < ts || c.End <= start {
				continue
			}
			data, err := readcache.Get(ctx, r.cache, r.chunkRequest(s, c))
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

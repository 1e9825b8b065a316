package tier

import (
	"context"
	"slices"
	"sort"
	"time"

	"github.com/tidemark-io/tidemark/batch"
)

// defaultEraseAfter keeps a partition that is trimmed all the time from being copied all the time.
const defaultEraseAfter = 30 * time.Minute

// eraseDeleted replaces the object that holds the recorded log start by one that begins there.
func (p *pass) eraseDeleted(ctx context.Context, f *manifest) (*manifest, error) {
	r := p.replica
	saved, _, err := r.manager.checkpoint(r.key)
	start := min(saved.start, p.files.LogStart())
	if err != nil || len(f.from(start)) == 0 {
		return f, err
	}
	first := f.from(start)[0]
	objects := slices.Clone(f.objects)
	if first.base < start {
		if r.trimmed.key != first.key {
			r.trimmed.key = first.key
			r.trimmed.sinceMs = p.nowMs
		}
		if p.nowMs-r.trimmed.sinceMs < r.manager.o.EraseAfter.Milliseconds() {
			return f, nil
		}
		if first, err = r.copyFrom(ctx, first, start); err != nil {
			r.manifest.Store(r.newManifest(0, f.objects)) // the object may exist all the same: list again
			return f, err
		}
		objects = withSegment(objects, first)
	}
	isReplaced := func(s segment) bool { return s.base < first.base && s.end == first.end && s.epoch == first.epoch }
	if first.base > start || !slices.ContainsFunc(objects, isReplaced) {
		return f, nil
	}
	version, err := r.save(ctx, saved) // so that the other replicas list the store again
	if err != nil {
		return f, err
	}
	r.manifest.Store(r.newManifest(version, objects))
	replaced := slices.DeleteFunc(slices.Clone(objects), func(s segment) bool { return !isReplaced(s) })
	if err := r.manager.deleteObjects(ctx, replaced); err != nil {
		return r.manifest.Load(), err
	}
	f = r.newManifest(version, slices.DeleteFunc(slices.Clone(objects), isReplaced))
	r.manifest.Store(f)
	return f, nil
}

// copyFrom stores an object again, without the batches that end below an offset.
func (r *replica) copyFrom(ctx context.Context, old segment, start int64) (segment, error) {
	x, _, err := r.indexRequest(old).Load(ctx)
	if err != nil {
		return old, err
	}
	chunks := x.chunks[sort.Search(len(x.chunks), func(i int) bool { return x.chunks[i].End > start }):]
	read := func(c chunk) ([]byte, error) {
		data, _, err := r.chunkRequest(old, x, c).Load(ctx)
		for err == nil && len(data) > 0 {
			b, rest, nextErr := batch.Next(data)
			if nextErr != nil || b.NextOffset() > start {
				return data, nextErr
			}
			data = rest
		}
		return data, err
	}
	s := segment{base: start, end: old.end, epoch: old.epoch, maxTimestamp: old.maxTimestamp}
	if len(chunks) > 0 {
		data, err := read(chunks[0])
		if err != nil {
			return old, err
		}
		s.bytes = int64(len(data)) + old.bytes - chunks[0].limit()
	}
	s = r.withKey(s)
	copied := &index{version: indexVersion, aborted: x.aborted, epochs: x.epochs, snapshot: x.snapshot}
	return r.put(ctx, s, copied, func() ([]byte, chunk, error) {
		data, err := read(chunks[len(copied.chunks)])
		if err != nil {
			return nil, chunk{}, err
		}
		c, err := describeChunk(data)
		return data, c, err
	})
}

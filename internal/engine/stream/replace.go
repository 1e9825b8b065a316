package stream

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// Filter returns the payload of the record that takes the place of r in [Stream.Replace], or nil to remove r. The new record
// covers the offsets from the given one to the end of r: its own, and those of the records that were removed before it. If
// required is set, r ends an object or a gap as long as a record can cover, and must not be removed.
//
// The payload of r must not be changed. The result is copied before the next call.
type Filter func(r format.Record, from int64, required bool) ([]byte, error)

// Replace rewrites the objects that hold the stream's records below end, which is at most [Stream.Confirm]. The filter gets the
// records of those objects in order, from the stream's start on, so the last ones may lie beyond end. Offsets do not change.
//
// Records that are not in objects yet are uploaded first, and objects that other streams share are split. Neighbouring objects
// become one; a single one in which nothing changes stays. They are replaced oldest first and each atomically, so after an
// error or a crash a prefix of the stream is replaced. Appends and reads continue. A read that begins after Replace has returned
// gets no replaced record, and their objects are deleted after [Config].GCGrace.
//
// Calls for one stream run one after the other. Errors are the filter's, those of [Stream.Fetch] and of the catalog.
func (s *Stream) Replace(ctx context.Context, end int64, filter Filter) error {
	if confirm := s.Confirm(); end > confirm {
		return &OffsetRangeError{Stream: s.id, Want: end, Low: s.Start(), High: confirm}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.fetches, cancel)()
	if err := s.replacing.take(ctx); err != nil {
		return cmp.Or(s.Err(), err)
	}
	defer s.replacing.give()
	if err := s.replace(ctx, end, filter); err != nil {
		return cmp.Or(s.Err(), s.engine.compactionFailed(err))
	}
	return nil
}

func (s *Stream) replace(ctx context.Context, end int64, filter Filter) error {
	c := s.engine.compact
	s.ExpectReplace(end)
	defer s.ExpectReplace(0)
	if s.committedEnd() < end {
		if err := s.engine.uploader.force(ctx); err != nil {
			return err
		}
	}
	if err := c.splitShared(ctx, s.id, end, s.engine.expectedReplacements()); err != nil {
		return err
	}
	release, err := c.reserve(ctx, s.id)
	if err != nil {
		return err
	}
	defer release()
	v, leads := c.viewStream(s.id)
	if !leads || !v.Opened || v.Epoch != s.epoch {
		return fmt.Errorf("%w: stream %d is no longer open in epoch %d", catalog.ErrStreamFenced, s.id, s.epoch)
	}
	for _, group := range replaceGroups(v, end, c.config.replaceBytes) {
		r := replacement{compactor: c, view: v, sources: group, filter: filter, begun: time.Now()}
		// Before the commit, so that no read joins a new record to an old one; after it, for the readers that began in between.
		s.engine.reader.invalidate(s.id, r.end())
		err := r.run(ctx)
		s.engine.reader.invalidate(s.id, r.end())
		if err != nil {
			return err
		}
	}
	return nil
}

// ExpectReplace announces a [Stream.Replace] up to end, or with 0 withdraws it. When shared objects are split for one stream,
// all announced streams leave them too, so that they are rewritten once and not for each. It never blocks.
func (s *Stream) ExpectReplace(end int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.expectedReplace = end
}

// expectedReplacements returns the offsets of [Stream.ExpectReplace].
func (e *Engine) expectedReplacements() map[catalog.StreamID]int64 {
	ends := map[catalog.StreamID]int64{}
	for _, s := range e.openStreams() {
		s.mu.Lock()
		if s.mu.expectedReplace > 0 {
			ends[s.id] = s.mu.expectedReplace
		}
		s.mu.Unlock()
	}
	return ends
}

// reserve keeps the passes over a stream's objects away from it until release is called. It waits for one that is running.
func (c *compactor) reserve(ctx context.Context, s catalog.StreamID) (release func(), err error) {
	if err := c.objectTurn.take(ctx); err != nil {
		return nil, err
	}
	defer c.objectTurn.give()
	owner := new(int) // an earlier opening of the stream may still be releasing it
	c.reserved.Store(s, owner)
	return func() { c.reserved.CompareAndDelete(s, owner) }, nil
}

// replaceGroups cuts the live objects that begin below end into runs that become one object each.
func replaceGroups(v streamView, end, maxBytes int64) (groups [][]catalog.StreamObjectState) {
	var size int64
	for _, o := range v.live() {
		if o.Start >= end || v.Start >= end {
			break
		}
		last := len(groups) - 1
		if last < 0 || size+o.Size > maxBytes || len(groups[last]) == maxGroup || !format.Spans(groups[last][0].Start, o.End) {
			groups = append(groups, nil)
			size = 0
			last++
		}
		groups[last] = append(groups[last], o)
		size += o.Size
	}
	return groups
}

// replacement filters neighbouring objects of a stream into one.
type replacement struct {
	*compactor
	view    streamView
	sources []catalog.StreamObjectState
	filter  Filter
	begun   time.Time

	next      int64           // where the next record of the output begins
	unchanged []planBlock     // the first blocks, while there is no reason to write
	out       *objectCopier   // nil until there is one
	block     []format.Record // not given to out yet
	blockSize int             // of their payloads
}

func (r *replacement) end() int64 { return r.sources[len(r.sources)-1].End }

func (r *replacement) run(ctx context.Context) error {
	blocks, err := r.liveBlocks(ctx)
	if err != nil {
		return err
	}
	size, err := r.write(ctx, blocks)
	if r.out == nil {
		return err
	}
	if err != nil {
		r.out.abort()
		r.discardUnless(ctx, err, r.out.id)
		return err
	}
	change := catalog.StreamCompaction{
		Object: r.out.id, Size: size, Stream: r.view.ID, Epoch: r.view.Epoch, Start: r.out.index[0].Start, End: r.end(),
	}
	for _, o := range r.sources {
		operation := catalog.Delete
		if o.Attributes.IsComposite() {
			operation = catalog.DeepDelete
		}
		change.Sources = append(change.Sources, o.Object)
		change.Operations = append(change.Operations, operation)
	}
	return r.commitObjects(ctx, "replace", change, moved{planOutput{blocks: blocks}.bytes(), size, r.begun})
}

// liveBlocks reads the indexes of the sources.
func (r *replacement) liveBlocks(ctx context.Context) (blocks []planBlock, err error) {
	layouts, errs := make([]format.ObjectLayout, len(r.sources)), make([]error, len(r.sources))
	err = parallel.Each(ctx, len(r.sources), readers, func(i int) { layouts[i], errs[i] = r.layout(ctx, r.sources[i]) })
	if err = cmp.Or(err, cmp.Or(errs...)); err != nil {
		return nil, err
	}
	for _, l := range layouts {
		for i, e := range l.Entries {
			if e.End() > r.view.Start {
				blocks = append(blocks, planBlock{object: l.Holder(i), IndexEntry: e})
			}
		}
	}
	return blocks, nil
}

// write filters the blocks into a new object and returns its size. It writes none if nothing changes.
func (r *replacement) write(ctx context.Context, blocks []planBlock) (int64, error) {
	// Trimmed offsets stay covered, since a rebuild prefers the objects that reach down furthest.
	r.next = r.sources[0].Start
	if !format.Spans(r.next, blocks[0].End()) {
		r.next = blocks[0].Start
	}
	err := r.eachBlock(ctx, blocks, func(i int, data []byte) error {
		records, err := format.DecodeBlocks(format.DataKey(r.namespace, blocks[i].object), blocks[i].IndexEntry, data)
		if err != nil {
			return err
		}
		// The last record stays if the next block could not cover the gap that it would leave.
		keepLast := func() bool { return i == len(blocks)-1 || !format.Spans(r.next, blocks[i+1].End()) }
		kept, changed, err := r.filterBlock(records, keepLast)
		if err != nil {
			return err
		}
		if r.out == nil && !changed && len(r.sources) == 1 {
			r.unchanged = append(r.unchanged, blocks[i])
			return nil
		}
		return r.add(ctx, kept)
	})
	if err != nil || r.out == nil {
		return 0, err
	}
	if err := r.flush(ctx); err != nil {
		return 0, err
	}
	return r.out.finish(ctx)
}

// eachBlock reads blocks a few megabytes at a time, and visits them in order.
func (r *replacement) eachBlock(ctx context.Context, blocks []planBlock, visit func(i int, data []byte) error) error {
	for first := 0; first < len(blocks); {
		n := blocksPerRead(blocks[first:])
		read, err := r.blocks().readBlocks(ctx, blocks[first:first+n])
		if err != nil {
			return err
		}
		for i, data := range read {
			if err := visit(first+i, data); err != nil {
				return err
			}
		}
		first += n
	}
	return nil
}

var errRequiredRemoved = errors.New("the filter removed a record that is required")

// filterBlock returns what remains of a block's records.
func (r *replacement) filterBlock(records []format.Record, keepLast func() bool) (kept []format.Record, changed bool, err error) {
	for i, record := range records {
		if record.End() <= r.view.Start {
			changed = true
			continue
		}
		required := i == len(records)-1 && keepLast()
		payload, err := r.filter(record, r.next, required)
		switch {
		case err != nil:
			return nil, false, err
		case payload == nil && required:
			return nil, false, errRequiredRemoved
		case payload == nil:
			changed = true
			continue
		}
		changed = changed || r.next != record.Base || !bytes.Equal(payload, record.Payload)
		// A copy, which also keeps a few records from holding all that was read in memory.
		next := format.Record{Stream: record.Stream, Epoch: record.Epoch, Base: r.next, Count: int32(record.End() - r.next), Payload: slices.Clone(payload)}
		if err := next.CheckAppend(); err != nil {
			return nil, false, err
		}
		kept = append(kept, next)
		r.next = next.End()
	}
	return kept, changed, nil
}

// add writes records, after the unchanged blocks if they are the first.
func (r *replacement) add(ctx context.Context, records []format.Record) error {
	if r.out == nil {
		id, err := r.prepare(ctx, 1)
		if err != nil {
			return err
		}
		r.out = r.newCopier(id)
		err = r.eachBlock(ctx, r.unchanged, func(i int, data []byte) error { return r.out.add(ctx, r.unchanged[i].IndexEntry, data) })
		if err != nil {
			return err
		}
	}
	for _, record := range records {
		if len(r.block) > 0 && (r.blockSize >= r.cfg.ObjectBlockSize || !format.Spans(r.block[0].Base, record.End())) {
			if err := r.flush(ctx); err != nil {
				return err
			}
		}
		r.block = append(r.block, record)
		r.blockSize += len(record.Payload)
	}
	return nil
}

// flush writes the open block, which has a record.
func (r *replacement) flush(ctx context.Context) error {
	data, start := format.AppendBlock(nil, r.block), r.block[0].Base
	entry := format.IndexEntry{
		Stream: r.view.ID, Start: start, Delta: int32(r.block[len(r.block)-1].End() - start),
		Records: int32(len(r.block)), Size: int32(len(data)),
	}
	r.block = nil
	r.blockSize = 0
	return r.out.add(ctx, entry, data)
}

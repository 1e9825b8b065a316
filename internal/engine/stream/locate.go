package stream

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"sync"

	"github.com/tidemark-io/tidemark/internal/engine/stream/cache"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// maxLocatedObjects bounds how many WAL objects one [Location] names.
const maxLocatedObjects = 8

// Location tells another node where to read acknowledged records of a stream, from the offset that was asked for up to End.
type Location struct {
	Stream catalog.StreamID
	End    int64
	// WAL lists the objects that have the records, in order. If it is empty, data objects have them.
	WAL []WALObject
	// Index is a position of the catalog from which on its views have those data objects.
	Index uint64
}

// WALObject names an acknowledged object of a write-ahead log.
type WALObject struct {
	Node   catalog.Node
	Window int64
	// Size is about its length in bytes.
	Size int64
}

// Locate returns where the records from an offset on are, up to end and to about maxBytes, but at least the first. It does no I/O,
// and never names a record that is not acknowledged. An offset outside [Start, Confirm) is an [*OffsetRangeError].
func (s *Stream) Locate(start, end int64, maxBytes int) (Location, error) {
	s.mu.Lock()
	low, confirm, refused := s.mu.start, s.mu.confirm, s.mu.refused
	s.mu.Unlock()
	end = min(end, confirm)
	switch {
	case refused != nil:
		return Location{}, refused
	case start < low || start >= end:
		return Location{}, &OffsetRangeError{Stream: s.id, Want: start, Low: low, High: confirm}
	}
	// The index comes first: what is no longer in it is in the catalog's view by then.
	if found, ok := s.engine.walIndex.locate(s.id, start, end, int64(maxBytes)); ok {
		return found, nil
	}
	view := s.engine.options.Catalog.View()
	row, _ := view.Stream(s.id)
	if row.End <= start {
		return Location{}, &NotContinuousError{s.id, start, "neither the WAL nor a data object has it"}
	}
	return Location{Stream: s.id, End: min(end, row.End), Index: view.Index()}, nil
}

// ReadWAL gets a WAL object of any node with one request, and returns its records, sorted by stream and offset. The error matches
// [objstore.ErrNotFound] if the object was deleted, as it is soon after the upload of its records.
func (e *Engine) ReadWAL(ctx context.Context, o WALObject) ([]format.Record, error) {
	prefix := format.WALPrefix{Cluster: e.options.Cluster, Node: o.Node.ID}
	key := prefix.Key(format.WALKey{Epoch: o.Node.Epoch, Start: o.Window})
	data, err := e.options.WAL.Get(ctx, key)
	if err != nil {
		return nil, err
	}
	_, frames, err := format.DecodeWALObject(key, data)
	if err != nil {
		return nil, err
	}
	records := make([]format.Record, 0, len(frames))
	for _, f := range frames {
		if !f.Padding && f.Record.Count > 0 {
			records = append(records, f.Record)
		}
	}
	return records, nil
}

// ReadLocated returns the records of a location on another node, from the one that holds start on and up to about maxBytes. They
// have no gap, are shared, and must not be changed. objects has the result of [Engine.ReadWAL] for each of the location's.
// The stream need not be open here. The caller must not use this for offsets at which [Stream.Replace] has removed records.
func (e *Engine) ReadLocated(ctx context.Context, at Location, start int64, maxBytes int, objects [][]format.Record) ([]format.Record, error) {
	if len(at.WAL) == 0 {
		if _, err := e.options.Catalog.Wait(ctx, at.Index); err != nil {
			return nil, err
		}
		return e.reader.read(ctx, at.Stream, start, at.End, maxBytes, false)
	}
	var found []format.Record
	next := start
	for _, records := range objects {
		first := sort.Search(len(records), func(i int) bool {
			return records[i].Stream > at.Stream || (records[i].Stream == at.Stream && records[i].End() > next)
		})
		for _, r := range records[first:] {
			if r.Stream != at.Stream || r.Base >= at.End {
				break
			}
			if r.Base > next {
				return nil, &NotContinuousError{at.Stream, next, fmt.Sprintf("the WAL continues at %d", r.Base)}
			}
			found = append(found, r)
			next = r.End()
		}
	}
	if next < at.End {
		return nil, &NotContinuousError{at.Stream, next, "the WAL objects end there"}
	}
	return found, nil
}

// walIndex knows which WAL objects have the acknowledged records that are not yet in data objects. Its zero value is empty.
type walIndex struct {
	mu     sync.Mutex
	newest *WALObject
	runs   map[catalog.StreamID][]walRun // in the order of offsets
}

// walRun is the records of one stream in one WAL object.
type walRun struct {
	object     *WALObject
	start, end int64
	bytes      int64
}

// add notes the next acknowledged record, which lies at a logical offset of the node's log.
func (x *walIndex) add(node catalog.Node, r format.Record, offset int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	window := offset - offset%format.Window
	if x.newest == nil || x.newest.Window != window {
		x.newest = &WALObject{Node: node, Window: window}
	}
	x.newest.Size += int64(format.FrameLen(r))
	runs := x.runs[r.Stream]
	if n := len(runs); n > 0 && runs[n-1].object == x.newest && runs[n-1].end == r.Base {
		runs[n-1].end = r.End()
		runs[n-1].bytes += int64(len(r.Payload))
		return
	}
	if x.runs == nil {
		x.runs = map[catalog.StreamID][]walRun{}
	}
	x.runs[r.Stream] = append(runs, walRun{object: x.newest, start: r.Base, end: r.End(), bytes: int64(len(r.Payload))})
}

// forget drops the runs that a committed block completes.
func (x *walIndex) forget(b *cache.Block) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for id, run := range b.Runs {
		end := run.Records[len(run.Records)-1].End()
		x.runs[id] = slices.DeleteFunc(x.runs[id], func(r walRun) bool { return r.end <= end })
		if len(x.runs[id]) == 0 {
			delete(x.runs, id)
		}
	}
}

func (x *walIndex) locate(id catalog.StreamID, start, end, maxBytes int64) (_ Location, ok bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	runs := x.runs[id]
	first := sort.Search(len(runs), func(i int) bool { return runs[i].end > start })
	found := Location{Stream: id, End: start}
	for _, run := range runs[first:] {
		isFull := len(found.WAL) == maxLocatedObjects || (len(found.WAL) > 0 && run.bytes > maxBytes)
		if isFull || run.start > found.End || found.End == end {
			break
		}
		found.WAL = append(found.WAL, *run.object)
		found.End = min(run.end, end)
		maxBytes -= run.bytes
	}
	return found, len(found.WAL) > 0
}

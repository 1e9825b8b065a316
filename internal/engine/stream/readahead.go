package stream

import (
	"context"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream/cache"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/pace"
)

// seqReader is a reader of a stream that may continue where it stopped (BC-3): the units from there on, the first of
// which are loaded or loading. It is for one goroutine at a time.
//
//	held[0] ... held[n-1] | the units of the window that nobody loads for it yet
//
// Between two reads it holds only units that are loading: loaded ones may be evicted, and the next read loads them again.
type seqReader struct {
	readWindow
	held []*cache.Unit // the first len(held) of the window's units; nil for those that were loaded and released
	// next is where the last read ended; a read that begins there takes over the reader.
	next int64
	// reads counts the reads that found something. Readahead begins only after one has continued where another stopped:
	// the probes of a search read nothing ahead.
	reads int
	// size is how many bytes are read ahead (BC-6), but none before cool.
	size int64
	cool time.Time
	idle time.Time // unused since
	// generation is that of the stream's [staleness] when the units were found.
	generation uint64
}

func newSeqReader(id catalog.StreamID, start, size int64) *seqReader {
	return &seqReader{readWindow: readWindow{stream: id, end: start}, next: start, size: size}
}

// plan finds the units for a read of [start, end) and returns how many of the window's first ones it needs: as many as
// hold maxBytes of payload, not counting one that begins before start, and at least one (OBJ-5). It is 0 only if how says
// not to wait, or if there is nothing at start.
func (s *seqReader) plan(ctx context.Context, o *objectReader, start, end int64, maxBytes int, how howToLook) (int, error) {
	budget := int64(maxBytes)
	for n := 0; ; n++ {
		if n > 0 && (s.units[n-1].Entry.End() >= end || budget <= 0) {
			return n, nil
		}
		if n == len(s.units) {
			if n > 0 && how == lookAndWait {
				s.loadIndexes(o, end)
			}
			if found, err := s.more(ctx, o, how); err != nil || !found {
				return n, err
			}
		}
		if e := s.units[n].Entry; e.Start >= start {
			budget -= e.PayloadBytes()
		}
	}
}

// hold makes sure that the first n units are loaded or loading, and stay.
func (s *seqReader) hold(c *cache.BlockCache, n int) {
	if missing := n - len(s.held); missing > 0 {
		s.held = append(s.held, make([]*cache.Unit, missing)...)
	}
	for first := 0; first < n; first++ {
		if s.held[first] != nil {
			continue
		}
		end := first + 1
		for end < n && s.held[end] == nil {
			end++
		}
		copy(s.held[first:], c.Hold(s.units[first:end]))
		first = end
	}
}

// wait returns the i-th unit, which is held, once it is loaded. A failed load is retried if it is older than the given
// number of loads, that is, if others had begun it (BC-8).
func (s *seqReader) wait(ctx context.Context, c *cache.BlockCache, i int, begun int64) (*cache.Unit, error) {
	for {
		u := s.held[i]
		if err := pace.Await(ctx, u.Done); err != nil {
			return nil, err
		}
		if u.Err == nil || u.Load.Number > begun {
			return u, u.Err
		}
		c.Release(u, false)
		s.held[i] = c.Hold(s.units[i : i+1])[0]
	}
}

// inMemory returns the i-th unit, given that all before it are held, if it is loaded or being loaded for this reader;
// otherwise nil.
func (s *seqReader) inMemory(c *cache.BlockCache, i int) *cache.Unit {
	if i < len(s.held) && s.held[i] != nil {
		return s.held[i]
	}
	u := c.Peek(s.units[i])
	switch {
	case u == nil:
	case i < len(s.held):
		s.held[i] = u
	default:
		s.held = append(s.held, u)
	}
	return u
}

// rest releases loaded units between two reads.
func (s *seqReader) rest(c *cache.BlockCache) {
	for i, u := range s.held {
		if u != nil && !u.IsPending() {
			c.Release(u, false)
			s.held[i] = nil
		}
	}
}

// grow enlarges the readahead if the read has to wait for one of the first n units (BC-6): by each unit that is in
// flight, or by a step if that is more, so that it doubles until the reader no longer waits.
func (s *seqReader) grow(cfg Config, n int) {
	if !slices.ContainsFunc(s.held[:n], (*cache.Unit).IsPending) {
		return
	}
	for _, u := range s.held {
		if u != nil && u.IsPending() {
			s.size = min(s.size+max(cfg.ReadaheadStep, int64(u.Entry.Size)), cfg.ReadaheadMax)
		}
	}
}

// missingBytes returns the size of those of the first n units that are not held yet.
func (s *seqReader) missingBytes(n int) int64 {
	size := int64(0)
	for i, u := range s.units[:n] {
		if i >= len(s.held) || s.held[i] == nil {
			size += int64(u.Entry.Size)
		}
	}
	return size
}

// readAhead begins to load the units after the first n (BC-6), if less than half of the readahead is there, and if what
// is in flight leaves room for a whole range GET, or for half of the readahead if that is less.
func (s *seqReader) readAhead(ctx context.Context, o *objectReader, n int, now time.Time) {
	if s.reads == 0 || now.Before(s.cool) {
		return
	}
	there, ahead := int64(0), int64(0)
	for i, u := range s.held[n:] {
		size := int64(s.units[n+i].Entry.Size)
		ahead += size
		if u == nil || !u.IsPending() {
			there += size
		}
	}
	if there*2 >= s.size || s.size-ahead < min(cache.MaxRangeBytes, s.size/2) || o.blocks.Free() < s.size+o.cfg.ReadaheadMax {
		return
	}
	s.lookAhead(o)
	count := len(s.held)
	for ; ahead < s.size; count++ {
		if count == len(s.units) {
			if found, err := s.more(ctx, o, lookAhead); err != nil || !found {
				break // a read will meet the error, if it persists
			}
		}
		ahead += int64(s.units[count].Entry.Size)
	}
	s.hold(o.blocks, count)
}

// lookAhead begins to load the index of the next object, so that it is there when the reader gets to it.
func (s *seqReader) lookAhead(o *objectReader) {
	if len(s.objects) == 0 && s.ask(o.catalog.View()) != nil {
		return // a read will meet the error, if it persists
	}
	if len(s.objects) > 0 {
		o.indexes.Prefetch(s.objects[0])
	}
}

// loadIndexes begins to load the indexes of the next objects below an offset. A read across small objects would otherwise wait
// for one after the other.
func (s *seqReader) loadIndexes(o *objectReader, end int64) {
	s.lookAhead(o)
	for _, object := range s.objects {
		if object.Start < end {
			o.indexes.Prefetch(object)
		}
	}
}

// advance moves the reader to where a read ended, and releases the units before it.
func (s *seqReader) advance(c *cache.BlockCache, next int64) {
	n := 0
	for n < len(s.held) && s.units[n].Entry.End() <= next {
		if s.held[n] != nil {
			c.Release(s.held[n], true)
		}
		n++
	}
	clear(s.held[:n]) // frees the units' bytes
	s.held, s.units, s.next = s.held[n:], s.units[n:], next
	s.reads++
}

// reset releases everything and starts again at an offset: the objects have changed under the reader (BC-5).
func (s *seqReader) reset(c *cache.BlockCache, start int64, cool time.Time) {
	s.drop(c)
	s.readWindow = readWindow{stream: s.stream, end: start, view: s.view}
	s.next, s.cool = start, cool
}

// drop releases all units.
func (s *seqReader) drop(c *cache.BlockCache) {
	for _, u := range s.held {
		if u != nil {
			c.Release(u, false)
		}
	}
	s.held = nil
}

package stream

import (
	"sync"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

// staleness says what a reader may no longer use of a stream, because its records may have been replaced.
type staleness struct {
	// below is the offset below which the log cache is ignored. Records end there in the cache and in objects.
	below int64
	// generation is the generation of the remembered readers that may continue.
	generation uint64
}

// staleStreams holds the staleness of the open streams. It is safe for concurrent use, and its zero value is empty.
type staleStreams struct {
	mu         sync.RWMutex
	of         map[catalog.StreamID]staleness
	generation uint64
}

func (s *staleStreams) get(id catalog.StreamID) staleness {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.of[id]
}

func (s *staleStreams) forget(id catalog.StreamID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.of, id)
}

// invalidate makes later reads find a stream's records below an offset through the catalog. Objects hold them all.
func (o *objectReader) invalidate(id catalog.StreamID, below int64) {
	s := &o.stale
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.of == nil {
		s.of = map[catalog.StreamID]staleness{}
	}
	s.generation++
	s.of[id] = staleness{below: max(below, s.of[id].below), generation: s.generation}
}

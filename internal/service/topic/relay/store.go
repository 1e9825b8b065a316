package relay

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/objstore"
)

const (
	// storeTimeout is how long a read waits for the store before it asks the leader for the bytes.
	storeTimeout = 5 * time.Second
	// After storeFailures in a row, all reads go to the leaders for storePause.
	storeFailures = 3
	storePause    = 10 * time.Second
	// startTimeout bounds the start of the engine, which goes on when a read gives up.
	startTimeout = time.Minute
)

// store reads located records. It is safe for concurrent use.
type store struct {
	relay   *Relay
	objects *readcache.Cache // the records of WAL objects

	mu       sync.Mutex
	engine   *stream.Engine // may be nil
	starting *engineStart   // nil unless one is under way
	failures int            // in a row
	failedAt time.Time
}

// engineStart is one call of [Options.Engine].
type engineStart struct {
	done   chan struct{} // closed when engine and err are set
	engine *stream.Engine
	err    error
}

func (s *store) isUsable() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failures < storeFailures || time.Since(s.failedAt) > storePause
}

func (s *store) read(ctx context.Context, at stream.Location, from int64, maxBytes int) (records []format.Record, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	defer func() { s.count(err) }()
	engine, err := s.awaitEngine(ctx)
	if err != nil {
		return nil, err
	}
	objects := make([][]format.Record, len(at.WAL))
	errs := make([]error, len(at.WAL))
	var gets sync.WaitGroup
	for i, o := range at.WAL {
		gets.Go(func() { objects[i], errs[i] = s.readWAL(ctx, engine, o) })
	}
	gets.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return engine.ReadLocated(ctx, at, from, maxBytes, objects)
}

// readWAL gets an object once for all partitions and consumers.
func (s *store) readWAL(ctx context.Context, engine *stream.Engine, o stream.WALObject) ([]format.Record, error) {
	type key struct {
		node   catalog.Node
		window int64
	}
	return readcache.Get(ctx, s.objects, readcache.Request[[]format.Record]{
		Key: key{o.Node, o.Window}, Size: o.Size,
		Load: func(ctx context.Context) ([]format.Record, int64, error) {
			records, err := engine.ReadWAL(ctx, o)
			size := 0
			for _, r := range records {
				size += recordOverhead + len(r.Payload)
			}
			return records, int64(size), err
		},
	})
}

// recordOverhead is about what a record of a WAL object takes beside its payload: its frame and its [format.Record].
const recordOverhead = 128

// count notes the outcome of a read. Records that were uploaded, trimmed or deleted meanwhile say nothing about the store.
func (s *store) count(err error) {
	if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, stream.ErrOffsetOutOfRange) || errors.Is(err, catalog.ErrStreamNotExist) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.failures = 0
		return
	}
	s.failures++
	s.failedAt = time.Now()
	if s.failures >= storeFailures && s.relay.life.Err() == nil {
		s.relay.log.Warn("this node cannot read the object store, so its consumers' records come from leaders in other zones", "error", err)
	}
}

func (s *store) awaitEngine(ctx context.Context) (*stream.Engine, error) {
	s.mu.Lock()
	engine := s.engine
	if engine != nil && engine.Err() == nil {
		s.mu.Unlock()
		return engine, nil
	}
	start, isFirst := s.starting, s.starting == nil
	if isFirst {
		start = &engineStart{done: make(chan struct{})}
		s.starting = start
	}
	s.mu.Unlock()
	if isFirst && !s.relay.spawn(func() { s.startEngine(start) }) {
		return nil, readcache.ErrClosed
	}
	select {
	case <-start.done:
		return start.engine, start.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *store) startEngine(start *engineStart) {
	ctx, cancel := context.WithTimeout(s.relay.life, startTimeout)
	defer cancel()
	start.engine, start.err = s.relay.o.Engine(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.engine, s.starting = start.engine, nil
	close(start.done)
}

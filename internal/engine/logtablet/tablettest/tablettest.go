// Package tablettest runs a tablet on a real stream engine over an object store in memory.
package tablettest

import (
	"context"
	"crypto/rand"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog/catalogtest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// Fixture is the storage of one tablet.
type Fixture struct {
	// Options are passed to the next Open.
	Options logtablet.Options
	Objects *faultstore.Store
	// WAL, unless nil, is the WAL store of the next Start.
	WAL     objstore.Store
	Catalog catalog.Catalog
	// Clock is the tablet's time in ms since 1970.
	Clock atomic.Int64
	// SourcesGone makes every source of batches count as deleted.
	SourcesGone atomic.Bool

	t testing.TB
}

// New returns the storage of an empty tablet with the given schema versions. It is released when the test ends.
func New(t testing.TB, schemas ...*arrow.Schema) *Fixture {
	f := &Fixture{t: t, Objects: faultstore.New(mem.New(), nil), Catalog: catalogtest.NewMemory(time.Now)}
	f.Clock.Store(1_760_000_000_000)
	f.Options = logtablet.Options{
		Store: &store{values: map[string]value{}}, SnapshotKey: "mink/writers/1/-/0", Counters: &logtablet.Counters{},
		Now:     func() time.Time { return time.UnixMilli(f.Clock.Load()) },
		Objects: func(context.Context) (objstore.Store, error) { return f.Objects, nil }, ObjectPrefix: "kv/test/1/",
		SourceExists: func(uint64) bool { return !f.SourcesGone.Load() },
		Schema: func(id int16) *arrow.Schema {
			if int(id) >= len(schemas) {
				return nil
			}
			return schemas[id]
		},
	}
	f.Start(1)
	var err error
	f.Options.Stream, err = f.Options.Engine.CreateStreams(t.Context(), 1)
	require.NoError(t, err)
	return f
}

// Start runs the engine of a node for the next Open. The fixture begins on node 1. Starting a node again fences its
// previous engine and recovers its write-ahead log, as after a crash.
func (f *Fixture) Start(node catalog.NodeID) {
	o := stream.Options{Catalog: f.Catalog, Node: node, Cluster: "test", WAL: f.Objects, Data: f.Objects, Proof: time.Now, Config: stream.DefaultConfig()}
	if f.WAL != nil {
		o.WAL, o.SeparateWAL = f.WAL, true
	}
	o.Config.WALBatchInterval, o.Config.WALBlockedInterval = time.Millisecond, 0
	_, _ = rand.Read(o.Incarnation[:])
	engine, err := stream.Open(f.t.Context(), o)
	require.NoError(f.t, err)
	f.Options.Engine = engine
	f.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		_ = engine.Close(ctx) // a fenced engine reports that
	})
}

// Open opens the tablet in the next leader epoch.
func (f *Fixture) Open() *logtablet.Tablet {
	f.Options.LeaderEpoch++
	opened, err := logtablet.Open(f.t.Context(), f.Options)
	require.NoError(f.t, err)
	return opened
}

type value struct {
	bytes   []byte
	version uint64
}

type store struct {
	mu      sync.Mutex
	values  map[string]value
	version uint64
}

func (s *store) Get(key string) ([]byte, uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.values[key].bytes, s.values[key].version
}

func (s *store) Keys(prefix string) (keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.values {
		if strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	return keys
}

func (s *store) Swap(_ context.Context, key string, expected uint64, b []byte) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.values[key].version != expected {
		return 0, nil
	}
	s.version++
	s.values[key] = value{b, s.version}
	return s.version, nil
}

func (s *store) Delete(_ context.Context, key string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.values, key)
	return nil
}

package tablet

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// memoryBackend is the metadata log of the only process that has a store open. What must be durable is saved in the store's catalog
// before it is acknowledged, and the next process begins from there.
type memoryBackend struct {
	cluster string
	// proved is when the process was last known to own the store.
	proved atomic.Pointer[time.Time]

	mu           sync.Mutex
	first        uint64 // the index of entries[0]
	entries      [][]byte
	newer, older memorySnapshot
	claims       map[string][]byte
}

type memorySnapshot struct {
	index uint64
	data  []byte
}

func newMemoryBackend(cluster string, state *meta.State, proved time.Time) *memoryBackend {
	b := &memoryBackend{
		cluster: cluster, first: state.Index() + 1, newer: memorySnapshot{state.Index(), state.EncodeSnapshot()}, claims: map[string][]byte{},
	}
	b.proved.Store(&proved)
	return b
}

func (b *memoryBackend) String() string          { return "the catalog in the store" }
func (b *memoryBackend) ClusterID() string       { return b.cluster }
func (b *memoryBackend) Notify() <-chan struct{} { return nil } // no other process appends
func (b *memoryBackend) Close() error            { return nil }

func (b *memoryBackend) Head(context.Context) (uint64, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.nextLocked() - 1, nil
}

func (b *memoryBackend) nextLocked() uint64 { return b.first + uint64(len(b.entries)) }

func (b *memoryBackend) Append(_ context.Context, index uint64, entry []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if index != b.nextLocked() {
		return meta.ErrConflict
	}
	b.entries = append(b.entries, slices.Clone(entry))
	return nil
}

func (b *memoryBackend) Read(_ context.Context, from uint64, limit int) (entries [][]byte, _ error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if from < b.first {
		return nil, meta.ErrTruncated
	}
	for index := from; index < b.nextLocked() && len(entries) < limit; index++ {
		entries = append(entries, slices.Clone(b.entries[index-b.first]))
	}
	return entries, nil
}

func (b *memoryBackend) PutSnapshot(_ context.Context, index uint64, data []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if index > b.newer.index {
		b.older = b.newer
		b.newer = memorySnapshot{index, slices.Clone(data)}
	}
	return nil
}

func (b *memoryBackend) Snapshot(context.Context) (uint64, []byte, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.newer.index, slices.Clone(b.newer.data), nil
}

func (b *memoryBackend) OlderSnapshot(context.Context) (uint64, []byte, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.older.index, slices.Clone(b.older.data), nil
}

func (b *memoryBackend) Truncate(context.Context) (uint64, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.older.index >= b.first {
		b.entries = slices.Clone(b.entries[b.older.index+1-b.first:])
		b.first = b.older.index + 1
	}
	return b.older.index, nil
}

func (b *memoryBackend) Claim(_ context.Context, key string, value []byte) (meta.Claim, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, held := b.claims[key]; held {
		return nil, meta.ErrClaimed
	}
	b.claims[key] = slices.Clone(value)
	return &memoryClaim{backend: b, key: key, lost: make(chan struct{})}, nil
}

func (b *memoryBackend) Claims(_ context.Context, prefix string) (map[string][]byte, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	held := map[string][]byte{}
	for key, value := range b.claims {
		if strings.HasPrefix(key, prefix) {
			held[key] = slices.Clone(value)
		}
	}
	return held, nil
}

type memoryClaim struct {
	backend *memoryBackend
	key     string
	lost    chan struct{}
	release sync.Once
}

func (c *memoryClaim) Lost() <-chan struct{} { return c.lost }
func (c *memoryClaim) Proved() time.Time     { return *c.backend.proved.Load() }

func (c *memoryClaim) Release() {
	c.release.Do(func() {
		c.backend.mu.Lock()
		defer c.backend.mu.Unlock()
		delete(c.backend.claims, c.key)
		close(c.lost)
	})
}

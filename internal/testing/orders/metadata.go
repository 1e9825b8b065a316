package orders

import (
	"bytes"
	"context"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
)

// ChangeMetadata makes a request of a process that changes shared metadata. The error of a fault is [meta.ErrOutcomeUnknown]. After
// any error, apply may still run later.
func (w *World) ChangeMetadata(ctx context.Context, process string, apply func() error) error {
	return w.call(ctx, &request{process: process, operation: "metadata", isWrite: true, unavailable: meta.ErrOutcomeUnknown, apply: apply})
}

// Backend is the connection of a process to a shared metadata log. Its appends are requests of the world.
type Backend struct {
	meta.Backend
	world   *World
	process string
	notify  chan struct{}
	closed  chan struct{}
	closing sync.Once

	mu        sync.Mutex
	claims    []meta.Claim
	expiredAt time.Time // zero until Expire
	reachable uint64    // after Expire, the last entry that the process can read
}

// Backend returns the connection of a process to a metadata log in memory.
func (w *World) Backend(process string, base meta.Backend) *Backend {
	b := &Backend{Backend: base, world: w, process: process, notify: make(chan struct{}, 1), closed: make(chan struct{})}
	go b.forwardNotifications()
	return b
}

// OpenLog returns a process's own view of a metadata log, over a [World.Backend]. It is closed when the run ends.
func (w *World) OpenLog(process string, metadata *metatest.Memory) *meta.Log {
	backend := w.Backend(process, metadata.Join())
	log, err := meta.Open(w.T.Context(), backend, meta.Options{Node: 1})
	require.NoError(w.T, err)
	w.Cleanup(func() { _, _ = log.Close(), backend.Close() })
	return log
}

// Expire takes the process's liveness key and lease away, as after a pause. The process learns as little as it can: it is not
// told, and its reads of later entries fail until it has tried to append one.
func (b *Backend) Expire() {
	if !b.expiry().IsZero() {
		return
	}
	b.revealEntries()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.expiredAt = time.Now()
	for _, c := range b.claims {
		c.Release()
	}
	b.claims = nil
}

func (b *Backend) revealEntries() {
	head, _ := b.Backend.Head(context.Background()) // a closed backend fails every read anyway
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reachable = head
}

// Head implements [meta.Backend].
func (b *Backend) Head(ctx context.Context) (uint64, error) {
	head, err := b.Backend.Head(ctx)
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.expiredAt.IsZero() && head > b.reachable {
		return 0, meta.ErrUnavailable
	}
	return head, err
}

// Read implements [meta.Backend].
func (b *Backend) Read(ctx context.Context, from uint64, limit int) ([][]byte, error) {
	if _, err := b.Head(ctx); err != nil {
		return nil, err
	}
	return b.Backend.Read(ctx, from, limit)
}

func (b *Backend) expiry() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.expiredAt
}

func (b *Backend) forwardNotifications() {
	for {
		select {
		case <-b.Backend.Notify():
		case <-b.closed:
			return
		}
		if !b.expiry().IsZero() {
			return
		}
		select {
		case b.notify <- struct{}{}:
		default:
		}
	}
}

// Notify implements [meta.Backend].
func (b *Backend) Notify() <-chan struct{} { return b.notify }

// Append implements [meta.Backend].
func (b *Backend) Append(ctx context.Context, index uint64, entry []byte) error {
	entry = bytes.Clone(entry)
	defer b.revealEntries()
	return b.world.ChangeMetadata(ctx, b.process, func() error { return b.Backend.Append(context.Background(), index, entry) })
}

// Claim implements [meta.Backend]. It fails after [Backend.Expire].
func (b *Backend) Claim(ctx context.Context, key string, value []byte) (meta.Claim, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.expiredAt.IsZero() {
		return nil, meta.ErrUnavailable
	}
	base, err := b.Backend.Claim(ctx, key, value)
	if err != nil {
		return nil, err
	}
	b.claims = append(b.claims, base)
	return &claim{base: base, backend: b, lost: make(chan struct{})}, nil
}

// Close implements [meta.Backend].
func (b *Backend) Close() error {
	b.closing.Do(func() { close(b.closed) })
	return b.Backend.Close()
}

// claim is a key whose holder does not learn that it has expired.
type claim struct {
	base      meta.Claim
	backend   *Backend
	lost      chan struct{}
	releasing sync.Once
}

func (c *claim) Lost() <-chan struct{} { return c.lost }

func (c *claim) Proved() time.Time {
	if at := c.backend.expiry(); !at.IsZero() {
		return at
	}
	return time.Now()
}

func (c *claim) Release() {
	c.base.Release()
	c.releasing.Do(func() { close(c.lost) })
}

package streamhost

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// paused is the backend of a process that stands still for a while: nothing is read or written meanwhile, and that it has lost a
// key it does not hear even later.
type paused struct {
	meta.Backend
	gate atomic.Pointer[chan struct{}] // nil: it runs
}

// pause stops it until resume is called.
func (p *paused) pause() (resume func()) {
	gate := make(chan struct{})
	p.gate.Store(&gate)
	return func() {
		p.gate.Store(nil)
		close(gate)
	}
}

func (p *paused) wait(ctx context.Context) error {
	if gate := p.gate.Load(); gate != nil {
		select {
		case <-*gate:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (p *paused) Head(ctx context.Context) (uint64, error) {
	if err := p.wait(ctx); err != nil {
		return 0, err
	}
	return p.Backend.Head(ctx)
}

func (p *paused) Append(ctx context.Context, index uint64, entry []byte) error {
	if err := p.wait(ctx); err != nil {
		return err
	}
	return p.Backend.Append(ctx, index, entry)
}

func (p *paused) Read(ctx context.Context, from uint64, limit int) ([][]byte, error) {
	if err := p.wait(ctx); err != nil {
		return nil, err
	}
	return p.Backend.Read(ctx, from, limit)
}

func (p *paused) Claims(ctx context.Context, prefix string) (map[string][]byte, error) {
	if err := p.wait(ctx); err != nil {
		return nil, err
	}
	return p.Backend.Claims(ctx, prefix)
}

func (p *paused) Claim(ctx context.Context, key string, value []byte) (meta.Claim, error) {
	if err := p.wait(ctx); err != nil {
		return nil, err
	}
	c, err := p.Backend.Claim(ctx, key, value)
	if err != nil {
		return nil, err
	}
	return deafClaim{c, make(chan struct{})}, nil
}

type deafClaim struct {
	meta.Claim
	never chan struct{}
}

func (c deafClaim) Lost() <-chan struct{} { return c.never }

// undamaged holds what is in a bucket against the metadata.
func undamaged(t *testing.T, n *streamNode, bucket *mem.Bucket) {
	t.Helper()
	for f, err := range stream.Check(t.Context(), stream.CheckOptions{
		Catalog: meta.NewCatalog(n.log), WAL: bucket.Open(), Data: bucket.Open(), Cluster: "c", Deep: true,
	}) {
		require.NoError(t, err)
		require.NotEqual(t, stream.Damage, f.Severity, f.String())
	}
}

// TestMP9_AHolderOfTheLeaseThatWasPausedAmidATakeOverDoesNoHarmWhenItGoesOn: its lease has expired without its knowing, and another
// one has registered as the coordinator and taken the dead node over. The paused one goes on where it was, and stops: it may put a
// fence into the log that has ended, but commits nothing, deletes nothing, and takes nothing from who leads.
func TestMP9_AHolderOfTheLeaseThatWasPausedAmidATakeOverDoesNoHarmWhenItGoesOn(t *testing.T) {
	for name, where := range map[string]func(faultstore.Op) bool{
		"before the fence": func(op faultstore.Op) bool { return op.Kind == objstore.OpList && op.Key == streamcatalogPrefix(2) },
		"behind the fence": faultstore.Matching(objstore.OpGet, streamcatalogPrefix(2)+"*/wal/*"),
		"before its commit": func(op faultstore.Op) bool {
			_, err := format.ParseDataKey(format.DefaultNamespace, op.Key)
			return err == nil && op.IsWrite()
		},
	} {
		t.Run(name, func(t *testing.T) {
			storage, bucket := metatest.NewMemory("c"), mem.NewBucket(time.Now)
			mine, faults := faultstore.New(bucket.Open(), nil), faultstore.New(bucket.Open(), nil)
			metadata := &paused{Backend: storage.Join()}
			first := newStreamNodeOver(t, 1, metadata, func() objstore.Store { return mine })
			told := hear(first)
			dead := newStreamNodeOf(t, 2, storage, func() objstore.Store { return faults })
			third := newStreamNodeOf(t, 3, storage, func() objstore.Store { return bucket.Open() })
			for _, n := range []*streamNode{first, dead, third} {
				_, err := n.Engine(t.Context())
				require.NoError(t, err)
			}
			until(t, first, func(s *meta.State) bool { return s.Coordinator() == meta.Coordinator{Epoch: 1, Node: 1} })
			id := write(t, dead.engine)
			gate := faultstore.NewGate(where)
			mine.SetInjector(gate.Inject)
			dead.kill(t, faults)
			_, err := gate.Held(t.Context(), 1)
			require.NoError(t, err)
			resume := metadata.pause()

			require.True(t, storage.Expire(meta.LeaseKey))
			until(t, third, tookOver(2))
			log := func() (keys []string) {
				page, err := bucket.Open().List(t.Context(), objstore.ListRequest{Prefix: streamcatalogPrefix(2)})
				require.NoError(t, err)
				for _, o := range page.Objects {
					keys = append(keys, o.Key)
				}
				return keys
			}
			require.Eventually(t, func() bool { return len(log()) == 1 }, time.Minute, time.Millisecond, "the fence")
			fence, node := log(), nodeRow(third, 2)
			coordinator := third.log.View().Coordinator()
			require.EqualValues(t, 3, coordinator.Node)
			require.True(t, first.log.Leads(), "as far as it knows")

			gate.Open()
			resume()
			<-told.came
			require.Error(t, told.all()[0].Err)
			until(t, first, func(s *meta.State) bool { return s.Coordinator() == coordinator })
			require.False(t, first.log.Leads())
			_, err = third.log.Do(t.Context(), meta.PutKv{Key: "later"}) // all that it may have proposed is in front of this
			require.NoError(t, err)
			require.Equal(t, []any{node, coordinator}, []any{nodeRow(third, 2), third.log.View().Coordinator()})
			require.Subset(t, log(), fence)
			row, _ := third.log.View().Stream(id)
			require.Equal(t, []any{int64(3), false}, []any{row.End, row.Opened})
			undamaged(t, third, bucket)
		})
	}
}

func nodeRow(n *streamNode, id int32) meta.Node {
	row, _ := n.log.View().Node(id)
	return row
}

// TestTheHolderOfTheLeaseCleansAlthoughNobodyAsksItForAStream: streams were written and deleted, all was closed, and what they left
// waits for a cleaner.
func TestTheHolderOfTheLeaseCleansAlthoughNobodyAsksItForAStream(t *testing.T) {
	storage, bucket := metatest.NewMemory("c"), mem.NewBucket(time.Now)
	first := newStreamNodeOf(t, 1, storage, func() objstore.Store { return bucket.Open() })
	first.config.GCInterval = time.Hour
	e, err := first.Engine(t.Context())
	require.NoError(t, err)
	id := write(t, e)
	require.NoError(t, e.Upload(t.Context()))
	s, err := e.OpenStream(t.Context(), id, 1)
	require.NoError(t, err)
	require.NoError(t, s.Destroy(t.Context()))
	require.NotZero(t, first.log.View().DestroyedCount())
	first.stop(t)
	own, _ := first.log.View().Node(1)
	require.EqualValues(t, -1, own.WALEpoch, "it was closed")

	again := newStreamNodeOf(t, 1, storage, func() objstore.Store { return bucket.Open() })
	again.config.GCInterval, again.config.GCGrace = time.Millisecond, time.Nanosecond
	again.watch()
	until(t, again, func(s *meta.State) bool { return s.DestroyedCount() == 0 })
	page, err := bucket.Open().List(t.Context(), objstore.ListRequest{})
	require.NoError(t, err)
	for _, o := range page.Objects {
		_, err := format.ParseDataKey(format.DefaultNamespace, o.Key)
		require.Error(t, err, "%s is left", o.Key)
	}
}

// TestANodeCompactsItsOwnObjectsAlthoughNobodyAsksItForAStream: nobody else does as long as it lives, whoever holds the lease.
func TestANodeCompactsItsOwnObjectsAlthoughNobodyAsksItForAStream(t *testing.T) {
	storage, bucket := metatest.NewMemory("c"), mem.NewBucket(time.Now)
	first := newStreamNodeOf(t, 1, storage, func() objstore.Store { return bucket.Open() })
	first.look = time.Hour
	_, err := first.Engine(t.Context())
	require.NoError(t, err)
	second := newStreamNodeOf(t, 2, storage, func() objstore.Store { return bucket.Open() })
	e, err := second.Engine(t.Context())
	require.NoError(t, err)
	var streams []*stream.Stream
	for range 2 { // objects of one stream alone are none of a set
		s, err := e.OpenStream(t.Context(), write(t, e), 1)
		require.NoError(t, err)
		streams = append(streams, s)
	}
	for range 4 {
		for _, s := range streams {
			_, err := s.Append(t.Context(), 1, []byte("one"))
			require.NoError(t, err)
		}
		require.NoError(t, e.Upload(t.Context()))
	}
	require.Equal(t, 4, second.log.View().StreamSetCount())
	second.stop(t)

	again := newStreamNodeOf(t, 2, storage, func() objstore.Store { return bucket.Open() })
	again.config.CompactInterval = time.Millisecond
	require.False(t, again.log.Leads())
	again.watch()
	// They become one, or an object of each stream if so many intervals have passed that they are due for the last level.
	until(t, again, func(s *meta.State) bool { return s.StreamSetCount() <= 1 })
}

// TestAnEngineThatFailedIsStartedAgainAlthoughNobodyAsksForAStream: its log must be recovered, so that others can open its streams.
func TestAnEngineThatFailedIsStartedAgainAlthoughNobodyAsksForAStream(t *testing.T) {
	storage, bucket := metatest.NewMemory("c"), mem.NewBucket(time.Now)
	faults := faultstore.New(bucket.Open(), nil)
	n := newStreamNode(t, storage, func() objstore.Store { return faults })
	e, err := n.Engine(t.Context())
	require.NoError(t, err)
	id := write(t, e)
	s, err := e.OpenStream(t.Context(), id, 1)
	require.NoError(t, err)
	faults.SetInjector(faultstore.When(faultstore.Writes, faultstore.Always(faultstore.Fault{Err: objstore.ErrDenied})))
	_, err = s.Append(t.Context(), 1, []byte("lost"))
	require.ErrorIs(t, err, stream.ErrWALFailed)
	faults.SetInjector(nil)
	until(t, n, func(s *meta.State) bool {
		row, _ := s.Stream(id)
		own, _ := s.Node(1)
		return !row.Opened && row.End == 3 && own.WALEpoch > e.Node().Epoch
	})
}

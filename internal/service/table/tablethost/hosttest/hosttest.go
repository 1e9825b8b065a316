// Package hosttest runs the tablets of a single node over metadata and an object store in memory. Use it in a bubble of
// testing/synctest.
package hosttest

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/memplan"
	_ "github.com/tidemark-io/tidemark/internal/engine/logtablet/tablettest" // prepares the codecs for synctest
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	_ "github.com/tidemark-io/tidemark/internal/testing/pebblepool" // tests run in bubbles
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// NodeID is the id of the node.
const NodeID = 1

// Node is a running host and what it depends on. It is closed when the test ends.
type Node struct {
	Meta    *meta.Log
	Catalog *tablecatalog.Catalog
	Host    *tablethost.Host
	// Lake takes effect with the next Restart.
	Lake tablethost.Lake
	// KVDir does too. While it is empty, the files of primary-key buckets are in memory.
	KVDir string
	// Hold does too.
	Hold func(meta.BucketID) kafkalog.Hold
	// ViewHold does too.
	ViewHold func(meta.BucketID) tablethost.ViewHold
	// MemoryLimit, in bytes, does too.
	MemoryLimit int64
	// IsExpiryPaused keeps the rows of primary-key tables from expiring.
	IsExpiryPaused atomic.Bool

	t       *testing.T
	member  *meta.Member
	streams streams
	clock   atomic.Int64 // ms since 1970
	stop    func()
}

type streams struct {
	engine  *stream.Engine
	objects *faultstore.Store
}

func (streams) IsShared() bool { return false }

func (s streams) Engine(context.Context) (*stream.Engine, error) { return s.engine, nil }
func (s streams) Bucket(context.Context) (objstore.Store, error) { return s.objects, nil }

// Start returns a node without tables whose metadata is at a level.
func Start(t *testing.T, level meta.Level) *Node {
	return StartOn(t, level, metatest.NewMemory("test").Join(), mem.New())
}

// StartOn is [Start] with an empty metadata log and an empty store of the caller's.
func StartOn(t *testing.T, level meta.Level, metadata meta.Backend, store objstore.Store) *Node {
	n := &Node{MemoryLimit: 512 << 20, t: t, streams: streams{objects: faultstore.New(store, nil)}}
	n.clock.Store(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli())
	var err error
	n.Meta, err = meta.Open(t.Context(), metadata, meta.Options{Node: NodeID})
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Meta.Close() })
	n.member, err = meta.Join(t.Context(), n.Meta, meta.MemberOptions{Node: NodeID, Announce: true, Tick: time.Minute})
	require.NoError(t, err)
	t.Cleanup(n.member.Close)
	require.NoError(t, n.member.RaiseLevel(t.Context(), level))
	config := stream.DefaultConfig()
	config.WALBatchInterval, config.WALBlockedInterval = time.Millisecond, 0
	config.WALMaxLinger = 100 * time.Millisecond
	n.streams.engine, err = stream.Open(t.Context(), stream.Options{
		Catalog: meta.NewCatalog(n.Meta), Node: NodeID, Cluster: "test", Incarnation: n.member.Incarnation(), Registered: n.member.Epoch(),
		WAL: n.streams.objects, Data: n.streams.objects, Proof: time.Now, Config: config,
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.streams.engine.Close(context.Background())) })
	n.Catalog = tablecatalog.New(n.Meta, tablecatalog.Options{})
	n.startHost()
	t.Cleanup(func() { n.stop() })
	return n
}

// Epoch returns the epoch of the node's process.
func (n *Node) Epoch() int64 { return n.member.Epoch() }

func (n *Node) startHost() {
	host := tablethost.New(tablethost.Options{
		NodeID: NodeID, NodeEpoch: n.member.Epoch, Meta: n.Meta, Catalog: n.Catalog, Streams: n.streams, Standalone: true, Hold: n.Hold, ViewHold: n.ViewHold,
		MayExpire: func() bool { return !n.IsExpiryPaused.Load() },
		Lake:      n.Lake, KVDir: n.KVDir, Memory: memplan.New(n.MemoryLimit), Now: n.Now, Log: slog.New(slog.NewTextHandler(n.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	ctx, cancel := context.WithCancel(context.Background())
	var following sync.WaitGroup
	following.Go(func() {
		for ctx.Err() == nil {
			changed, view := n.Meta.Changes(), n.Meta.View()
			_, _ = host.Reconcile(ctx, view), host.DestroyDropped(ctx, view) // the next change repeats them
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	})
	n.Host, n.stop = host, func() {
		cancel()
		following.Wait()
		require.NoError(n.t, host.Close(context.Background()))
	}
}

// RaiseLevel raises the level of the metadata.
func (n *Node) RaiseLevel(level meta.Level) {
	require.NoError(n.t, n.member.RaiseLevel(n.t.Context(), level))
}

// Restart replaces Host, after a clean stop.
func (n *Node) Restart() { n.WhileStopped(func() {}) }

// WhileStopped is Restart, and calls f while no host runs that could open a bucket.
func (n *Node) WhileStopped(f func()) {
	n.stop()
	defer n.startHost()
	f()
}

// Objects returns the store of the node's streams and snapshots.
func (n *Node) Objects() *faultstore.Store { return n.streams.objects }

// Now is the clock of commit times and retention. Only Pass and Jump move it.
func (n *Node) Now() time.Time { return time.UnixMilli(n.clock.Load()) }

// Jump moves the clock without running the host's timers.
func (n *Node) Jump(d time.Duration) { n.clock.Add(d.Milliseconds()) }

// Pass moves the clock, runs the host's timers for as long, and waits until it has nothing to do.
func (n *Node) Pass(d time.Duration) {
	synctest.Wait() // or a check in progress could apply a retention that was just replaced to the new time
	n.Jump(d)
	require.NoError(n.t, backoff.Sleep(n.t.Context(), d))
	synctest.Wait()
}

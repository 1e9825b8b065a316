// Package staging carries a producer's batches from a node of its zone to leaders in other zones, through the object store.
//
//	producer --> proxy --- PUT ---> staged object --- GET ---> leader --> WAL
//	               `------------- Produce, with places ----------'
//
// A staged object is only a copy in transit. The leader appends its batches like any others, and acknowledges them once they are in
// its own WAL. So nothing ever recovers from a staged object, and deleting one at any time can only make a request fail.
package staging

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/objstore"
)

// Options are the dependencies of a [Forwarder].
type Options struct {
	Node    int32
	Rack    string
	Cluster string // is part of the objects' keys
	Log     *slog.Logger
	View    func() *meta.State
	// CatchUp is [meta.Log.CatchUp]. HasOldSettings reports whether the node has yet to apply the settings of a state.
	CatchUp        func(context.Context) error
	HasOldSettings func(*meta.State) bool
	// IsOn reports whether any topic has writes in the zone.
	IsOn func() bool
	Peer func(node int32) kmsg.Requestor
	// Dial opens a connection to a node's Kafka listener, which is closed when that node is fenced.
	Dial  func(ctx context.Context, node int32) (net.Conn, error)
	Store func(context.Context) (objstore.Store, error)
	// MemoryBytes bounds the batches on their way to leaders and the staged objects that this node has read.
	MemoryBytes int64
}

// Forwarder is both ends for one node. It implements broker.Forwarder, and is safe for concurrent use.
type Forwarder struct {
	o         Options
	log       *slog.Logger
	formatter *kmsg.RequestFormatter
	process   uint64 // makes the names of its objects unique
	memory    *budget.Budget
	objects   *readcache.Cache
	opened    atomic.Pointer[objstore.Store]
	wasUsed   atomic.Bool // the store may have staged objects
	gatherer  gatherer
	started   time.Time // the zero of [Forwarder.Clock]
	freezes   freezes

	life    context.Context
	stop    context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex // also orders the start of a goroutine and Close
	finished []string   // the keys of objects that no request needs any more
}

// New returns a forwarder. The caller closes it.
func New(o Options) *Forwarder {
	f := &Forwarder{
		o: o, log: ratelog.New(o.Log), process: rand.Uint64(), memory: budget.New(o.MemoryBytes / 2),
		objects: readcache.New(o.MemoryBytes), // which uses half, since it does not prefetch
		// With the rack, the leader counts the bytes that cross.
		formatter: kmsg.NewRequestFormatter(kmsg.FormatterClientID(fmt.Sprintf("%s%d,rack=%s", auth.NodeClientID, o.Node, o.Rack))),
	}
	f.gatherer.forwarder = f
	f.started = time.Now()
	f.freezes.ranAt = f.started
	f.life, f.stop = context.WithCancel(context.Background())
	f.running.Go(f.clean)
	f.running.Go(f.watchFreezes)
	return f
}

// Close fails the requests that are under way, and deletes this process's objects as far as ctx allows.
func (f *Forwarder) Close(ctx context.Context) error {
	f.mu.Lock()
	f.stop()
	f.mu.Unlock()
	f.objects.Close()
	f.running.Wait()
	f.deleteFinished(ctx)
	return nil
}

// Bytes returns about how much memory the forwarder holds.
func (f *Forwarder) Bytes() int64 {
	held, _ := f.memory.Used()
	return held + 2*f.objects.Retained()
}

// spawn runs work in the background, unless the forwarder is closed.
func (f *Forwarder) spawn(work ...func()) (started bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.life.Err() != nil {
		return false
	}
	for _, w := range work {
		f.running.Go(w)
	}
	return true
}

// Others implements broker.Forwarder.
func (f *Forwarder) Others() (nodes []int32) {
	for b := range f.o.View().Brokers() {
		if b.Alive() && b.ID != f.o.Node {
			nodes = append(nodes, b.ID)
		}
	}
	return nodes
}

const (
	// maxCatchUp is what a client waits while the metadata store is away. No proxy changes then.
	maxCatchUp           = time.Second
	settingsPollInterval = 2 * time.Millisecond
)

// CatchUp implements broker.Forwarder.
func (f *Forwarder) CatchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxCatchUp)
	defer cancel()
	err := f.o.CatchUp(ctx)
	for err == nil && f.o.HasOldSettings(f.o.View()) {
		err = backoff.Sleep(ctx, settingsPollInterval)
	}
}

// Peer implements broker.Forwarder.
func (f *Forwarder) Peer(node int32) kmsg.Requestor { return f.o.Peer(node) }

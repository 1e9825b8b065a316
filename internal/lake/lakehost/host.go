// Package lakehost keeps the tables that have the option lake as Iceberg tables too.
//
// One node owns each table's lake and runs its rounds. A round asks the leaders of the buckets that have new rows to write
// them as Parquet, writes a metadata file that has the new offsets, and commits by a compare-and-swap of the table's
// [lakestate.State]. Every round starts from the committed state, so a lost reply, a crash or a second owner can leave unused
// files, but never a row twice. The same owner then applies trims, compacts, and deletes the files that no snapshot uses.
//
// Host.mu is taken before owner.mu, and neither is held during I/O.
package lakehost

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"log/slog"
	"runtime"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/lake/lakestate"
	"github.com/tidemark-io/tidemark/internal/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablethost"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// taskBytes is about the memory of writing a large bucket, or of one compaction.
const taskBytes = 96 << 20

// Options configure [New].
type Options struct {
	NodeID  int32
	Meta    *meta.Log
	Catalog *tablecatalog.Catalog
	// Standalone makes this node own every lake.
	Standalone bool
	// Published says that there is an external catalog. Without one, errors that an earlier one has left are not reported.
	Published bool
	// Store opens the object store, whose deletions wait until its catalog has this node's metadata. Location is the URI that
	// its keys are appended to.
	Store    func(context.Context) (objstore.Store, error)
	Location func() (string, error)
	// Memory bounds the bytes of rounds, beyond one task and the index of primary keys, which takes a quarter as much.
	Memory int64
	// IndexDir holds that index while the node runs. If it is empty, memory does.
	IndexDir string
	Policy   laketable.Policy
	Now      func() time.Time
	Log      *slog.Logger
}

// Leaders reaches the leaders of buckets, this node included.
type Leaders interface {
	// HighWatermark does not open an idle bucket.
	HighWatermark(ctx context.Context, id meta.BucketID) (int64, error)
	// WriteLakeAtLeader calls [Host.WriteBucket] there.
	WriteLakeAtLeader(ctx context.Context, id meta.BucketID, task json.RawMessage) (json.RawMessage, error)
}

// Host is safe for concurrent use. It does no I/O while no table has a lake.
type Host struct {
	o       Options
	tablets *tablethost.Host
	leaders Leaders
	life    context.Context
	end     context.CancelFunc
	running sync.WaitGroup
	// work admits the tasks that encode rows. Large ones get at most half of the cores, which leaves the rest to appends.
	work        *budget.Budget
	wakeCleaner chan struct{}

	mu     sync.Mutex
	owners map[meta.TableID]*owner
	lakes  map[meta.TableID]*cachedLake
	index  *laketable.Index // nil before its first use
}

// New returns a host that can read lakes. Call [Host.Connect] before any other use, [Host.Reconcile] after every change of
// the metadata, and [Host.Close] at the end.
func New(o Options) *Host {
	o.Policy.Now = o.Now
	tasks := max(int64(runtime.GOMAXPROCS(0))/2, 1)
	h := &Host{
		o: o, work: budget.New(max(min(o.Memory, tasks*taskBytes), 1)), wakeCleaner: make(chan struct{}, 1),
		owners: map[meta.TableID]*owner{}, lakes: map[meta.TableID]*cachedLake{},
	}
	h.life, h.end = context.WithCancel(context.Background())
	h.running.Go(h.clean)
	return h
}

// Connect gives the host the parts of the node that depend on it in turn.
func (h *Host) Connect(tablets *tablethost.Host, leaders Leaders) {
	h.tablets, h.leaders = tablets, leaders
}

// Owner returns the node that commits to a table's lake, or -1. Without partitions that is the leader of the first bucket.
// Partitions come and go, so their table is assigned to a live node by rendezvous hashing.
func (h *Host) Owner(t *meta.Table) int32 {
	if h.o.Standalone {
		return h.o.NodeID
	}
	if p, exists := t.Partition(meta.NoPartition); exists {
		first, _ := p.Bucket(0)
		return first.Node
	}
	chosen, highest := int32(-1), uint64(0)
	for b := range h.o.Meta.View().Brokers() {
		hash := fnv.New64a()
		_, _ = fmt.Fprintf(hash, "%d/%d/lake", b.ID, t.ID)
		if score := hash.Sum64(); b.Alive() && score >= highest {
			chosen, highest = b.ID, score
		}
	}
	return chosen
}

// Reconcile starts and stops the rounds of tables so that they match the metadata. It does not wait for them.
func (h *Host) Reconcile(context.Context, *meta.State) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	view := h.o.Meta.View()
	owned := map[meta.TableID]bool{}
	for stored := range view.Tables() {
		t, err := h.o.Catalog.ByID(stored.ID)
		if err != nil || !t.Options.Lake && !lakestate.Exists(view, t.ID) || h.Owner(t.Table) != h.o.NodeID {
			continue
		}
		owned[t.ID] = true
		if h.owners[t.ID] == nil && h.life.Err() == nil {
			h.owners[t.ID] = h.startOwner(t)
		}
		if o := h.owners[t.ID]; o != nil {
			o.follow(t)
		}
	}
	for id, o := range h.owners {
		if !owned[id] {
			o.stop()
			delete(h.owners, id)
		}
	}
	h.forgetDropped(view)
	if h.hasCleaning(view) {
		signal(h.wakeCleaner)
	}
	return nil
}

// ownerOf returns the running owner of a table's lake.
func (h *Host) ownerOf(ctx context.Context, id meta.TableID) (*owner, error) {
	if err := h.Reconcile(ctx, nil); err != nil { // the caller may know the table before the reconciler does
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if o := h.owners[id]; o != nil {
		return o, nil
	}
	return nil, errMoved
}

// admitted runs a task that takes about so many bytes of memory, once there is room for it.
func (h *Host) admitted(ctx context.Context, bytes int64, task func() error) error {
	bytes = h.work.Share(bytes)
	if err := h.work.Acquire(ctx, bytes); err != nil {
		return err
	}
	defer h.work.Release(bytes)
	return task()
}

// Close ends all rounds and waits for them. One that is interrupted is repeated by the next owner.
func (h *Host) Close(context.Context) error {
	h.mu.Lock()
	h.end()
	h.mu.Unlock()
	h.running.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	index := h.index
	h.index = nil
	if index == nil {
		return nil
	}
	return index.Close()
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

package lakehost

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/objstore"
)

// taskBytes is about the memory of writing a large bucket, or of one compaction.
const taskBytes = 96 << 20

// commitBytes is about the least memory of a commit or a sweep, mostly for the compressor and the Avro schemas of a manifest.
const commitBytes = 2 << 20

const (
	minBackoff = 100 * time.Millisecond
	maxBackoff = time.Minute
)

// Options configure [NewCache] and its [Host].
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
	// Memory bounds the bytes of rounds, beyond one task. They draw on Pool, which may be nil.
	Memory int64
	Pool   *budget.Pool
	// ReadBytes bounds the row groups that reads hold, beyond one. They draw on Pool too.
	ReadBytes int64
	// ManifestBytes is the memory that caches the statistics of files.
	ManifestBytes int64
	// FileListBytes bounds the lists of files of the open lakes, beyond those in use. All count against Pool. 0 is no bound.
	FileListBytes int64
	// IndexBytes is the memory of the index of primary keys.
	IndexBytes int64
	// IndexDir holds that index while the node runs. If it is empty, memory does.
	IndexDir string
	// SortDir holds the temporary files of large sorts. If it is empty, memory does.
	SortDir string
	Policy  laketable.Policy
	// Hold returns what retention by age has to keep of a log table's bucket. It may be nil.
	Hold func(meta.BucketID) kafkalog.Hold
	// ViewHold returns what views need of the rows that leave such a bucket. It may be nil.
	ViewHold func(meta.BucketID) tablethost.ViewHold
	Now      func() time.Time
	Log      *slog.Logger
}

// Leaders reaches the leaders of buckets, this node included.
type Leaders interface {
	// HighWatermark does not open an idle bucket.
	HighWatermark(ctx context.Context, id meta.BucketID) (int64, error)
	// BeginWholeRead waits for the SQL statements that are appending to a table. Its function reports that no other has begun to since.
	BeginWholeRead(ctx context.Context, t *tablecatalog.Table) (isWhole func(context.Context) bool, _ error)
	// WriteLakeAtLeader calls [Host.WriteBucket] there.
	WriteLakeAtLeader(ctx context.Context, id meta.BucketID, task json.RawMessage) (json.RawMessage, error)
}

// Host is safe for concurrent use. It does no I/O while no table has a lake.
type Host struct {
	*Cache
	tablets *tablethost.Host
	leaders Leaders
	owners  *jobs.Runner[meta.TableID, *owner]
	// cleaners has one worker while there are dropped lakes.
	cleaners *supervisor.Supervisor[struct{}, *cleaner]
	// work admits the tasks that encode rows. Large ones get at most half of the cores, which leaves the rest to appends.
	work  *budget.Budget
	reads *budget.Budget
	// starts paces the first rounds of new owners.
	starts *rate.Limiter
	// writes bounds the calls of WriteBucket that hold a bucket.
	writes *semaphore.Weighted
	// commits bounds the commits and sweeps under way. They wait only for the store, unlike the rest of a round.
	commits *semaphore.Weighted
	// rounds counts the rounds under way.
	rounds atomic.Int64

	// life ends with Close, which then waits for the calls that owners have made to this node.
	life  context.Context
	end   context.CancelFunc
	calls sync.WaitGroup

	// Guarded by mu.
	reconciled *meta.State           // nil before the first call of Reconcile
	orphans    map[meta.TableID]bool // the dropped tables that still have a lake in reconciled
}

// New returns a host that takes over a cache. Call [Host.Reconcile] after every change of the metadata, and [Host.Close] at the end.
func New(cache *Cache, tablets *tablethost.Host, leaders Leaders) *Host {
	o := cache.o
	tasks := max(int64(runtime.GOMAXPROCS(0))/2, 1)
	workBytes := max(min(o.Memory, tasks*taskBytes), 1)
	supervised := supervisor.Options{
		Clock:   supervisor.Clock{Now: o.Now},
		Log:     o.Log,
		Backoff: backoff.Policy{Min: minBackoff, Max: maxBackoff},
	}
	h := &Host{
		Cache:    cache,
		tablets:  tablets,
		leaders:  leaders,
		cleaners: supervisor.New[struct{}, *cleaner](supervised),
		work:     o.Pool.NewBudget(workBytes),
		writes:   semaphore.NewWeighted(max(workBytes/minTaskBytes, concurrentCalls)),
		commits:  semaphore.NewWeighted(max(o.Memory/commitBytes, concurrentCalls)),
		reads:    o.Pool.NewBudget(max(o.ReadBytes, 1)),
		starts:   rate.NewLimiter(startsPerSecond, startsPerSecond),
		orphans:  map[meta.TableID]bool{},
	}
	h.owners = jobs.NewRunner(o.NodeID, supervised, jobs.Kind[meta.TableID, *owner]{
		Name: "lake", Assign: h.assign, AssignChanged: h.assignChanged, Start: h.start, Describe: h.describeJob,
		Measure: func(ctx context.Context, o *owner) jobapi.Status { return jobapi.Status{Lag: h.measureLag(ctx, o)} },
	})
	h.life, h.end = context.WithCancel(context.Background())
	cache.onFailure.Add(h.wakeOwner)
	return h
}

// wakeOwner starts a round, which reports the damage of a lake or repairs it.
func (h *Host) wakeOwner(id meta.TableID) {
	if o, running := h.owners.Get(id); running {
		o.noteChange()
	}
}

// Owner returns the node that commits to a table's lake, or [supervisor.NoOwner]. Without partitions that is the leader of the
// first bucket, which saves a call in most rounds. Partitions come and go, so their table is assigned to any live node.
func (h *Host) Owner(t *meta.Table) int32 {
	if h.o.Standalone {
		return h.o.NodeID
	}
	if p, exists := t.Partition(meta.NoPartition); exists {
		first, _ := p.Bucket(0)
		return first.Node
	}
	return supervisor.Owner(h.o.Meta.View(), h.o.NodeID, supervisor.LakeRank(t.ID))
}

// Reconcile starts and stops the rounds of tables so that they match the metadata. It does not wait for them.
func (h *Host) Reconcile(ctx context.Context, _ *meta.State) error {
	h.mu.Lock() // so that a call with an older view cannot undo one with a newer
	defer h.mu.Unlock()
	earlier, view := h.reconciled, h.o.Meta.View()
	h.reconciled = view
	changed := changedLakes(earlier, view)
	for id := range view.ChangedBuckets(earlier) {
		changed[id.Table] = true
	}
	for id := range changed {
		h.follow(view, id)
	}
	return errors.Join(h.owners.Reconcile(ctx, view), h.reconcileCleaner(view))
}

// changedLakes returns the tables whose definition or lake has changed since an earlier state, which may be nil.
func changedLakes(earlier, view *meta.State) map[meta.TableID]bool {
	changed := tablecatalog.Changed(earlier, view)
	maps.Copy(changed, lakestate.Changed(earlier, view))
	return changed
}

// follow acts on a change of a table, its buckets or its lake. The caller holds h.mu.
func (h *Host) follow(view *meta.State, id meta.TableID) {
	_, hasTable := view.TableByID(id)
	hasLake := lakestate.Exists(view, id)
	if !hasLake {
		h.forget(id)
	}
	delete(h.orphans, id)
	if hasLake && !hasTable {
		h.orphans[id] = true
	}
	o, running := h.owners.Get(id)
	if !running {
		return
	}
	if t, err := h.o.Catalog.ByID(id); err == nil {
		o.follow(t)
	}
}

// Jobs returns the lakes as jobs.
func (h *Host) Jobs() jobs.Source { return h.owners }

// assign gives all lakes the version 0, since a running owner follows the changes of its table.
func (h *Host) assign(view *meta.State) (map[meta.TableID]jobs.Assignment, error) {
	assigned := map[meta.TableID]jobs.Assignment{}
	for t := range view.Tables() {
		if a := h.assignment(view, t.ID); !a.Idle {
			assigned[t.ID] = a
		}
	}
	return assigned, nil
}

func (h *Host) assignChanged(earlier, view *meta.State) (map[meta.TableID]jobs.Assignment, error) {
	assigned := map[meta.TableID]jobs.Assignment{}
	for id := range changedLakes(earlier, view) {
		assigned[id] = h.assignment(view, id)
	}
	return assigned, nil
}

// assignment is Idle for a table without a lake.
func (h *Host) assignment(view *meta.State, id meta.TableID) jobs.Assignment {
	stored, exists := view.TableByID(id)
	t, err := h.o.Catalog.ByID(id)
	if !exists || err != nil || (!t.Options.Lake && !lakestate.Exists(view, id)) {
		return jobs.Assignment{Idle: true}
	}
	return jobs.Assignment{Owner: h.Owner(stored)}
}

func (h *Host) start(view *meta.State, id meta.TableID, job *supervisor.Job) (*owner, error) {
	t, err := h.o.Catalog.ByID(id)
	if err != nil { // it was dropped just now, which must not fail the calls for other lakes
		stored, _ := view.TableByID(id)
		t = &tablecatalog.Table{Table: stored}
	}
	o := h.newOwner(t, job)
	if isClosed(view, t.Table) {
		o.startDelay = h.starts.Reserve().Delay()
	}
	return o, nil
}

// ownerOf returns the running owner of a table's lake.
func (h *Host) ownerOf(ctx context.Context, id meta.TableID) (*owner, error) {
	if err := h.Reconcile(ctx, nil); err != nil { // the caller may know the table before the reconciler does
		return nil, err
	}
	o, running := h.owners.Get(id)
	if !running {
		return nil, errMoved
	}
	return o, nil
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

// committing runs a commit or a sweep once there is memory for it.
func (h *Host) committing(ctx context.Context, step func() error) error {
	if err := h.commits.Acquire(ctx, 1); err != nil {
		return err
	}
	defer h.commits.Release(1)
	return step()
}

// Close ends all rounds and waits for them, or returns the cause of ctx if that ends first. A round that is interrupted is
// repeated by the next owner.
func (h *Host) Close(ctx context.Context) error {
	h.mu.Lock()
	h.end()
	h.mu.Unlock()
	if err := errors.Join(h.owners.Close(ctx), h.cleaners.Close(ctx)); err != nil {
		return err
	}
	if err := h.waitForCalls(ctx); err != nil {
		return err // the index stays open, since a call may be using it
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	index := h.index
	h.index = nil
	if index == nil {
		return nil
	}
	return index.Close()
}

func (h *Host) waitForCalls(ctx context.Context) error {
	returned := make(chan struct{})
	go func() {
		h.calls.Wait()
		close(returned)
	}()
	select {
	case <-returned:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

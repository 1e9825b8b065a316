package tier

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"iter"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/vfs"
)

const (
	callTimeout = 30 * time.Second
	// workers is how many partitions are maintained at once. Each upload buffers a few parts.
	workers = 4
)

// Metadata is what the tier uses of [meta.Log].
type Metadata interface {
	ClusterID() string
	View() *meta.State
	Do(ctx context.Context, command meta.Command) (meta.Result, error)
	Leads() bool
}

// Options configure a [Manager].
type Options struct {
	Meta Metadata
	// Store returns the object store. It is not called until a topic is tiered.
	Store func(context.Context) (objstore.Store, error)
	// FS holds the logs' files.
	FS vfs.FS
	// Logs yields the open disk logs, and Leads reports whether this node leads one.
	Logs  func() iter.Seq[*partition.Log]
	Leads func(*partition.Log) bool
	// Enabled reports whether a topic has remote.storage.enable.
	Enabled func(*meta.State, *meta.Topic) bool
	Now     func() time.Time

	Interval           time.Duration // between rounds of maintenance; 0 is 5 s
	EraseAfter         time.Duration // from a trim into an object until that is rewritten; 0 is 30 minutes
	CacheBytes         int64         // for reads; 0 is 256 MiB
	CopyBytesPerSecond int64         // of all uploads; 0 is no limit

	Events   Events
	Failures *failing.Tracker // may be nil
}

// Events report the tier's work. None may be nil or block.
type Events struct {
	Copied  func(bytes int64) // one segment
	Read    func(bytes int64) // from the store
	Deleted func(objects int)
	Failed  func(partition string, err error) // maintenance, which the next round retries
	// LateEpoch reports, once for each open log, that an offset has a later leader epoch than the log's epoch file says.
	LateEpoch func(partition string, epoch int32, offset int64)
}

// Manager is the tiered storage of one node. It implements [partition.Tier] and is safe for concurrent use.
type Manager struct {
	o        Options
	cache    *readcache.Cache
	blocks   bufferPool          // of blocks, whose size it determines
	chunks   bufferPool          // of chunks copied out of blocks
	loans    *semaphore.Weighted // of blocks to responses
	copyRate *rate.Limiter
	wake     chan struct{}
	inUse    atomic.Bool

	mu       sync.Mutex
	replicas map[*partition.Log]*replica
}

// New returns a manager that serves reads. [Manager.Run] does everything else.
func New(o Options) *Manager {
	o.Interval = cmp.Or(o.Interval, 5*time.Second)
	o.EraseAfter = cmp.Or(o.EraseAfter, defaultEraseAfter)
	o.CacheBytes = cmp.Or(o.CacheBytes, largestCache)
	return &Manager{
		o:        o,
		cache:    readcache.New(o.CacheBytes),
		blocks:   bufferPool{size: blockBytes(o.CacheBytes)},
		chunks:   bufferPool{size: chunkBytes},
		loans:    semaphore.NewWeighted(maxLoans),
		copyRate: rate.NewLimiter(cmp.Or(rate.Limit(o.CopyBytesPerSecond), rate.Inf), chunkBytes),
		wake:     make(chan struct{}, 1),
		replicas: map[*partition.Log]*replica{},
	}
}

// Close ends the running reads.
func (m *Manager) Close() { m.cache.Close() }

// Reconcile starts and stops maintenance with the first and the last tiered topic. It never blocks.
func (m *Manager) Reconcile(_ context.Context, view *meta.State) error {
	inUse := m.needed(view)
	if m.inUse.Swap(inUse) != inUse {
		select {
		case m.wake <- struct{}{}:
		default:
		}
	}
	return nil
}

func (m *Manager) needed(view *meta.State) bool {
	for range view.List(keyPrefix) {
		return true
	}
	for t := range view.WritableTopics() {
		if m.o.Enabled(view, t) {
			return true
		}
	}
	return false
}

// Run maintains the tiered partitions until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	for wasInUse := false; ctx.Err() == nil; {
		if m.Maintain(ctx) {
			continue
		}
		var tick <-chan time.Time
		inUse := m.inUse.Load()
		if inUse || wasInUse { // one more round: a log gets its new settings a moment after the metadata
			tick = time.After(m.o.Interval)
		}
		wasInUse = inUse
		select {
		case <-m.wake:
		case <-tick:
		case <-ctx.Done():
		}
	}
}

// Maintain runs one round, and reports whether segments are left that could be copied at once. Rounds must not overlap.
func (m *Manager) Maintain(ctx context.Context) (more bool) {
	var group errgroup.Group
	var unfinished atomic.Bool
	group.SetLimit(workers)
	for _, r := range m.tiered() {
		group.Go(func() error {
			more, err := r.maintain(ctx)
			unfinished.CompareAndSwap(false, more)
			if ctx.Err() == nil {
				m.report(failing.OfPartition(failing.Upload, r.log.String()), err)
			}
			return nil
		})
	}
	_ = group.Wait() // failures were reported
	view, purges := m.o.Meta.View(), m.o.Meta.Leads()
	for key := range view.List(keyPrefix) {
		if !purges || !topicDeleted(view, key) {
			continue
		}
		if err := m.purge(ctx, view, key); err != nil && ctx.Err() == nil {
			m.report(failing.Task{Kind: failing.GarbageCollection, Part: key}, err)
			break
		}
	}
	return unfinished.Load()
}

// topicDeleted also holds for a topic that has moved to object storage, with its tiered records.
func topicDeleted(view *meta.State, key string) bool {
	text, _, _ := strings.Cut(strings.TrimPrefix(key, keyPrefix), "/")
	id, err := hex.DecodeString(text)
	if err != nil || len(id) != len(meta.TopicID{}) {
		return false
	}
	_, exists := view.TopicByID(meta.TopicID(id))
	_, moved := view.ObjectTopicTable(meta.TopicID(id))
	return !exists || moved
}

// report drops the errors of a log that was closed or lost its leadership meanwhile.
func (m *Manager) report(task failing.Task, err error) {
	for _, ended := range []error{nil, kafkalog.ErrClosed, kafkalog.ErrFenced, partition.ErrClosed, partition.ErrDeleted, partition.ErrNotLeader} {
		if errors.Is(err, ended) {
			m.o.Failures.Report(task, 0, nil)
			return
		}
	}
	m.o.Failures.Report(task, m.o.Interval, err)
	m.o.Events.Failed(task.Part, err)
}

// tiered returns the replicas that are tiered or are ceasing to be, and forgets those that were closed.
func (m *Manager) tiered() map[*partition.Log]*replica {
	open := map[*partition.Log]*replica{}
	for l := range m.o.Logs() {
		if l.Config().RemoteStorageEnable || m.hasRemains(l) {
			open[l] = m.replica(l)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.replicas, func(l *partition.Log, _ *replica) bool { return open[l] == nil })
	return open
}

func (m *Manager) hasRemains(l *partition.Log) bool {
	_, recorded := m.o.Meta.View().Get(checkpointKey(l))
	return recorded || l.Segments().LogStart() < l.Segments().LocalLogStart()
}

func (m *Manager) replica(l *partition.Log) *replica {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.replicas[l] == nil {
		m.replicas[l] = &replica{manager: m, log: l, key: checkpointKey(l)}
	}
	return m.replicas[l]
}

// Usage returns, for the partitions that this node leads, the bytes in the store and the bytes of sealed segments that
// are not there yet.
func (m *Manager) Usage() (stored, lag int64) {
	m.mu.Lock()
	replicas := maps.Clone(m.replicas)
	m.mu.Unlock()
	for l, r := range replicas {
		lag += r.lagBytes.Load()
		if f := r.manifest.Load(); f != nil && m.o.Leads(l) {
			for _, s := range f.objects {
				stored += s.bytes + s.indexBytes
			}
		}
	}
	return stored, lag
}

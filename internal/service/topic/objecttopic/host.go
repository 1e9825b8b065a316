package objecttopic

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/hooks"
	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/meta/topicseal"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/reconcile"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// Options are the dependencies of a [Host].
type Options struct {
	Env        *service.Env
	Meta       *meta.Log
	Catalog    *topicview.Catalog
	Tables     *tablecatalog.Catalog
	Reconciler *reconcile.Reconciler
	Admin      Admin
	// Externals is where the host adds its logs to those on disk.
	Externals *hooks.List[hosting.External]
	// TableService reads the changes of tables that rebuilds have replaced. The host adds a hook to it.
	TableService *tableservice.Service

	// Tablet waits for a bucket of this node to open. If it is open, it is returned even though ctx has ended.
	Tablet func(ctx context.Context, id meta.BucketID) (*logtablet.Tablet, error)
	// ClosedLog returns a read-only copy of the log of an idle bucket without waiting, or nil. The copy is valid while isCurrent
	// returns true.
	ClosedLog func(id meta.BucketID) (log *logtablet.Tablet, isCurrent func() bool)
	// Prepare checks the object store and makes metadata ready for tables.
	Prepare func(context.Context) error
	// Mirror returns [partition.Options].Mirror for a log. It may be nil.
	Mirror func(topic string, id meta.TopicID, index int32) func() partition.Mirror
	Holds  partition.Holds // may be nil
	Admit  partition.Admit // likewise
	// CheckSpace is [tableservice.Options].CheckSpace. It may be nil.
	CheckSpace func(bytes, later int64) error

	Events         partition.Events
	CacheBytes     int64
	RetentionCheck time.Duration // 0 is five minutes
	// CompactionPause is the least time between two compactions of a partition.
	CompactionPause time.Duration
}

// Host is the logs of one node. It is safe for concurrent use.
type Host struct {
	o      Options
	cache  *readcache.Cache
	loop   *reconcile.Loop
	noWait context.Context

	retention sync.Once

	// The loop's own.
	reconciled *meta.State           // nil before the first pass
	unsettled  subjects              // those for which the last pass had commands
	unnamed    map[meta.TableID]bool // tables that were reported to have no changelog topic

	mu   sync.Mutex
	logs map[partitionID]*hosted
}

type partitionID struct {
	topic meta.TopicID
	index int32
}

type hosted struct {
	*tabletBackend
	topic *backend.Topic // whose settings the log has
	// isCurrent is set for the read-only copy of an idle bucket.
	isCurrent func() bool
}

func (l *hosted) isValid() bool {
	return l.tablet.Err() == nil && (l.isCurrent == nil || l.isCurrent())
}

// Open starts to follow the metadata log. Its background work ends with the life of o.Env.
func Open(o Options) *Host {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	h := &Host{o: o, cache: readcache.New(o.CacheBytes), noWait: ended, logs: map[partitionID]*hosted{}, unnamed: map[meta.TableID]bool{}}
	h.loop = o.Reconciler.Add("object topics", h.reconcile)
	o.Externals.Add(h)
	o.TableService.Hooks.LastConsumed.Add(h.LastConsumed)
	return h
}

// Close ends reads. The tablets stay open.
func (h *Host) Close(ctx context.Context) error {
	h.cache.Close()
	return h.loop.Stop(ctx)
}

// Find returns the log of a partition whose bucket is open or idle on this node. It does not wait. It returns the errors of
// [backend.Backend].
func (h *Host) Find(id meta.TopicID, index int32) (*partition.Log, error) {
	return h.find(id, index, true)
}

// find keeps a bucket that opens on demand open only for a client, and gives a client a read-only copy of one that is idle. Other
// callers do not find that.
func (h *Host) find(id meta.TopicID, index int32, forClient bool) (*partition.Log, error) {
	view := h.o.Meta.View()
	t, ok := h.o.Catalog.View(view).ByID(id)
	switch {
	case !ok:
		return nil, backend.ErrUnknownTopicID
	case index < 0 || int(index) >= len(t.Partitions):
		return nil, backend.ErrUnknownPartition
	case t.Partitions[index].Leader != h.o.Env.NodeID:
		return nil, backend.ErrNotLeader
	}
	bucketID := bucketOf(view, t, index)
	if view.OpensOnDemand(bucketID.Table) {
		bucket, exists := view.Bucket(bucketID)
		switch s, _ := view.Stream(bucket.Stream); {
		case forClient && s.Opened:
			_, _ = h.o.Tablet(h.noWait, bucketID) // counts as a use
		case !forClient && exists && !s.Opened:
			return nil, backend.ErrNotLeader
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if l := h.logs[partitionID{id, index}]; l != nil && l.isValid() && l.bucket == bucketID {
		if l.topic != t {
			h.configureLocked(id, l)
		}
		if forClient {
			l.stamp(&l.askedAt)
		}
		return l.log, nil
	}
	return h.attachLocked(view, t, index, forClient)
}

// configureLocked gives a log the newest settings of its topic. Its caller's view of the metadata may be older.
func (h *Host) configureLocked(id meta.TopicID, l *hosted) {
	t, exists := h.o.Catalog.View(h.o.Meta.View()).ByID(id)
	if !exists || t == l.topic {
		return
	}
	isChanged := !t.Config.Equal(l.topic.Config)
	l.topic = t
	if isChanged {
		l.log.SetConfig(t.Config)
	}
}

// bucketOf returns the bucket that a partition shows now, or the zero value if its table is gone.
func bucketOf(view *meta.State, t *backend.Topic, index int32) meta.BucketID {
	shown := topicview.MapOf(view, t)
	if shown.Table == nil {
		return meta.BucketID{}
	}
	return shown.Partition(index).Bucket
}

func (h *Host) attachLocked(view *meta.State, t *backend.Topic, index int32, forClient bool) (*partition.Log, error) {
	o := partition.Options{
		Topic: t.Name, Index: index, TopicID: t.ID, Config: t.Config, LeaderEpoch: t.Partitions[index].LeaderEpoch,
		Now: h.o.Env.Now, Events: h.o.Events, Holds: h.o.Holds, Admit: h.o.Admit, Sealed: topicseal.Watch(h.o.Meta, t.ID),
	}
	if h.o.CheckSpace != nil && !topicview.InternalTopic(t.Name) {
		o.Room = func(bytes int) error { return h.o.CheckSpace(int64(bytes), 0) }
	}
	if h.o.Mirror != nil {
		o.Mirror = h.o.Mirror(t.Name, t.ID, index)
	}
	shown := topicview.MapOf(view, t)
	id := shown.Partition(index).Bucket
	continuation := h.continuation(view, shown, index)
	bucket, exists := view.Bucket(id)
	if !exists {
		if continuation != nil {
			o.LeaderEpoch -= continuation.epoch
		}
		return continuation.newLog(o, vacant{epoch: o.LeaderEpoch}), nil
	}
	opened, isCurrent, err := h.tabletOf(view, id)
	if errors.Is(err, logtablet.ErrDataLoss) {
		return nil, &partition.StorageError{Topic: t.Name, Partition: index, Doing: "open", Err: err}
	} else if err != nil || int64(opened.LeaderEpoch()) < bucket.LeaderEpoch { // it is opened again in that epoch
		return nil, backend.ErrNotLeader
	}
	b := &tabletBackend{bucket: id, tablet: opened, format: recordFormat{}, continued: continuation, cache: h.cache, stream: func() catalog.Stream {
		s, _ := h.o.Meta.View().Stream(bucket.Stream)
		return s
	}}
	b.hasProxies = func() bool { return mayHaveProxies(h.o.Meta.View()) }
	if t.Config.Storage == topicconfig.StorageChangelog {
		table, err := h.o.Tables.ByID(id.Table)
		if err != nil { // it was dropped meanwhile
			return nil, backend.ErrNotLeader
		}
		b.format = &changelogFormat{
			stagedMs: table.Lifecycle.StagedMs,
			describe: func(schemaID int16) (*changelogSchema, error) {
				return describeChangelog(h.o.Tables, id.Table, schemaID)
			},
			newestID: func() int16 {
				if now, err := h.o.Tables.ByID(id.Table); err == nil {
					return now.Newest().ID
				}
				return -1 // describe reports it
			},
		}
	}
	b.cleaning.pause = h.o.CompactionPause
	b.open(o)
	key := partitionID{t.ID, index}
	if old := h.logs[key]; old != nil {
		_ = old.log.Close() // a backend's Close does not fail
	}
	h.logs[key] = &hosted{tabletBackend: b, topic: t, isCurrent: isCurrent}
	if forClient {
		b.stamp(&b.askedAt)
	}
	return b.log, nil
}

// tabletOf returns the read-only copy of an idle bucket, so that consumers and monitoring open none, or else the open tablet.
func (h *Host) tabletOf(view *meta.State, id meta.BucketID) (log *logtablet.Tablet, isCurrent func() bool, err error) {
	if view.OpensOnDemand(id.Table) {
		log, isCurrent = h.o.ClosedLog(id)
	}
	if log != nil {
		h.retention.Do(func() { h.o.Env.Go(h.runRetention) }) // which frees the copy
		return log, isCurrent, nil
	}
	log, err = h.o.Tablet(h.noWait, id)
	return log, nil, err
}

// All yields the logs that this node leads, except those of idle buckets.
func (h *Host) All() iter.Seq[*partition.Log] {
	return h.logsOf((*meta.State).Topics, func(c topicconfig.Config) bool { return !c.Storage.OnDisk() })
}

// Compacted yields those of [Host.All] whose topics are compacted.
func (h *Host) Compacted() iter.Seq[*partition.Log] {
	return h.logsOf((*meta.State).WritableTopics, func(c topicconfig.Config) bool { return !c.Storage.OnDisk() && c.CleanupPolicy.Compacts() })
}

func (h *Host) logsOf(among func(*meta.State) iter.Seq[*meta.Topic], wanted func(topicconfig.Config) bool) iter.Seq[*partition.Log] {
	return func(yield func(*partition.Log) bool) {
		view := h.o.Meta.View()
		for stored := range among(view) {
			t := h.o.Catalog.Topic(view, stored)
			if !wanted(t.Config) {
				continue
			}
			for i := range t.Partitions {
				if l, err := h.find(t.ID, int32(i), false); err == nil && !yield(l) {
					return
				}
			}
		}
	}
}

// unusedTime is how long the read-only copy of an idle bucket is kept after a client has last asked for it.
const unusedTime = 5 * time.Minute

// prune closes the logs of deleted topics and of buckets that have left, opened or closed, which answers the fetches that wait on them.
// It also frees the unused copies of idle buckets, and gives the other logs their topics' settings.
func (h *Host) prune() { h.pruneAmong(func(partitionID, *hosted) bool { return true }) }

// pruneAmong is [Host.prune] for the logs that may be affected.
func (h *Host) pruneAmong(isAffected func(partitionID, *hosted) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	view := h.o.Meta.View()
	topics := h.o.Catalog.View(view)
	for id, l := range h.logs {
		if !isAffected(id, l) {
			continue
		}
		isUnused := l.isCurrent != nil && time.Since(time.Unix(0, l.askedAt.Load())) > unusedTime
		switch t, exists := topics.ByID(id.topic); {
		case !exists:
			_ = l.log.Remove(nil)
		case isUnused || !l.isValid() || t.Partitions[id.index].Leader != h.o.Env.NodeID || l.bucket != bucketOf(view, t, id.index):
			_ = l.log.Close()
		default:
			h.configureLocked(id.topic, l)
			continue
		}
		delete(h.logs, id)
	}
}

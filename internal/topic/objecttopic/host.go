// Package objecttopic serves Kafka topics whose partitions are the buckets of a table: topics with
// tidemark.storage=object, and the changelogs of primary-key tables.
//
// The tablet host opens, moves and destroys the buckets like those of any table. This package keeps topics and tables
// paired in metadata, and gives each tablet the interface of a Kafka log.
package objecttopic

import (
	"context"
	"errors"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/internal/base/service"
	"github.com/tidemark-io/tidemark/internal/placement/reconcile"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/internal/topic/topicview"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/partition"
	"github.com/tidemark-io/tidemark/stream/catalog"
	"github.com/tidemark-io/tidemark/topicconfig"
)

// Options are the dependencies of a [Host].
type Options struct {
	Env        *service.Env
	Meta       *meta.Log
	Catalog    *topicview.Catalog
	Tables     *tablecatalog.Catalog
	Reconciler *reconcile.Reconciler
	Admin      Admin

	// Tablet waits for a bucket of this node to open. If it is open, it is returned even though ctx has ended.
	Tablet func(ctx context.Context, id meta.BucketID) (*tablet.Tablet, error)
	// Prepare checks the object store and makes metadata ready for tables.
	Prepare func(context.Context) error
	// Mirror returns [partition.Options].Mirror for a log. It may be nil.
	Mirror func(topic string, id meta.TopicID, index int32) func() partition.Mirror
	Holds  partition.Holds // may be nil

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
	tables atomic.Pointer[tableservice.Service] // nil before Connect

	retention sync.Once
	unnamed   map[meta.TableID]bool // tables that were reported to have no changelog topic; the loop's own

	mu   sync.Mutex
	logs map[partitionID]*hosted
}

type partitionID struct {
	topic meta.TopicID
	index int32
}

type hosted struct {
	*backend
	topic *broker.Topic // whose settings the log has
}

// Open starts to follow the metadata log. Its background work ends with the life of o.Env.
func Open(o Options) *Host {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	h := &Host{o: o, cache: readcache.New(o.CacheBytes), noWait: ended, logs: map[partitionID]*hosted{}, unnamed: map[meta.TableID]bool{}}
	h.loop = o.Reconciler.Add("object topics", h.reconcile)
	return h
}

// Connect gives the host the table service, which depends on it in turn. That reads the changes of tables that rebuilds have replaced.
func (h *Host) Connect(tables *tableservice.Service) { h.tables.Store(tables) }

// Close ends reads. The tablets stay open.
func (h *Host) Close(ctx context.Context) error {
	h.cache.Close()
	return h.loop.Stop(ctx)
}

// Find returns the log of a partition whose bucket is open on this node. It does not wait. The errors are those of
// [broker.Backend].
func (h *Host) Find(id meta.TopicID, index int32) (*partition.Log, error) {
	return h.find(id, index, true)
}

// find keeps a bucket that opens on demand open only for a client. Other callers do not find one that is idle.
func (h *Host) find(id meta.TopicID, index int32, forClient bool) (*partition.Log, error) {
	view := h.o.Meta.View()
	t, ok := h.o.Catalog.View(view).ByID(id)
	switch {
	case !ok:
		return nil, broker.ErrUnknownTopicID
	case index < 0 || int(index) >= len(t.Partitions):
		return nil, broker.ErrUnknownPartition
	case t.Partitions[index].Leader != h.o.Env.NodeID:
		return nil, broker.ErrNotLeader
	}
	bucketID := bucketOf(view, t, index)
	if view.OpensOnDemand(bucketID.Table) {
		bucket, exists := view.Bucket(bucketID)
		if s, _ := view.Stream(bucket.Stream); forClient {
			_, _ = h.o.Tablet(h.noWait, bucketID) // counts as a use
		} else if exists && !s.Opened {
			return nil, broker.ErrNotLeader
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if l := h.logs[partitionID{id, index}]; l != nil && l.tablet.Err() == nil && l.bucket == bucketID {
		if l.topic != t {
			l.topic = t
			l.log.SetConfig(t.Config)
		}
		if forClient {
			l.stamp(&l.askedAt)
		}
		return l.log, nil
	}
	return h.attachLocked(view, t, index)
}

// bucketOf returns the bucket that a partition shows now, or the zero value if its table is gone.
func bucketOf(view *meta.State, t *broker.Topic, index int32) meta.BucketID {
	shown := topicview.MapOf(view, t)
	if shown.Table == nil {
		return meta.BucketID{}
	}
	return shown.Partition(index).Bucket
}

func (h *Host) attachLocked(view *meta.State, t *broker.Topic, index int32) (*partition.Log, error) {
	o := partition.Options{
		Topic: t.Name, Index: index, TopicID: t.ID, Config: t.Config, LeaderEpoch: t.Partitions[index].LeaderEpoch,
		Now: h.o.Env.Now, Events: h.o.Events, Holds: h.o.Holds,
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
		return continuation.newLog(o, vacant{o.LeaderEpoch}), nil
	}
	opened, err := h.o.Tablet(h.noWait, id)
	if errors.Is(err, tablet.ErrDataLoss) {
		return nil, &partition.StorageError{Topic: t.Name, Partition: index, Doing: "open", Err: err}
	} else if err != nil || int64(opened.LeaderEpoch()) < bucket.LeaderEpoch { // it is opened again in that epoch
		return nil, broker.ErrNotLeader
	}
	b := &backend{bucket: id, tablet: opened, format: recordFormat{}, continued: continuation, cache: h.cache, stream: func() catalog.Stream {
		s, _ := h.o.Meta.View().Stream(bucket.Stream)
		return s
	}}
	b.level = func() meta.Level { return h.o.Meta.View().Level() }
	if t.Config.Storage == topicconfig.StorageChangelog {
		b.format = &changelogFormat{describe: func(schemaID int16) (*changelogSchema, error) {
			return describeChangelog(h.o.Tables, id.Table, schemaID)
		}}
	}
	b.cleaning.pause = h.o.CompactionPause
	b.open(o)
	key := partitionID{t.ID, index}
	if old := h.logs[key]; old != nil {
		_ = old.log.Close() // a backend's Close does not fail
	}
	h.logs[key] = &hosted{b, t}
	return b.log, nil
}

// All yields the logs that this node leads, except those of idle buckets.
func (h *Host) All() iter.Seq[*partition.Log] {
	return h.logsOf(func(c topicconfig.Config) bool { return !c.Storage.OnDisk() })
}

// Compacted yields those of [Host.All] whose topics are compacted.
func (h *Host) Compacted() iter.Seq[*partition.Log] {
	return h.logsOf(func(c topicconfig.Config) bool { return !c.Storage.OnDisk() && c.CleanupPolicy.Compacts() })
}

func (h *Host) logsOf(wanted func(topicconfig.Config) bool) iter.Seq[*partition.Log] {
	return func(yield func(*partition.Log) bool) {
		for t := range h.o.Catalog.View(h.o.Meta.View()).All() {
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

// prune closes the logs of deleted topics and of buckets that have left, which answers the fetches that wait on them.
func (h *Host) prune() {
	h.mu.Lock()
	defer h.mu.Unlock()
	view := h.o.Meta.View()
	topics := h.o.Catalog.View(view)
	for id, l := range h.logs {
		switch t, exists := topics.ByID(id.topic); {
		case !exists:
			_ = l.log.Remove(nil)
		case l.tablet.Err() != nil || t.Partitions[id.index].Leader != h.o.Env.NodeID || l.bucket != bucketOf(view, t, id.index):
			_ = l.log.Close()
		default:
			continue
		}
		delete(h.logs, id)
	}
}

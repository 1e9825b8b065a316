// Package relay serves the consumers of a zone the partitions of object topics that nodes of other zones lead. Only offsets and
// locations cross between the zones. The records come from the object store.
//
//	consumer         relay                                            leader
//	   |  Fetch        |   watch: these positions are known              |   one waiting request for all partitions
//	   |-------------->|------------------------------------------------>|
//	   |               |   locate: where are the records from here on?   |   the leader makes every check of a read
//	   |               |------------------------------------------------>|
//	   |  records      |   GET, once for each WAL object --> store
//	   |<--------------|
//
// A relay decides nothing. It shows the records that the leader has located for one read, with that read's aborted transactions.
// If it cannot get them from the store, it fetches them from the leader. If that fails too, it sends the consumer to the leader.
package relay

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/topic/objecttopic"
)

// openTimeout is how long a fetch waits for a leader's first answer about a partition.
const openTimeout = callTimeout

// Leader has the partitions that this node leads. [objecttopic.Host] implements it.
type Leader interface {
	Find(id meta.TopicID, index int32) (*partition.Log, error)
	Locate(id meta.TopicID, index int32, from, to int64, iso partition.Isolation, maxBytes int) (objecttopic.Located, error)
}

// Options are the dependencies of a [Relay].
type Options struct {
	Env *service.Env
	// View returns the newest metadata, and Topics the topics in it.
	View   func() *meta.State
	Topics func() backend.Topics
	Leader Leader
	Peer   func(node int32) kmsg.Requestor
	// Engine returns this node's stream engine, which it may have to start.
	Engine func(context.Context) (*stream.Engine, error)
	// CacheBytes bounds the memory of WAL objects and of the records that were read.
	CacheBytes int64
}

// Relay is both ends for one node. It implements [broker.Relay], and is safe for concurrent use.
type Relay struct {
	o       Options
	log     *slog.Logger
	life    context.Context
	stop    context.CancelFunc
	running sync.WaitGroup
	reads   *readcache.Cache // Kafka batches
	store   *store

	mu    sync.Mutex // also guards the links
	links map[int32]*link
}

// New returns a relay that does nothing until it is asked. The caller closes it.
func New(o Options) *Relay {
	r := &Relay{o: o, log: ratelog.New(o.Env.Log), links: map[int32]*link{}}
	r.life, r.stop = context.WithCancel(context.Background())
	// A cache that does not prefetch uses half of its capacity.
	r.reads = readcache.New(o.CacheBytes)
	r.store = &store{relay: r, objects: readcache.New(o.CacheBytes)}
	return r
}

// Close closes all logs, and waits for the relay's goroutines.
func (r *Relay) Close(context.Context) error {
	r.mu.Lock()
	r.stop()
	r.mu.Unlock()
	r.reads.Close()
	r.store.objects.Close()
	r.running.Wait()
	return nil
}

// Bytes returns the memory of the caches, and as much again for the loads that replace their content.
func (r *Relay) Bytes() int64 { return 2 * (r.reads.Retained() + r.store.objects.Retained()) }

// spawn runs work in the background, unless the relay is closed.
func (r *Relay) spawn(work func()) (started bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.life.Err() != nil {
		return false
	}
	r.running.Go(work)
	return true
}

// Serves implements [broker.Relay].
func (r *Relay) Serves(t *backend.Topic) bool { return placement.IsRelayed(t.Config) }

// Logs implements [broker.Relay].
func (r *Relay) Logs(partitions []backend.PartitionID) []*partition.Log {
	topics := r.o.Topics()
	remotes := make([]*remote, len(partitions))
	r.mu.Lock()
	for i, id := range partitions {
		if t, exists := topics.ByID(id.Topic); exists && int(id.Index) < len(t.Partitions) {
			remotes[i] = r.openLocked(t, id)
		}
	}
	r.mu.Unlock()

	ctx, cancel := context.WithTimeout(r.life, openTimeout)
	defer cancel()
	logs := make([]*partition.Log, len(partitions))
	for i, p := range remotes {
		if p != nil && p.await(ctx) {
			logs[i] = p.log
		}
	}
	return logs
}

// openLocked returns a partition in its current leader epoch, or nil.
func (r *Relay) openLocked(t *backend.Topic, id backend.PartitionID) *remote {
	current := t.Partitions[id.Index]
	if current.Leader < 0 || current.Leader == r.o.Env.NodeID || r.life.Err() != nil {
		return nil
	}
	l := r.links[current.Leader]
	if l == nil {
		l = newLink(r, current.Leader)
		r.links[current.Leader] = l
		r.running.Go(l.watch)
	}
	p := l.remotes[id]
	if p != nil && p.epoch != current.LeaderEpoch {
		l.dropLocked(p)
		p = nil
	}
	if p == nil {
		p = newRemote(l, t, id)
		l.addLocked(p)
	}
	p.usedAt = time.Now()
	return p
}

package hosting

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/hooks"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// Options configure a [Set].
type Options struct {
	LogSettings

	// Outdated says that the data directory is an old copy, and that the metadata counts none of its replicas as in sync.
	Outdated bool

	Env       *service.Env
	Data      *datadir.Dir
	Inventory *Inventory
	Meta      *meta.Log
	Member    *meta.Member
	Catalog   *topicview.Catalog
	Progress  Progress
	Tier      partition.Tier
	Holds     partition.Holds // may be nil
	Admit     partition.Admit // likewise
	// Mirror returns [partition.Options].Mirror for a log. It may be nil.
	Mirror func(topic string, id meta.TopicID, index int32) func() partition.Mirror

	// JournalFrom is [partition.JournalOptions].From.
	JournalFrom int
	// TailBytes is the part of MaxUnsyncedBytes that holds the newest records until their segments are written; 0 writes them at once.
	TailBytes int64
	// TailsAtOnce gives even the smallest segment a tail in memory, for tests.
	TailsAtOnce bool
}

// LogSettings are the part of [Options] that the server's configuration sets. Zero values are the defaults.
type LogSettings struct {
	RecoveryThreads  int   // logs opened or closed at the same time
	SyncWorkers      int   // logs synced at the same time
	MaxOpenFiles     int   // descriptors kept for files that are not being written
	MaxUnsyncedBytes int64 // of all logs

	// DiskReserve is how many bytes of the disk are kept free of records: with less, producers are refused, so that metadata,
	// committed offsets and deletions have room. Negative is none.
	DiskReserve int64

	InitialTaskDelay time.Duration // before retention and the expiry of producers first run; 0 is none
	RetentionCheck   time.Duration
	ProducerCheck    time.Duration
	ProducerExpiry   time.Duration

	// How often the checkpoint files are written when something has moved.
	RecoveryPointCheckpoint, LogStartCheckpoint, HighWatermarkCheckpoint time.Duration
}

// Progress is told how [Set.Open] advances.
type Progress interface {
	Enter(phase string, total int)
	Opening(name string) (opened func())
	Step() (done int)
}

// Set is the open partitions of a node. It is safe for concurrent use.
type Set struct {
	*Inventory
	config  Options
	env     *service.Env
	data    *datadir.Dir
	meta    *meta.Log
	catalog *topicview.Catalog

	defaults sync.RWMutex // taken before names
	names    nameLocks
	external hooks.List[External]

	logEnv          *kafkalog.Env
	logEvents       partition.Events
	flusher         *partition.Flusher
	maintainer      *partition.Maintainer
	waits           journalWaits
	checkpoints     *checkpoints
	space           *space
	topics          *observe.Topics
	opened          bool        // every log was opened, or is known not to open
	unverified      atomic.Bool // replicas are open whose losses the metadata does not know yet
	outdated        sync.Map    // the logs that markOutdated has found, until their partitions have leaders
	reapplying      sync.Map    // the ids of the topics for which applyLater waits
	replicasChanged chan struct{}
	reconciled      atomic.Pointer[meta.State] // nil before the first call of Reconcile

	mu       sync.Mutex
	onDelete []func()
}

// New returns a set without open logs. The caller calls [Set.Open], and [Set.Close] even if that fails.
func New(o Options) *Set {
	s := &Set{Inventory: o.Inventory, config: o, env: o.Env, data: o.Data, meta: o.Meta, catalog: o.Catalog}
	s.replicasChanged = make(chan struct{}, 1)
	s.openEngine()
	return s
}

// Close syncs and closes every log. The environment's background work must have stopped.
func (s *Set) Close(context.Context) error {
	return errors.Join(s.closePartitions(), s.closeEngine())
}

// Find returns the log of a partition that this node leads. It returns the errors of [backend.Backend].
func (s *Set) Find(id meta.TopicID, index int32) (*partition.Log, error) {
	l, err := s.partitions.find(id, index)
	if (err == nil && follows(l)) || (errors.Is(err, backend.ErrUnknownTopicID) && s.pending(id)) {
		return nil, backend.ErrNotLeader
	}
	if err != nil {
		return s.findExternal(id, index, err)
	}
	return l, nil
}

// Failed names the partitions that could not be opened or refuse appends, in order.
func (s *Set) Failed() []string { return s.partitions.failed() }

// CheckSpace returns an error while the disk has less free space than its reserve.
func (s *Set) CheckSpace() error { return s.space.room(0) }

// CheckSpaceFor returns an error unless the reserve stays free after some bytes are written now, and owed more bytes later.
func (s *Set) CheckSpaceFor(bytes, owed int64) error { return s.space.roomAfter(bytes, owed) }

// Overview describes the disk and the topics for the status page.
func (s *Set) Overview() (backend.DiskSpace, []backend.TopicUsage) {
	topics := s.partitions.overview()
	s.countExternal(topics)
	for i := range topics {
		t := &topics[i]
		t.WrittenRecords, t.WrittenBytes = s.topics.Appended(t.Name)
	}
	return s.Disk(), topics
}

// OnDelete registers a function that is called after a topic was deleted. It must not block.
func (s *Set) OnDelete(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.onDelete = append(s.onDelete, f)
}

// Lock excludes other local changes to topics of this name, and to the default settings.
func (s *Set) Lock(name string) (unlock func()) {
	s.defaults.RLock()
	release := s.names.lock(name)
	return func() {
		release()
		s.defaults.RUnlock()
	}
}

// LockAll is [Set.Lock] for every name.
func (s *Set) LockAll() (unlock func()) {
	s.defaults.Lock()
	return s.defaults.Unlock
}

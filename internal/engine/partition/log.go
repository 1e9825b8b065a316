package partition

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// Options describe one log to [Open].
type Options struct {
	// Shared by all logs of a process; none may be nil. The caller closes them after its logs, Env last.
	Env        *kafkalog.Env
	Flusher    *Flusher
	Maintainer *Maintainer

	// Now is the clock; nil is time.Now.
	Now func() time.Time

	Dir     string // the log's own directory; created if it does not exist
	Topic   string
	Index   int32
	TopicID [16]byte
	Config  topicconfig.Config

	// LeaderEpoch is the term of this node's leadership, at least 0. It is written into each batch.
	LeaderEpoch int32

	// Clean says that the log was closed cleanly. Then hardly a record is read at open, and none if Summary is what
	// [Log.Summary] returned then; it may be nil.
	Clean   bool
	Summary *kafkalog.Summary

	// What the checkpoints of the data directory say, or -1: offsets that are flushed, the high watermark, and the first
	// offset that may be read. Unless the log follows the page cache, or did, everything below the high watermark is
	// flushed too, which [Log.PrepareConfig] ensures when the configuration changes: records below either are never cut
	// off as the torn end of a log. A log that ends below it is reported to LogEndBehind of Env's events.
	RecoveryPoint, HighWatermark, LogStart int64

	// PageCached says that the log followed the page cache when HighWatermark was written, whatever its configuration is now:
	// then HighWatermark does not say what is flushed.
	PageCached bool

	// Changed is called after the high watermark or the log start moved, for whoever keeps checkpoints of them. It
	// must be quick and must not call the log. May be nil.
	Changed func()

	// Room is called before each append with the number of incoming bytes; its error refuses the append, as
	// [ErrLowDisk]. It must be quick and must not call the log. If nil, there is always room.
	Room func(bytes int) error

	// Tier serves what tiered storage has removed from the disk. It may be nil if nothing is.
	Tier Tier

	// Replica is nil for the only copy of a partition outside a cluster.
	Replica *ReplicaOptions

	// Mirror returns the newest state of a log that may be mirrored. It must be quick and must not call the log. May be nil.
	Mirror func() Mirror

	// Move returns the newest state of the topic's move to object storage. It must be quick and must not call the log. May be nil.
	Move func() MoveState

	// Sealed reports whether the topic is about to be deleted, so that no append may be acknowledged. It must be quick. May be nil.
	Sealed func() bool

	// Holds is asked before retention by age or compaction deletes records. May be nil.
	Holds Holds

	// Admit may be nil.
	Admit Admit

	Events Events

	// TierStart and TierEnd are the offsets that the tier holds, from the first up to the second. A log without local records
	// that ends before TierEnd continues there. Both are 0 for a replica that can copy from a leader instead.
	TierStart, TierEnd int64
	// LostEnd is where a log that continues at TierEnd had ended before its files were lost, or 0. Empty batches durably take the
	// offsets between the two, so that none is assigned again.
	LostEnd int64
}

// Holds returns what retention by age and compaction have to keep of a partition. It must be quick and must not call the log.
type Holds func(topicID [16]byte, index int32) kafkalog.Hold

// Admit is called before each append, without any lock. Its error refuses the append as [ErrLowDisk]. Unlike that of [Options].Room it
// concerns only one topic, so another replica would do no better as the leader. isCopy says that a follower appends.
type Admit func(topicID [16]byte, bytes int, isCopy bool) error

// Log is one topic partition: it appends, reads, and knows how far readers may read. All methods are safe for
// concurrent use. The zero value is not usable; see [Open].
type Log struct {
	topic string
	index int32
	id    [16]byte
	now   func() time.Time

	backend storage
	disk    *diskLog // the backend of a log on disk, or nil
	copier  copier   // the backend of any other log, or nil

	events     *Events
	changed    func()
	room       func(bytes int) error
	mirror     func() Mirror
	move       func() MoveState // may be nil
	holds      Holds            // may be nil
	admitTopic Admit            // likewise
	sealed     func() bool      // likewise
	watchers   watchers

	settings atomic.Pointer[settings]
	epoch    atomic.Int32

	appending  sync.Mutex // one batch at a time
	compacting sync.Mutex // held over a pass, which retention would abort
	delivery   deliveryTimer

	mu struct {
		sync.Mutex
		dir    string
		end    error         // ErrClosed, ErrDeleted or ErrNotLeader once the log accepts no more appends
		shut   bool          // the files are closed, or being closed
		closed chan struct{} // closed when the files are; made by who shuts the log
		err    error         // of shutting it
	}
}

// Open opens the log in o.Dir, which it creates if there is none. When it returns, everything in the log is durable and
// visible: whatever an unclean stop left behind has been checked and synced. It blocks on the disk, for as long as it
// takes to read what was not flushed. Errors match [ErrStorage].
func Open(o Options) (*Log, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	s := newSettings(o.Config)
	under, err := kafkalog.Open(o.Env, o.Dir, kafkalog.Options{
		Config:        s.logConfig(o.Maintainer.producerExpiry()),
		Clean:         o.Clean,
		Summary:       o.Summary,
		RecoveryPoint: s.proven(o),
		HighWatermark: o.HighWatermark,
		LogStart:      o.LogStart,
		Contiguous:    true,
		Replicated:    o.Replica != nil,
	})
	if err == nil {
		err = continueTier(under, o)
	}
	if err != nil {
		return nil, &StorageError{Topic: o.Topic, Partition: o.Index, Doing: "open", Final: true, Err: err}
	}
	l := newLog(o, under, s)
	if err := l.disk.start(o.LeaderEpoch, o.Clean); err != nil {
		return nil, errors.Join(err, under.Close())
	}
	return l, nil
}

// newFront returns the part of a Log that does not depend on its backend.
func newFront(o Options, s *settings) *Log {
	l := &Log{
		topic:      o.Topic,
		index:      o.Index,
		id:         o.TopicID,
		now:        o.Now,
		events:     o.Events.withDefaults(),
		changed:    o.Changed,
		room:       o.Room,
		mirror:     o.Mirror,
		move:       o.Move,
		holds:      o.Holds,
		admitTopic: o.Admit,
		sealed:     o.Sealed,
	}
	if l.mirror == nil {
		l.mirror = func() Mirror { return Mirror{} }
	}
	if l.room == nil {
		l.room = func(int) error { return nil }
	}
	if l.changed == nil {
		l.changed = func() {}
	}
	l.mu.dir = o.Dir
	l.mu.closed = make(chan struct{})
	l.settings.Store(s)
	return l
}

// Topic is the name of the log's topic.
func (l *Log) Topic() string { return l.topic }

// Index is the number of the partition in its topic.
func (l *Log) Index() int32 { return l.index }

// TopicID is the id of the log's topic.
func (l *Log) TopicID() [16]byte { return l.id }

// String is the topic and the index as in a directory name.
func (l *Log) String() string { return fmt.Sprintf("%s-%d", l.topic, l.index) }

// Dir is where the log's files are. It changes when the log is deleted.
func (l *Log) Dir() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.dir
}

// Size is the bytes of the log's record files.
func (l *Log) Size() int64 { return l.backend.Size() }

// Config returns the topic's current configuration.
func (l *Log) Config() topicconfig.Config { return l.settings.Load().config }

// PrepareConfig prepares the log for a configuration that is about to be made durable, and then passed to
// [Log.SetConfig]. If the log stops following the page cache with it, the next start will take the high watermark of
// the checkpoints as flushed. So appends become visible by the new rule already, and when it returns nil everything
// visible has been synced. If the configuration does not take effect, or the call fails, SetConfig with the old one
// undoes it. It waits for the device, until ctx ends. Errors match [ErrStorage], [ErrClosed].
func (l *Log) PrepareConfig(ctx context.Context, c topicconfig.Config) error {
	next := newSettings(c)
	l.appending.Lock()
	s := *l.settings.Load()
	if !l.OnDisk() || s.mode != flushOS || next.mode == flushOS {
		l.appending.Unlock()
		return nil
	}
	s.mode = next.mode
	l.settings.Store(&s)
	behind := l.disk.syncer.durable.Load() < l.disk.hw.Load() || l.disk.replica != nil
	l.appending.Unlock()
	if !behind {
		return nil
	}
	return l.disk.syncer.kick().wait(ctx)
}

// SetConfig applies a new configuration to everything that begins after it returns. Visible records stay visible: if
// the log stops following the page cache, a sync is started, but not waited for. If the configuration is persisted
// anywhere, call [Log.PrepareConfig] before that.
func (l *Log) SetConfig(c topicconfig.Config) {
	if !l.OnDisk() { // a disk log swaps its settings between two appends
		l.settings.Store(newSettings(c))
	}
	l.backend.SetConfig(c)
	l.Wake() // settings decide which records are due
}

// ended returns why the log accepts no more appends, or nil.
func (l *Log) ended() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.end
}

// refusal returns why an append cannot be taken, or nil.
func (l *Log) refusal() error {
	if err := l.ended(); err != nil || !l.OnDisk() {
		return err
	}
	return l.disk.Failed()
}

// Failed returns the error of the sync or write that ended the log's work, or nil. It matches [ErrStorage].
func (l *Log) Failed() error { return l.backend.Failed() }

// Fence makes the log refuse appends, since this node no longer leads the partition: they get [ErrNotLeader]. Reads
// continue, and so does the sync of what was appended. A second call does nothing.
func (l *Log) Fence() {
	l.stopAppends(ErrNotLeader)
	l.moved()
}

// stopAppends answers appends with err from now on, and returns after the one that is running. The first reason stays,
// but a deleted log always says that it is deleted.
func (l *Log) stopAppends(err error) {
	l.appending.Lock()
	defer l.appending.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.end == nil || errors.Is(l.mu.end, ErrNotLeader) || errors.Is(err, ErrDeleted) {
		l.mu.end = err
	}
}

// Close stops appends, syncs what was appended, completes the appends that waited for that, and closes the files. Reads
// that began before may finish; later calls get [ErrClosed]. The error matches [ErrStorage] and says that the log was
// not closed cleanly. A second call waits for the first and returns the same result.
func (l *Log) Close() error { return l.shut(ErrClosed, l.backend.Close) }

// Remove stops the log permanently: appends and reads get [ErrDeleted], appends that wait for a sync are completed, and
// the files are closed without another sync. Then retire is called, once, to rename the directory; it returns where the
// files are from then on. Readers that hold records may continue reading them. The caller deletes the directory at a
// time of its choosing. A log that is not on disk only closes its backend.
func (l *Log) Remove(retire func() (dir string, err error)) error {
	if !l.OnDisk() {
		return l.shut(ErrDeleted, l.backend.Close)
	}
	reason := ErrDeleted
	if l.moveState() == MoveFenced { // the partition still exists, and its clients must look for it
		reason = ErrClosed
	}
	return l.shut(reason, func() error { return l.disk.discardFiles(retire) })
}

// shut ends the log's life once, with the given way to close its files.
func (l *Log) shut(reason error, close_ func() error) error {
	if l.beginShut(reason) {
		l.endShut(close_())
	}
	return l.shutError()
}

// beginShut stops everything but reads. It reports false if another call has done so, or does.
func (l *Log) beginShut(reason error) bool {
	l.stopAppends(reason)
	l.mu.Lock()
	again := l.mu.shut
	l.mu.shut = true
	l.mu.Unlock()
	if again {
		return false
	}
	l.moved()
	if l.OnDisk() {
		l.disk.upkeep.task.Stop()
		l.disk.syncer.drain()
		l.disk.replica.abort(reason)
	}
	l.endUpkeep()
	return true
}

// endShut says that the files are closed.
func (l *Log) endShut(err error) {
	l.mu.err = err
	close(l.mu.closed)
}

// shutError waits for endShut.
func (l *Log) shutError() error {
	<-l.mu.closed
	return l.mu.err
}

// Summary returns what lets a start after a clean stop open the log without reading a record, once it is closed. It is false
// if there is no such thing.
func (l *Log) Summary() (*kafkalog.Summary, bool) {
	files := l.Segments()
	if files == nil {
		return nil, false
	}
	return files.Summary()
}

// moved notifies those that wait for changes of the log.
func (l *Log) moved() {
	l.changed()
	l.watchers.wakeAll()
}

func (l *Log) storageError(doing string, err error, final bool) error {
	return &StorageError{Topic: l.topic, Partition: l.index, Doing: doing, Final: final, Err: err}
}

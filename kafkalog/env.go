package kafkalog

import (
	"io"
	"math/rand/v2"
	"path"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/kafka/filecache"
	"github.com/tidemark-io/tidemark/kafkalog/internal/tails"
	"github.com/tidemark-io/tidemark/vfs"
)

// EnvOptions configures an [Env]. The zero value is usable.
type EnvOptions struct {
	// FS is the file system of the logs. Nil is the operating system's.
	FS vfs.FS
	// Now is the clock. Nil is the system clock.
	Now func() time.Time
	// Volume is a directory on the file system that the logs are on, mostly: [Env.CloseAll] makes young ones that are on it durable
	// together, where FS is a [vfs.VolumeOpener]. Empty: each log is synced by itself.
	Volume string
	// DataDir is for a server with thousands of logs: the directory that holds their directories. The Env locks it once, at the first
	// [Open] of such a log, so that no log needs a descriptor for a lock of its own. A log there with at most 64 KiB of records does not
	// store how far it is synced either, so the caller must keep that and pass it as [Options].RecoveryPoint.
	DataDir string
	// Events receives notifications. See [Events] for what a callback may do.
	Events Events
	// MaxOpenFiles bounds the descriptors that are kept open beyond one for each log with unsynced records and those that
	// readers hold. 0 is 1024.
	MaxOpenFiles int
	// RollFlushWorkers is how many sealed segments are flushed at the same time. 0 is 4.
	RollFlushWorkers int
	// RollFlushJobs is how many sealed segments may wait for their flush, the running ones included. 0 is 256.
	RollFlushJobs int
	// RollFlushBytes bounds the producer snapshots that these hold in memory, in bytes. 0 is 64 MiB. A single larger
	// snapshot is admitted alone.
	RollFlushBytes int64
	// Jitter returns a number in [0, n) that is subtracted from a segment's age limit. Nil is a uniform random one.
	Jitter func(n int64) int64
	// PaceColdRead, if set, is called after each 256 KiB that [Regions] take from the device for a reader that is far behind, with
	// the time of that step. It may sleep, and is called concurrently. What the reader has passed is also evicted from the page cache.
	PaceColdRead func(took time.Duration)
	// TailBytes is memory for the ends of all logs together. If it is set, appends with [AppendOptions].Queue gather there, where reads
	// find them, and reach the file in large pieces: within a second, and before any sync. Their disk blocks are reserved first, or
	// else they are written at once, so a full disk still refuses the append. It is for a caller that keeps a durable copy of
	// [Log.UnsyncedTail]. It also bounds the memory of DirectIO.
	TailBytes int64
	// TailFromBytes is the size of a segment below which TailBytes does not apply to it.
	TailFromBytes int64
}

// closeWorkers is how many logs [Env.Close] closes at the same time.
const closeWorkers = 16

// Env is what all logs of a process share: the file system, the clock, the events, the cache of open files and the
// background flush of sealed segments. It is safe for concurrent use.
type Env struct {
	fs      vfs.FS
	direct  vfs.DirectOpener // nil if the file system has no direct I/O
	now     func() time.Time
	events  Events
	jitter  func(n int64) int64
	files   *filecache.Cache
	roll    *rollFlusher
	volume  *syncedVolume // nil: every log is synced by itself
	stages  sync.Pool     // of *stage, empty ones
	windows sync.Pool     // of *window
	copies  sync.Pool     // of *copyBuffer
	locks   dirLocks

	durableAppends sync.Pool // of *durableAppend
	readBuffers    sync.Pool // of *[]byte
	sharedWrites   sync.Pool // of *sharedWrite, empty ones

	tails         *tails.Pool
	tailFromBytes int64
	reserver      vfs.Reserver // nil if the file system does not say

	reindexer    reindexer
	paceColdRead func(took time.Duration) // may be nil

	mu struct {
		sync.Mutex
		closed bool
		logs   map[*Log]struct{}
	}
}

// NewEnv returns an environment for [Open]. Apart from the volume nothing is opened, and no goroutine is started until
// a log needs it.
func NewEnv(o EnvOptions) *Env {
	if o.FS == nil {
		o.FS = vfs.OS()
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.MaxOpenFiles <= 0 {
		o.MaxOpenFiles = 1024
	}
	if o.Jitter == nil {
		o.Jitter = rand.Int64N
	}
	e := &Env{
		fs:     o.FS,
		now:    o.Now,
		events: o.Events.withDefaults(),
		jitter: o.Jitter,
		files:  filecache.New(o.FS, o.MaxOpenFiles),
		roll:   newRollFlusher(o),
	}
	e.paceColdRead = o.PaceColdRead
	e.direct, _ = o.FS.(vfs.DirectOpener)
	e.tails, e.tailFromBytes = tails.NewPool(o.TailBytes), o.TailFromBytes
	e.reserver, _ = o.FS.(vfs.Reserver)
	e.volume = openVolume(o.FS, o.Volume)
	e.fs = e.files.FileSystem() // what is opened beside the cache makes room for itself as well
	e.stages.New = func() any { return new(stage) }
	e.windows.New = func() any { return new(window) }
	e.copies.New = func() any { return new(copyBuffer) }
	e.durableAppends.New = newDurableAppend
	e.sharedWrites.New = func() any { return new(sharedWrite) }
	e.readBuffers.New = func() any { return new([]byte) }
	e.locks.fs, e.locks.held = e.fs, map[string]io.Closer{}
	if o.DataDir != "" {
		e.locks.dataDir = path.Clean(o.DataDir)
	}
	e.mu.logs = make(map[*Log]struct{})
	return e
}

// Close closes every log that is still open, as [Log.Close] does, waits for the background flushes and releases every
// file. Regions and plans still held stay readable until they are released. A second call does nothing. It returns
// the first error of a log.
func (e *Env) Close() error {
	e.mu.Lock()
	e.mu.closed = true
	logs := make([]*Log, 0, len(e.mu.logs))
	for l := range e.mu.logs {
		logs = append(logs, l)
	}
	e.mu.Unlock()
	var first error
	nothing := func(*Log) error { return nil }
	for _, closed := range e.closeAll(logs, closeWorkers, nothing) {
		if closed.Close != nil && first == nil {
			first = closed.Close
		}
	}
	e.reindexer.ended.Wait()
	e.roll.wait()
	e.tails.Close()
	e.files.Close()
	e.locks.close()
	if e.volume != nil {
		_ = e.volume.Close() // nothing was written through it
		e.volume = nil
	}
	return first
}

func (e *Env) register(l *Log) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.closed {
		return ErrClosed
	}
	e.mu.logs[l] = struct{}{}
	return nil
}

func (e *Env) forget(l *Log) {
	e.mu.Lock()
	delete(e.mu.logs, l)
	e.mu.Unlock()
}

// nowMs is the clock in milliseconds since the Unix epoch.
func (e *Env) nowMs() int64 { return e.now().UnixMilli() }

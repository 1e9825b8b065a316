package kvtablet

import (
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/base/filefilter"
	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/base/memwatch"
	"github.com/tidemark-io/tidemark/internal/base/scratchfs"
)

const (
	minBufferBytes, maxBufferBytes = 256 << 10, 32 << 20
	// buffersPerTablet counts the active one, the frozen one, and as much again for sorting and writing that.
	buffersPerTablet = 3
	// minIngestBytes is the size from which the rows of a flush bypass the memtable.
	minIngestBytes = 4 << 20
	// memtableBytes is small, so that Pebble flushes all but the smallest batches without inserting them into its skiplist.
	memtableBytes = 16 << 10
	// compactionDepth is how many files of level 0 overlap when it is compacted. Each costs a read only a Bloom filter, but a
	// compaction rewrites the base level.
	compactionDepth = 4
	maxSublevels    = 12 // of level 0, at which writes wait for compactions; Pebble's default
	minOpenFiles    = 512
	smallWriteBytes = 128 << 10 // of changes; a tablet merges one write at a time

	// The bytes of all downloads in flight. With 40 ms a request, two thirds of the most read 1.6 GB/s.
	minDownloadBytes, maxDownloadBytes = 12 * chunkBytes, 96 * chunkBytes
)

// Counters accumulate what KV tablets have done.
type Counters struct {
	WrittenRows, LookedUpKeys, Snapshots, UploadedBytes, RestoredBytes, ReplayedRows atomic.Int64
	// BorrowedBytes is what the row cache and the buffers held beyond their shares at the last garbage collection.
	BorrowedBytes atomic.Int64
}

// Env is the directory and the memory that a node's KV tablets share. An eighth of the memory is for prewrite buffers, and
// three eighths for the row cache. The other half is Pebble's block cache, which gives up what buffers, key filters and downloads take. Buffers
// take at most three quarters of it, or minBufferBytes each if that is more, and filters a quarter. The row cache and the
// buffers also borrow idle memory.
type Env struct {
	fs       vfs.FS
	dir      string
	log      *slog.Logger
	counters *Counters
	cache    *pebble.Cache
	files    *pebble.FileCache
	kept     *keptFiles
	rows     *rowCache
	prewrite *budget.Budget
	merging  *Workspace

	plan          memplan.Plan
	stopBorrowing func()

	compactionSlots chan struct{}
	// The bytes of downloads in flight: those for which a read or a small tablet waits, and the others.
	urgentReads, bulkReads *budget.Budget
	suspects               sync.Map // the names of tablets, see Tablet.noteSuspect

	allBufferBytes, maxBufferBytes int64 // for all tablets, and for one buffer
	maxFilterBytes                 int64 // for all tablets
	minBackgroundBytes             int64
	minBlockBytes                  int64
	minIngestBytes                 int

	buffered       atomic.Int64 // bytes that buffers hold within their own sizes
	bufferedOnLoan atomic.Int64 // and beyond those
	filterBytes    atomic.Int64 // changed under mu
	snapshotBytes  atomic.Int64 // of the open tablets
	reserved       reservation

	mu              sync.Mutex
	freeBufferBytes int64                  // that no tablet may fill
	tablets         map[*rowStore]struct{} // of the tablets that are open
}

// NewEnv returns an environment with the plan's shares for primary-key buckets. Of the files in dir, only the copies of snapshots
// stay. An empty dir keeps the files in memory, for tests. Reads keep openFiles open, or minOpenFiles if that is more.
func NewEnv(dir string, plan memplan.Plan, openFiles int, counters *Counters, log *slog.Logger) (*Env, error) {
	e := &Env{fs: scratchfs.New(vfs.Default), dir: dir, plan: plan, log: log, counters: counters, tablets: map[*rowStore]struct{}{}}
	if dir == "" {
		e.fs, e.dir = scratchfs.New(vfs.NewMem()), "kv"
	} else if abs, err := filepath.Abs(dir); err == nil {
		e.dir = filepath.ToSlash(abs) // the file system in memory knows no ".."
	}
	var err error
	if e.kept, err = openKeptFiles(e.fs, e.dir); err != nil {
		return nil, err
	}
	memory := plan.Bytes(memplan.KeyedBuckets)
	e.prewrite, e.rows = budget.New(memory/8), newRowCache(memory*3/8)
	e.allBufferBytes, e.maxFilterBytes = memory*3/8, memory/8
	e.freeBufferBytes = e.allBufferBytes
	e.maxBufferBytes, e.minIngestBytes = maxBufferBytes, minIngestBytes
	e.merging = NewWorkspace(plan.NewBudget(memplan.KeyedWrites), smallWriteBytes)
	e.cache, e.files = pebble.NewCache(memory/2), pebble.NewFileCache(4, max(openFiles, minOpenFiles))
	e.minBlockBytes = blockBytesPerProcessor * int64(runtime.GOMAXPROCS(0))
	inFlight := min(max(memory/4, minDownloadBytes), maxDownloadBytes)
	e.urgentReads, e.bulkReads = budget.New(inFlight/3), budget.New(inFlight*2/3)
	e.minBackgroundBytes = minBackgroundBytes
	e.compactionSlots = make(chan struct{}, max(2, runtime.GOMAXPROCS(0)/2))
	e.stopBorrowing = memwatch.AfterCollections(e.borrowIdleMemory)
	return e, nil
}

// Close releases the caches and leaves the copies of snapshots. All tablets must be closed.
func (e *Env) Close() error {
	e.stopBorrowing()
	e.files.Unref()
	e.cache.Unref()
	e.kept.close()
	return removeExcept(e.fs, e.dir, map[string]bool{keptDir: true})
}

// register adds one of so many tablets, and sets the size of its buffers. Half of the memory is left for later ones.
func (e *Env) register(r *rowStore, tablets int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tablets[r] = struct{}{}
	size := min(e.allBufferBytes/int64(max(tablets, 1)), e.freeBufferBytes) / 2 / buffersPerTablet
	size = min(max(size, minBufferBytes), e.maxBufferBytes)
	e.freeBufferBytes -= size * buffersPerTablet
	r.bufferBytes = size
}

func (e *Env) unregister(r *rowStore) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.tablets, r)
	r.cached.close()
	e.freeBufferBytes += r.bufferBytes * buffersPerTablet
	r.accountForBuffer(r.active.bytes(), 0)
	r.accountForBuffer(r.frozen.bytes(), 0)
	e.filterBytes.Add(-r.filter.Load().bytes())
}

// openPebble opens a database that reports its background errors to fail, and the end of each compaction to compacted.
func (e *Env) openPebble(fs vfs.FS, dir string, bufferBytes int64, fail func(error), compacted ...chan<- struct{}) (*pebble.DB, error) {
	o, scheduler := e.pebbleOptions(fail), newCompactions(e.compactionSlots)
	o.FS = fs
	o.LBaseMaxBytes = min(4*bufferBytes, 64<<20) // every few flushes of random keys rewrite the whole base level
	o.Experimental.CompactionScheduler = scheduler
	o.EventListener.CompactionEnd = func(pebble.CompactionInfo) {
		for _, c := range compacted {
			select {
			case c <- struct{}{}:
			default:
			}
		}
	}
	db, err := pebble.Open(dir, o)
	if err == nil {
		scheduler.start()
	}
	return db, err
}

func (e *Env) pebbleOptions(fail func(error)) *pebble.Options {
	o := &pebble.Options{
		FS: e.fs, Cache: e.cache, FileCache: e.files, Logger: pebbleLogger{e.log},
		DisableWAL:          true,                                                // the changelog is the write-ahead log
		MaxManifestFileSize: 4 << 10,                                             // each checkpoint copies and replays it; Pebble allows more with many files
		MemTableSize:        memtableBytes, MemTableStopWritesThreshold: 1 << 16, // see rowStore.flushIfFull
		L0StopWritesThreshold: math.MaxInt32,                // likewise
		FormatMajorVersion:    pebble.FormatVirtualSSTables, // snapshots are stored in it, so it does not follow the library
		EventListener: &pebble.EventListener{
			BackgroundError: fail,
			DataCorruption:  func(info pebble.DataCorruptionInfo) { fail(info.Details) },
		},
	}
	o.Levels[0].FilterPolicy = filefilter.Policy(e.cache.MaxSize())
	// A read that misses the caches allocates and decompresses a block, so this takes half the time of 16 KiB. Smaller blocks gain
	// little more, and slow down scans.
	o.Levels[0].BlockSize = 4 << 10
	o.Levels[0].BlockRestartInterval = 8 // a seek scans the keys between two restart points
	// The indexes of a large table do not fit the cache, so a read must need only a small part of one.
	o.Levels[0].IndexBlockSize = 2 << 10
	o.L0CompactionThreshold = 2 * compactionDepth
	o.TargetFileSizes[0] = 8 << 20
	return o
}

type pebbleLogger struct{ log *slog.Logger }

func (l pebbleLogger) Infof(format string, args ...any) {
	l.log.Debug("pebble", "message", fmt.Sprintf(format, args...))
}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.log.Warn("pebble", "message", fmt.Sprintf(format, args...))
}

// Fatalf must not return: Pebble cannot continue.
func (pebbleLogger) Fatalf(format string, args ...any) {
	panic("pebble: " + fmt.Sprintf(format, args...))
}

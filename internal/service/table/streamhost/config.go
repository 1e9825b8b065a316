package streamhost

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/vfs"
)

// StreamConfig are the settings of streams, named in their comments. A zero value is the default.
type StreamConfig struct {
	// StoreInflight [store.inflight] is how many calls of the object store may be in flight, beside the puts of the log,
	// which WALInflight bounds. The default is 25 for each core, 50 to 1000.
	StoreInflight int

	WALBatchBytes    int64         // [wal.batch_bytes] of one object of the log; 8 MiB, at most a quarter of CacheWALSize
	WALBatchInterval time.Duration // [wal.batch_interval] between two of them; 250 ms, at most 5 ms in a directory; negative is none
	WALMaxUnflushed  int64         // [wal.max_unflushed] bytes not acknowledged; 1 GiB, 256 MiB with a memory limit below 4 GiB
	WALInflight      int           // [wal.inflight] objects of the log in flight, 1 to 64; 50
	WALReadahead     int64         // [wal.readahead] bytes read ahead of a dead node's log; 100 MiB, or what the memory limit leaves

	// WALBlockedInterval [wal.blocked_interval] replaces a longer WALBatchInterval while a writer is blocked. The default is
	// 50 ms, or WALBatchInterval if that is set; negative is none.
	WALBlockedInterval time.Duration

	CacheWALSize   int64 // [cache.wal_size] bytes; 128 MiB, or what the memory limit leaves
	CacheBlockSize int64 // [cache.block_size] bytes; 64 MiB, or what the memory limit leaves
	CacheIndexSize int64 // [cache.index_size] bytes; 100 MiB, or what the memory limit leaves

	UploadThreshold int64         // [upload.threshold] bytes; 100 MiB; a third of CacheWALSize bounds it
	UploadInterval  time.Duration // [upload.interval] 1 min

	CompactInterval      time.Duration // [compact.interval] 20 min
	CompactMinorInterval time.Duration // [compact.minor_interval] 10 min
	CompactMajorInterval time.Duration // [compact.major_interval] 1 h
	CompactCache         int64         // [compact.cache] bytes; 200 MiB, or what the memory limit leaves
	CompactBandwidth     int64         // [compact.bandwidth] bytes a second; a quarter of NetBandwidth; negative is no bound
	NetBandwidth         int64         // [net.bandwidth] bytes a second; 1 GiB

	GCInterval time.Duration // [gc.interval] 10 s
	GCGrace    time.Duration // [gc.grace] 10 min
}

// CheckStreams reports everything that is wrong with the settings of streams, by their names: invalid values, and caches
// that do not fit into MemoryLimit beside everything else.
func (c Config) CheckStreams() error {
	_, err := c.EngineConfig()
	return err
}

// EngineConfig are the settings of this node's stream engine.
func (c Config) EngineConfig() (stream.Config, error) {
	kind := kindOfStore(cmp.Or(c.WALStore, c.Store))
	if c.EngineMemory > 0 {
		made := c.Streams.config(c.EngineMemory, c.EngineMemory, kind)
		made.ObjectPartSize = cmp.Or(c.EnginePartBytes, made.ObjectPartSize)
		return made, errors.Join(c.CheckStores(), c.Streams.check(made))
	}
	budgets := c.memoryBudgets()
	made := c.Streams.config(c.MemoryLimit, budgets.streams, kind)
	return made, errors.Join(c.CheckStores(), c.Streams.check(made), c.Streams.checkMemory(made, c.MemoryLimit, budgets))
}

// CheckStores refuses a data store whose listings have no order.
func (c Config) CheckStores() error {
	if IsDirectoryBucket(c.Store) {
		return fmt.Errorf("%s is a directory bucket, whose listings have no order: it can be the WAL store, "+
			"but the data needs a general purpose bucket", PublicURL(c.Store))
	}
	return nil
}

// check finds values that are invalid, by themselves or together.
func (s StreamConfig) check(made stream.Config) error {
	var wrong []error
	refuse := func(refused bool, name string, value any, expected string, args ...any) {
		if refused {
			wrong = append(wrong, fmt.Errorf("%s is %v: expected %s", name, value, fmt.Sprintf(expected, args...)))
		}
	}
	refuse(s.StoreInflight < 0, "store.inflight", s.StoreInflight, "at least 1")
	refuse(made.WALInflight < 1 || made.WALInflight > 64, "wal.inflight", made.WALInflight, "1 to 64")
	refuse(made.WALBatchBytes > format.Window, "wal.batch_bytes", made.WALBatchBytes, "at most %d", format.Window)
	refuse(int64(made.WALBatchBytes) > made.CacheWALSize, "wal.batch_bytes", made.WALBatchBytes,
		"at most cache.wal_size, which is %d", made.CacheWALSize)
	net := cmp.Or(s.NetBandwidth, DefaultNetBandwidth)
	refuse(made.CompactBandwidth > net, "compact.bandwidth", made.CompactBandwidth, "at most net.bandwidth, which is %d", net)
	refuse(made.CompactMinorInterval > made.CompactMajorInterval, "compact.minor_interval", made.CompactMinorInterval,
		"at most compact.major_interval, which is %v", made.CompactMajorInterval)
	for _, least := range []struct {
		name  string
		value int64
	}{
		{"wal.batch_bytes", int64(made.WALBatchBytes)}, {"wal.max_unflushed", made.WALMaxUnflushed},
		{"wal.readahead", made.WALReadahead}, {"cache.wal_size", made.CacheWALSize}, {"cache.block_size", made.CacheBlockSize},
		{"cache.index_size", made.CacheIndexSize}, {"upload.threshold", made.UploadThreshold}, {"compact.cache", made.CompactCache},
		{"upload.interval", int64(made.UploadInterval)}, {"compact.interval", int64(made.CompactInterval)},
		{"compact.minor_interval", int64(made.CompactMinorInterval)}, {"gc.interval", int64(made.GCInterval)},
		{"gc.grace", int64(made.GCGrace)}, {"net.bandwidth", net},
	} {
		refuse(least.value < 1, least.name, least.value, "more than 0")
	}
	return errors.Join(wrong...)
}

// checkMemory refuses caches that were set and do not fit into the memory limit. Those that were not set are made to fit
// as well as possible.
func (s StreamConfig) checkMemory(made stream.Config, limit int64, b budgets) error {
	var set []string
	for _, h := range s.holders(&made) {
		if h.set > 0 {
			set = append(set, fmt.Sprintf("%s %d", h.name, h.set))
		}
	}
	left, need := limit-b.requests-b.unsynced, engineMemory(made)
	if limit <= 0 || len(set) == 0 || need <= left {
		return nil
	}
	return fmt.Errorf("streams may hold %d bytes with %s: expected at most %d, which is what the memory limit of %d leaves beside "+
		"requests (%d) and records that are not synced (%d)", need, strings.Join(set, ", "), max(left, 0), limit, b.requests, b.unsynced)
}

// Config is the part of node.Config that streams depend on.
type Config struct {
	FS             vfs.FS
	DataDir, Store string
	WALStore       string // empty if the WAL is in Store
	Streams        StreamConfig

	MemoryLimit, QueuedMaxRequestBytes, MaxUnsyncedBytes int64
	// EngineMemory, in bytes, replaces those three in a program that has only streams.
	EngineMemory int64
	// EnginePartBytes goes with EngineMemory. It is the size from which an object is uploaded in parts; 0 is the default.
	EnginePartBytes int

	// In a cluster: what may refuse the first use of the store, and how often dead nodes are looked for.
	CheckStore    func() error
	FailoverCheck time.Duration
	// SessionTimeout is how long a node of a cluster keeps its buckets while only it cannot reach the store. It counts as at least 3 s.
	SessionTimeout time.Duration
}

// UnsyncedBudget is how many bytes of the memory limit are for records that no sync covers yet.
func (c Config) UnsyncedBudget() int64 { return c.memoryBudgets().unsynced }

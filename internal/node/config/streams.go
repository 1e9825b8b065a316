package config

import (
	"cmp"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
)

// streamKeys configure the streams on the object store. Several of them are -1 by default: the effective value then
// depends on the store and on the memory limit.
func streamKeys() []key {
	const mib = 1 << 20
	engine := stream.DefaultConfig()
	return []key{
		numberKey("store.inflight", func(s *Server) *int { return &s.Streams.StoreInflight }, 0, 0,
			"How many calls to the object store may be in progress at once, not counting puts of the log, which wal.inflight limits; 0 is 25 per core, from 50 to 1000.",
			inForce(func(s Server) int64 { return int64(cmp.Or(s.Streams.StoreInflight, objstore.DefaultCalls())) })),
		sizeKey("wal.batch_bytes", func(s *Server) *int64 { return &s.Streams.WALBatchBytes }, automatic, 4096, math.MaxInt64,
			"The largest object of the log of streams, at most 64MiB; -1 is 8MiB, at most a quarter of cache.wal_size.",
			ofEngine(func(c stream.Config) int { return c.WALBatchBytes })),
		durationKey("wal.batch_interval", func(s *Server) *time.Duration { return &s.Streams.WALBatchInterval }, automatic, 0,
			"The shortest time between two objects of the log of streams that are not full: longer costs less and acknowledges later; -1 is 250ms, or if wal-store or else store names a directory, none for small writes and at most 5ms.",
			ofEngine(func(c stream.Config) time.Duration { return c.WALBatchInterval })),
		durationKey("wal.blocked_interval", func(s *Server) *time.Duration { return &s.Streams.WALBlockedInterval }, automatic, 0,
			"Replaces a longer wal.batch_interval while a writer can send no more until it is acknowledged; -1 is 50ms, or wal.batch_interval if that is set.",
			ofEngine(func(c stream.Config) time.Duration { return c.WALBlockedInterval })),
		sizeKey("wal.max_unflushed", func(s *Server) *int64 { return &s.Streams.WALMaxUnflushed }, automatic, mib, math.MaxInt64,
			"How much may wait to be acknowledged, also limited by cache.wal_size; -1 is 1GiB, or 256MiB with a memory limit below 4GiB.",
			ofEngine(func(c stream.Config) int64 { return c.WALMaxUnflushed })),
		numberKey("wal.inflight", func(s *Server) *int { return &s.Streams.WALInflight }, int64(engine.WALInflight), 1,
			"How many objects of the log of streams may be in progress at once, at most 64."),
		sizeKey("wal.readahead", func(s *Server) *int64 { return &s.Streams.WALReadahead }, automatic, mib, math.MaxInt64,
			"How much of a dead node's log to read ahead when it is taken over; -1 is 100MiB, or what memory-limit leaves.",
			ofEngine(func(c stream.Config) int64 { return c.WALReadahead })),
		sizeKey("cache.wal_size", func(s *Server) *int64 { return &s.Streams.CacheWALSize }, automatic, mib, math.MaxInt64,
			"The cache of records that are not uploaded yet or were recently; uploads and recovery may take twice as much again; -1 is 128MiB, or what memory-limit leaves.",
			ofEngine(func(c stream.Config) int64 { return c.CacheWALSize })),
		sizeKey("cache.block_size", func(s *Server) *int64 { return &s.Streams.CacheBlockSize }, automatic, mib, math.MaxInt64,
			"The cache of what was read from the object store; reads in progress may take as much again; -1 is 64MiB, or what memory-limit leaves.",
			ofEngine(func(c stream.Config) int64 { return c.CacheBlockSize })),
		sizeKey("cache.index_size", func(s *Server) *int64 { return &s.Streams.CacheIndexSize }, automatic, mib, math.MaxInt64,
			"The cache of the indexes of objects; -1 is 100MiB, or what memory-limit leaves.",
			ofEngine(func(c stream.Config) int64 { return c.CacheIndexSize })),
		sizeKey("upload.threshold", func(s *Server) *int64 { return &s.Streams.UploadThreshold }, engine.UploadThreshold, mib, math.MaxInt64,
			"How much of the log to upload at once, at most a third of cache.wal_size."),
		durationKey("upload.interval", func(s *Server) *time.Duration { return &s.Streams.UploadInterval }, engine.UploadInterval, time.Millisecond,
			"How old a record may get before it is uploaded."),
		durationKey("compact.interval", func(s *Server) *time.Duration { return &s.Streams.CompactInterval }, engine.CompactInterval, time.Millisecond,
			"The pause between two compactions of the objects that hold several streams."),
		durationKey("compact.minor_interval", func(s *Server) *time.Duration { return &s.Streams.CompactMinorInterval }, engine.CompactMinorInterval,
			time.Millisecond, "The pause between two compactions of a stream's small objects."),
		durationKey("compact.major_interval", func(s *Server) *time.Duration { return &s.Streams.CompactMajorInterval }, engine.CompactMajorInterval,
			time.Millisecond, "The pause between two compactions of all of a stream's objects."),
		sizeKey("compact.cache", func(s *Server) *int64 { return &s.Streams.CompactCache }, automatic, mib, math.MaxInt64,
			"How much memory compaction may take; -1 is 200MiB, or what memory-limit leaves.",
			ofEngine(func(c stream.Config) int64 { return c.CompactCache })),
		sizeKey("compact.bandwidth", func(s *Server) *int64 { return &s.Streams.CompactBandwidth }, automatic, 0, math.MaxInt64,
			"How many bytes a second compaction may read and write; 0 is no limit, -1 is a quarter of net.bandwidth.",
			ofEngine(func(c stream.Config) int64 { return c.CompactBandwidth })),
		sizeKey("net.bandwidth", func(s *Server) *int64 { return &s.Streams.NetBandwidth }, streamhost.DefaultNetBandwidth, mib, math.MaxInt64,
			"How many bytes a second this machine can exchange with the object store."),
		durationKey("gc.interval", func(s *Server) *time.Duration { return &s.Streams.GCInterval }, engine.GCInterval, time.Millisecond,
			"How often to look for objects that are no longer used."),
		durationKey("gc.grace", func(s *Server) *time.Duration { return &s.Streams.GCGrace }, engine.GCGrace, time.Second,
			"How long an object that is no longer used is kept for readers that still have it."),
	}
}

// ofEngine is [inForce] for a value that the stream engine's configuration derives.
func ofEngine[T integer](field func(stream.Config) T) option {
	return inForce(func(s Server) int64 {
		made, _ := s.StreamHost().EngineConfig() // a node with an error here does not start
		return int64(field(made))
	})
}

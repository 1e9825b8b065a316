package config

import (
	"math"
	"time"
)

func cleanerKeys() []key {
	return []key{
		boolKey("log.cleaner.enable", func(s *Server) *bool { return &s.CleanerEnable }, true,
			"Whether compacted topics are compacted."),
		numberKey("log.cleaner.threads", func(s *Server) *int32 { return &s.CleanerThreads }, 1, 1,
			"How many logs are compacted at the same time."),
		durationKey("log.cleaner.backoff.ms", func(s *Server) *time.Duration { return &s.CleanerBackoff }, 15*time.Second,
			time.Millisecond, "How long the cleaner pauses when no log needs compaction."),
		sizeKey("log.cleaner.dedupe.buffer.size", func(s *Server) *int64 { return &s.CleanerDedupeBuffer }, 0, 0, math.MaxInt64,
			"The most memory for the keys of the logs being compacted, 18 bytes each; 0 is 64MiB, at most 1/32 of memory-limit."),
		sizeKey("log.cleaner.io.max.bytes.per.second", func(s *Server) *int64 { return &s.CleanerBytesPerSecond }, 0, 0, math.MaxInt64,
			"How many bytes a second compaction may read and write; with 0 it only yields to appends."),
	}
}

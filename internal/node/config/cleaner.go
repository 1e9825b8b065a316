package config

import (
	"cmp"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/topic/cleaner"
)

func cleanerKeys() []key {
	return []key{
		disablingKey("log.cleaner.enable", func(s *Server) *bool { return &s.Cleaner.Disabled },
			"Whether compacted topics are compacted."),
		numberKey("log.cleaner.threads", func(s *Server) *int { return &s.Cleaner.Threads }, 1, 1,
			"How many logs are compacted at the same time."),
		durationKey("log.cleaner.backoff.ms", func(s *Server) *time.Duration { return &s.Cleaner.Backoff }, cleaner.DefaultBackoff,
			time.Millisecond, "How long the cleaner pauses when no log needs compaction."),
		sizeKey("log.cleaner.dedupe.buffer.size", func(s *Server) *int64 { return &s.Cleaner.DedupeBufferBytes }, 0, 0, math.MaxInt64,
			"The most memory for the keys of the logs being compacted, 18 bytes each; 0 is 64MiB, at most 1/32 of memory-limit.",
			inForce(func(s Server) int64 { return s.Cleaner.WithDefaults(s.MemoryLimit).DedupeBufferBytes })),
		sizeKey("log.cleaner.io.max.bytes.per.second", func(s *Server) *int64 { return &s.Cleaner.MaxBytesPerSecond }, 0, 0, math.MaxInt64,
			"How many bytes a second compaction may read and write; with 0 it only yields to appends.",
			inForce(func(s Server) int64 { return cmp.Or(s.Cleaner.MaxBytesPerSecond, math.MaxInt64) }), describedAs(topicconfig.Double)),
	}
}

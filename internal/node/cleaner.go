package node

import (
	"context"
	"iter"
	"math"
	"slices"
	"strconv"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/topic/cleaner"
)

func (n *Node) startCleaner(context.Context) error {
	logs := func() iter.Seq[*partition.Log] {
		return slices.Values(slices.AppendSeq(slices.Collect(n.partitions.All()), n.objectTopics.Compacted()))
	}
	c := cleaner.New(n.config.Cleaner.WithDefaults(n.config.MemoryLimit), logs, n.env.Log, observe.Cleaner(n.env.Reg))
	c.Contended = n.partitions.AppendsWaiting
	c.Failures = n.env.Failures
	n.status.warn(c.Warnings)
	n.env.Go(func() { c.Run(n.env.Life) })
	return nil
}

func (c Config) cleanerSettings() []backend.ServerConfig {
	buffer := number("log.cleaner.dedupe.buffer.size", c.Cleaner.DedupeBufferBytes, cleaner.Config{}.WithDefaults(c.MemoryLimit).DedupeBufferBytes,
		"The most memory for the keys of the logs being compacted.")
	limit := number("log.cleaner.io.max.bytes.per.second", c.Cleaner.MaxBytesPerSecond, math.MaxInt64,
		"How many bytes a second compaction may read and write.")
	buffer.Type, limit.Type = topicconfig.Long, topicconfig.Double
	return []backend.ServerConfig{
		buffer, limit,
		{
			Name: "log.cleaner.enable", Value: strconv.FormatBool(!c.Cleaner.Disabled), Default: "true", Type: topicconfig.Boolean,
			Doc: "Whether compacted topics are compacted.",
		},
		number("log.cleaner.threads", int64(c.Cleaner.Threads), 1, "How many logs are compacted at the same time."),
		millis("log.cleaner.backoff.ms", c.Cleaner.Backoff, cleaner.DefaultBackoff, "How long the cleaner pauses when no log needs compaction."),
	}
}

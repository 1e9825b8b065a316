package node

import (
	"context"
	"iter"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/topic/cleaner"
)

func (n *topicStage) startCleaner(context.Context) error {
	logs := func() iter.Seq[*partition.Log] {
		return slices.Values(slices.AppendSeq(slices.Collect(n.partitions.All()), n.objectTopics.Compacted()))
	}
	c := cleaner.New(n.config.Cleaner.WithDefaults(n.config.MemoryLimit), logs, cleaner.Env{
		Log: n.env.Log, Metrics: observe.Cleaner(n.env.Reg), Contended: n.partitions.AppendsWaiting, Failures: n.env.Failures,
	})
	n.status.warn(c.Warnings)
	n.env.Go(func() { c.Run(n.env.Life) })
	return nil
}

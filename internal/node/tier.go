package node

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
	"github.com/tidemark-io/tidemark/internal/service/topic/tier"
)

// openTier comes before the partitions, which read through it.
func (n *partitionStage) openTier(context.Context) error {
	c := n.config
	n.tier = tier.New(tier.Options{
		Meta: n.meta, Store: n.streams.MarkedBucket(), FS: c.FS, Now: n.env.Now,
		Logs: n.inventory.All, Leads: n.inventory.Leads,
		Enabled:  func(s *meta.State, t *meta.Topic) bool { return n.catalog.Definition(s, t).Config.RemoteStorageEnable },
		Interval: c.TierInterval, CopyBytesPerSecond: c.TierCopyRate, CacheBytes: n.memory.Bytes(memplan.TierCache),
		EraseAfter: hosting.ErasureChecks * c.RetentionCheck, Events: observe.Tier(n.env.Reg, n.env.Log), Failures: n.env.Failures,
	})
	n.undo("tiered storage", func(context.Context) error { n.tier.Close(); return nil })
	return nil
}

func (n *partitionStage) startTier(context.Context) error {
	observe.TierUsage(n.env.Reg, n.tier.Usage)
	n.reconciler.Add("tiered storage", n.tier.Reconcile)
	n.env.Go(func() { n.tier.Run(n.env.Life) })
	return nil
}

// checkTier refuses tiering in a cluster that has no shared object store.
func (n *storageStage) checkTier(c topicconfig.Config) error {
	if !c.RemoteStorageEnable {
		return nil
	}
	if err := n.streams.CheckStore(); err != nil {
		return &topicconfig.InvalidError{Violations: []error{
			&topicconfig.ValueError{Name: "remote.storage.enable", Value: "true", Reason: err.Error()},
		}}
	}
	return nil
}

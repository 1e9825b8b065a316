package node

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/clock"
	"github.com/tidemark-io/tidemark/internal/job/holds"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
	"github.com/tidemark-io/tidemark/kafkalog"
)

const (
	// firstComparisonTime bounds by how much a silent store or node delays the start.
	firstComparisonTime = 2 * time.Second
	rewindTimeout       = 10 * time.Second
)

// startClock comes before anything dates or expires records.
func (n *storageStage) startClock(ctx context.Context) error {
	first, cancel := context.WithTimeout(ctx, firstComparisonTime)
	defer cancel()
	n.clock.Check(first)
	life, stop := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() { n.clock.Watch(life, n.log, n.rewindMetaClock) })
	n.undo("the comparison of clocks", func(context.Context) error {
		stop()
		watching.Wait()
		return nil
	})
	n.status.warn(n.clockWarnings)
	n.status.warn(n.catalog.SuspensionWarnings)
	observe.Clock(n.env.Reg, func() observe.ClockState {
		s := n.clock.State()
		return observe.ClockState{MayExpire: s.MayExpire, Lead: s.Lead, StoreLead: s.StoreLead, MetaLead: n.meta.ClockLead()}
	})
	return nil
}

func (n *metaStage) rewindMetaClock(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, rewindTimeout)
	defer cancel()
	if step, _ := n.meta.RewindClock(ctx); step > 0 { // after an error the warning stays, and this is called again
		n.log.Warn("the metadata's clock was ahead, and was set back", "by", step.Round(time.Second))
	}
}

func (n *metaStage) clockWarnings() (warnings []string) {
	if warning := n.clock.State().Warning(); warning != "" {
		warnings = append(warnings, warning)
	}
	if lead := n.meta.ClockLead(); lead > 0 {
		warnings = append(warnings, fmt.Sprintf("the metadata's clock is %s this node's: unused objects are not deleted until it is set back",
			clock.Describe(lead)))
	}
	return warnings
}

// retentionHolds keeps retention by age and compaction from the records that jobs have yet to read, and from all records while the clock
// is in doubt. It covers topics on disk, their tiers, object topics and the logs of tables.
type retentionHolds struct {
	jobs    *holds.Holds
	clock   *clock.Clock
	catalog *topicview.Catalog
}

func (n *metaStage) holds() retentionHolds {
	return retentionHolds{jobs: holds.New(n.meta, n.security, n.config.IngestHoldBytes), clock: n.clock, catalog: n.catalog}
}

func (h retentionHolds) OfPartition(topic [16]byte, index int32) kafkalog.Hold {
	return h.orAll(h.jobs.OfPartition(topic, index))
}

func (h retentionHolds) OfBucket(id meta.BucketID) kafkalog.Hold {
	if h.jobs.IsBeingVerified(id.Table, h.clock.Now()) {
		return kafkalog.Hold{Bytes: math.MaxInt64, IgnoresSize: true}
	}
	return h.orAll(h.jobs.OfBucket(id))
}

func (h retentionHolds) orAll(hold kafkalog.Hold) kafkalog.Hold {
	if h.clock.MayExpire() {
		return hold
	}
	return kafkalog.Hold{Bytes: math.MaxInt64, IgnoresSize: h.catalog.IsDeletionSuspended()}
}

package hosting

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
)

// markShortLogs marks a rewind of each only replica whose directory was missing at the start, or whose log may have lost its end.
// Where there are several replicas, the election does that.
func (s *Set) markShortLogs(ctx context.Context, plans []logPlan) error {
	found := map[logdir.Partition]bool{}
	for _, dir := range s.data.Found.Partitions {
		found[dir.Name.Partition] = true
	}
	var commands []meta.Command
	for _, p := range plans {
		l, err := s.partitions.find(p.id, p.index)
		isMissing := !found[logdir.Partition{Topic: p.topic, Index: p.index}]
		if err != nil || !s.hasOneReplica(p) || (!isMissing && !p.isUnsynced() && l.Offsets().LogEnd >= p.watermark) {
			continue
		}
		mark := rewindstate.Mark{Topic: p.id, Partition: p.index, Epoch: p.epoch}
		switch {
		case s.clustered(): // its election begins the next epoch
			mark.Epoch++
		case p.clean && !isMissing: // otherwise this start has begun an epoch already
			mark.Epoch++
			commands = append(commands, meta.RaiseLeaderEpochs{
				Node: s.env.NodeID, NodeEpoch: s.config.Member.Epoch(), Topics: []meta.TopicPartitions{{ID: p.id, Partitions: []int32{p.index}}},
			})
		}
		commands = append(commands, mark.Put())
	}
	return s.meta.DoAll(ctx, commands...)
}

// recordRewinds records where the marked epochs began, for the partitions that this node leads.
func (s *Set) recordRewinds(ctx context.Context) error {
	view := s.meta.View()
	var commands []meta.Command
	for mark := range rewindstate.Marks(view) {
		if t, exists := view.TopicByID(mark.Topic); !exists || !s.canRewind(view, t, mark.Partition) {
			commands = append(commands, mark.Drop())
			continue
		}
		l, err := s.partitions.find(mark.Topic, mark.Partition)
		if err != nil {
			continue
		}
		offsets := l.Offsets()
		_, end := l.EndOffsetForEpoch(mark.Epoch - 1)
		if offsets.LeaderEpoch >= mark.Epoch && l.LeadsIn(offsets.LeaderEpoch) {
			commands = append(commands, mark.Record(s.env.Now().UnixMilli(), offsets.LogStart, max(end, offsets.LogStart))...)
		}
	}
	return s.meta.DoAll(ctx, commands...)
}

// canRewind reports whether the offsets that a partition has lost go to other records. A mirror copies the same ones again.
func (s *Set) canRewind(view *meta.State, t *meta.Topic, index int32) bool {
	if onObjectStore(s.catalog.Topic(view, t).Config) {
		return false
	}
	return s.config.Mirror == nil || s.config.Mirror(t.Name, t.ID, index)().State != partition.Mirroring
}

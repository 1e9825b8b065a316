package hosting

import (
	"context"
	"slices"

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
	for chunk := range slices.Chunk(plans, marksAtOnce) {
		if err := s.markShortLogsOf(ctx, chunk, found); err != nil {
			return err
		}
	}
	return nil
}

// marksAtOnce is how many marks fit in one entry of the metadata log, along with the raise of their epochs.
const marksAtOnce = meta.MaxCommands - 1

func (s *Set) markShortLogsOf(ctx context.Context, plans []logPlan, found map[logdir.Partition]bool) error {
	var ended []meta.TopicPartitions
	var marks []meta.Command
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
			ended = append(ended, meta.TopicPartitions{ID: p.id, Partitions: []int32{p.index}})
		}
		marks = append(marks, mark.Put())
	}
	return s.endTerms(ctx, ended, marks...)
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

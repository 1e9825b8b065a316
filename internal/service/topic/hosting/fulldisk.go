package hosting

import (
	"errors"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

// A full disk can end a log in the middle of a change, such as a truncation. Such a log is closed and recovered as after a crash,
// once there is space. docs/developing/replication.md says why that is safe without a restart.

// reopenBytes is the free space at which that is tried. Until then the failed log still serves reads.
const reopenBytes = 1 << 20

// watchFullDisk makes the set notice the logs that fail on a full disk.
func (s *Set) watchFullDisk() {
	var task *partition.Task
	schedule := func() { task.Due(s.env.Now().Add(reopenInterval)) }
	task = s.maintainer.NewTask(func(time.Time) time.Time {
		s.env.Go(func() {
			if s.reopenFailed() {
				schedule()
			}
		})
		return time.Time{}
	})
	observe := s.logEvents.Failed
	s.logEvents.Failed = func(e partition.Failed) {
		observe(e)
		if partition.IsFullDisk(e.Err) {
			schedule()
		}
	}
}

// reopenFailed begins to reopen the logs that have failed on a full disk, and reports whether it found any.
func (s *Set) reopenFailed() (found bool) {
	failed := slices.DeleteFunc(slices.Collect(s.partitions.all()), func(l *partition.Log) bool { return !l.FailedOnFullDisk() })
	if !s.space.hasFree(reopenBytes) {
		return len(failed) > 0
	}
	var plans []logPlan
	for _, l := range failed {
		if p, isClosed := s.closeFailed(l); isClosed {
			plans = append(plans, p)
		}
	}
	s.reopenLater(s.reopen(plans))
	return len(failed) > 0
}

// closeFailed closes a log that has failed on a full disk, and returns how to open it again. A replica stays as it is until it has
// reported its failure, unless no other can lead.
func (s *Set) closeFailed(l *partition.Log) (p logPlan, isClosed bool) {
	defer s.Lock(l.Topic())()
	t, exists := s.meta.View().TopicByID(l.TopicID())
	if current, _ := s.partitions.find(l.TopicID(), l.Index()); !exists || current != l {
		return p, false
	}
	if candidates := placement.Candidates(t.Assignment(l.Index())); len(candidates) > 1 && slices.Contains(candidates, s.env.NodeID) {
		return p, false
	}
	err := l.CloseToReopen()
	c := l.Checkpoint()
	p = logPlan{
		topic: l.Topic(), index: l.Index(), id: l.TopicID(), dir: l.Dir(), config: l.Config(), epoch: l.Offsets().LeaderEpoch,
		recovered: c.RecoveryPoint, watermark: c.HighWatermark, cached: c.PageCached, trimmed: -1, start: -1, hasFailed: true,
	}
	h, _ := s.partitions.get(p.id)
	if err != nil {
		s.partitions.opened(h, p.index, nil, s.unserved(p, err))
		return p, false
	}
	s.partitions.opened(h, p.index, nil, &ChangeFailedError{Reason: "the partition is being opened again after a full disk", Err: l.Failed()})
	return p, true
}

// endFailedEpoch ends the leader epoch in which a log has failed, if this node still leads in it, and reports whether that is done.
// The new log knows nothing of its predecessor's followers and proposals, and coordinators load anew only in a new epoch.
func (s *Set) endFailedEpoch(p logPlan) bool {
	if command := s.epochRaise(p); command != nil {
		_, _ = s.meta.Do(s.env.Life, command) // the metadata shows the outcome
	}
	return s.epochRaise(p) == nil
}

// epochRaise returns the command that ends the epoch of a plan, or nil if this node does not lead in it.
func (s *Set) epochRaise(p logPlan) meta.Command {
	view := s.meta.View()
	t, exists := view.TopicByID(p.id)
	switch {
	case !exists || t.LeaderEpoch(p.index) > p.epoch:
		return nil
	case !view.Clustered():
		ended := meta.TopicPartitions{ID: p.id, Partitions: []int32{p.index}}
		return meta.RaiseLeaderEpochs{Node: s.env.NodeID, NodeEpoch: s.config.Member.Epoch(), Topics: []meta.TopicPartitions{ended}}
	case t.Assignment(p.index).Leader != s.env.NodeID:
		return nil
	}
	return meta.ChangePartitions{ID: p.id, Changes: []meta.PartitionChange{{Partition: p.index, Assignment: t.Assignment(p.index), NewEpoch: true}}}
}

// lowerCheckpoints stores the offsets of a reopened log before it takes an append. The files may have higher ones from before a
// truncation, and a start would then take a torn write for corruption. It closes the log if that fails.
func (s *Set) lowerCheckpoints(l *partition.Log) error {
	name, c := logdir.Partition{Topic: l.Topic(), Index: l.Index()}, l.Checkpoint()
	s.data.Checkpointing.Lock()
	defer s.data.Checkpointing.Unlock()
	err := errors.Join(
		s.data.Root.RecoveryPoints().Update(offsetsByPartition{name: c.RecoveryPoint}),
		s.data.Root.HighWatermarks().Update(offsetsByPartition{name: c.HighWatermark}),
	)
	if err != nil {
		_ = l.Close() // the next attempt recovers it again
	}
	return err
}

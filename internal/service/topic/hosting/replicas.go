package hosting

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/reconcile"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// errNoReplica marks a partition of the table that is assigned to other nodes.
var errNoReplica = fmt.Errorf("%w, and has no replica of it", backend.ErrNotLeader)

// absent reports whether the node has no replica, and so no directory, of a partition.
func (h *hosted) absent(index int) bool { return h.errs[index] == errNoReplica }

// Replica is [Set.Find] for a disk partition that this node leads or follows.
func (s *Set) Replica(id meta.TopicID, index int32) (*partition.Log, error) {
	return s.partitions.find(id, index)
}

// ReplicasChanged receives after replicas changed their roles, or a follower caught up. It is for one receiver.
func (s *Set) ReplicasChanged() <-chan struct{} { return s.replicasChanged }

func (s *Set) notifyReplication() {
	select {
	case s.replicasChanged <- struct{}{}:
	default:
	}
}

func (s *Set) clustered() bool { return s.meta.View().Clustered() }

func (s *Set) replicaOptions(p logPlan) *partition.ReplicaOptions {
	if !s.clustered() {
		return nil
	}
	name := logdir.Partition{Topic: p.topic, Index: p.index}
	return &partition.ReplicaOptions{
		Node: s.env.NodeID, CaughtUp: s.notifyReplication,
		Truncating: func(files *kafkalog.Log, from int64, committed bool) error {
			return s.keepRecords(name, files, from, committed)
		},
		Discarding: func(files *kafkalog.Log, mayBeLastCopy bool) error {
			return s.keepLog(name, files, mayBeLastCopy)
		},
		Truncated: func() error { return errors.Join(s.writeRecoveryPoints(), s.writeWatermarks()) },
	}
}

// keepRecords copies what a replica is about to truncate, if it may have been acknowledged. After a regression of the metadata
// any record may have been: the checkpointed high watermark lags.
func (s *Set) keepRecords(p logdir.Partition, files *kafkalog.Log, from int64, committed bool) error {
	if !committed && !s.data.Regressed() {
		return nil
	}
	to, err := s.data.KeepRecords(p, files, from)
	if err != nil {
		return fmt.Errorf("%s: records that the leader does not have cannot be set aside: %w", p, err)
	}
	s.env.Metrics.StrayDirectories.Inc()
	s.env.Log.Error("records that the leader does not have were set aside", "partition", p, "from", from, "to", files.LogEnd(), "dir", to)
	return nil
}

// keepLog sets aside a log that a replica is about to copy anew, if the leader's copy may not replace it.
func (s *Set) keepLog(p logdir.Partition, files *kafkalog.Log, mayBeLastCopy bool) error {
	if !mayBeLastCopy && !s.data.Regressed() {
		return nil
	}
	to, err := s.data.KeepLog(p, files)
	if err != nil {
		return fmt.Errorf("%s: the log cannot be set aside before it is copied again: %w", p, err)
	}
	s.env.Metrics.StrayDirectories.Inc()
	s.env.Log.Warn("a log was set aside before it is copied again; delete the directory once the replica is in sync", "partition", p, "dir", to)
	return nil
}

// openReplicas opens the replicas that have a directory, and records in the metadata which of them have lost records. It
// returns before the node registers, so no election can choose such a log by mistake.
func (s *Set) openReplicas(ctx context.Context, view *meta.State) error {
	found := map[logdir.Partition]bool{}
	for _, dir := range s.data.Found.Partitions {
		found[dir.Name.Partition] = true
	}
	all := s.planLogs(view)
	var present []logPlan
	for _, p := range all {
		t, _ := view.TopicByID(p.id)
		// The only replica restarts where its lost directory is known to have ended, as outside a cluster.
		only := slices.Equal(t.Assignment(p.index).Replicas, []int32{s.env.NodeID}) && p.watermark >= 0
		if only || found[logdir.Partition{Topic: p.topic, Index: p.index}] {
			present = append(present, p)
		} else {
			s.partitions.opened(p.host, p.index, nil, errNoReplica)
		}
	}
	if !s.data.Clean && len(present) > 0 {
		s.env.Metrics.UncleanStarts.Inc()
		s.env.Log.Warn("the last stop was not clean: logs are checked before they are served", "partitions", len(present))
	}
	// The checkpoints are the evidence of a loss. They must not be rewritten until the metadata has it.
	s.unverified.Store(true)
	if err := s.openLogs(ctx, present); err != nil {
		return err
	}
	if s.config.Outdated {
		s.markOutdated(present)
	}
	if err := s.markShortLogs(ctx, present); err != nil {
		return err
	}
	err := reconcile.Settle(ctx, s.meta, func(view *meta.State) []meta.Command {
		var changes placement.Changes
		for _, p := range all {
			t, ok := view.TopicByID(p.id)
			if !ok || len(t.Assignment(p.index).Replicas) < 2 {
				continue
			}
			loss := s.lossOf(p)
			if next, changed := placement.WithLoss(t.Assignment(p.index), s.env.NodeID, loss); changed {
				changes.Add(p.id, p.index, next)
				if loss == placement.CertainLoss {
					s.env.Log.Error("a replica has lost records and leaves the in-sync set", "topic", p.topic, "partition", p.index)
				}
			}
		}
		return changes.Commands()
	})
	s.unverified.Store(err != nil)
	return err
}

// markOutdated has the logs of an old copy of the data directory set aside once another node leads. Until then they stay in place,
// because an unclean election may need them.
func (s *Set) markOutdated(plans []logPlan) {
	for _, p := range plans {
		if l, err := s.partitions.find(p.id, p.index); err == nil && l.Offsets().LogEnd > 0 {
			s.outdated.Store(l, true)
		}
	}
}

// isUnsynced reports whether the last process has left records in the page cache, which a power cut would have lost.
func (p logPlan) isUnsynced() bool {
	return !p.clean && (p.cached || p.config.Flush == topicconfig.FlushOS)
}

// lossOf compares a log that was just opened with what the last process recorded of it.
func (s *Set) lossOf(p logPlan) placement.Loss {
	var end int64
	l, err := s.partitions.find(p.id, p.index)
	if err == nil {
		end = l.Offsets().LogEnd
	}
	unsynced := p.isUnsynced()
	switch {
	case err != nil && err != errNoReplica:
		return placement.PossibleLoss
	case end < p.watermark && (!unsynced || l == nil || end < p.recovered):
		return placement.CertainLoss
	case l == nil || unsynced || s.data.Restored[logdir.Partition{Topic: p.topic, Index: p.index}]:
		return placement.PossibleLoss
	}
	return placement.NoLoss
}

// applyReplicas creates and removes a topic's local replicas and sets their roles. h is not in the table yet.
func (s *Set) applyReplicas(h *hosted, t *meta.Topic, want *backend.Topic) {
	var missing []logPlan
	for i := range h.logs {
		p := want.Partitions[i]
		if h.logs[i] == nil && h.errs[i] == nil {
			h.errs[i] = errNoReplica
		}
		candidate := slices.Contains(placement.Candidates(t.Assignment(int32(i))), s.env.NodeID)
		assigned := slices.Contains(p.Replicas, s.env.NodeID)
		outdated := false
		if p.Leader >= 0 {
			_, outdated = s.outdated.LoadAndDelete(h.logs[i])
		}
		// A copy is given up only while another node leads without it.
		if !h.absent(i) && p.Leader >= 0 && !candidate && (!assigned || outdated || isDamage(h.errs[i])) {
			s.removeReplica(t.ID, h, i, want.Config, outdated)
		}
		if assigned && h.absent(i) {
			missing = append(missing, logPlan{
				topic: t.Name, index: int32(i), id: t.ID, dir: s.data.PartitionPath(t.Name, int32(i)), config: want.Config,
				recovered: -1, watermark: -1, trimmed: -1, start: -1,
			})
		}
	}
	if missing != nil {
		s.createReplicas(h, missing)
	}
	for i, l := range h.logs {
		if l == nil {
			continue
		}
		p, a := want.Partitions[i], t.Assignment(int32(i))
		if s.config.Member.Err() != nil { // another process has this node's id
			p.Leader = -1
		}
		below, epoch := placement.Deletion(a)
		if err := l.Replica().SetRole(partition.Role{
			Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, Version: a.Version, Replicas: p.Replicas, InSync: p.InSync, Adding: len(a.Adding),
			Eligible: a.Eligible, Watermark: placement.Watermark(a), Deletion: partition.Deletion{Below: below, LeaderEpoch: epoch},
		}); err != nil {
			s.env.Log.Error("a replica cannot become the leader", "partition", l.String(), "error", err)
			s.applyLater(t.ID, t.Name)
		}
	}
}

// applyLater sets the roles of a topic's replicas again, although the metadata may not change.
func (s *Set) applyLater(id meta.TopicID, name string) {
	if _, isPending := s.reapplying.LoadOrStore(id, true); isPending {
		return
	}
	s.env.Go(func() {
		if backoff.Sleep(s.env.Life, reopenInterval) != nil {
			return
		}
		defer s.Lock(name)()
		s.reapplying.Delete(id)
		if h, isHosted := s.partitions.get(id); isHosted {
			h = h.resized(0)
			h.stale = true
			s.partitions.add(id, h)
			s.Apply(id)
		}
	})
}

// createReplicas makes empty logs. Those that fail are retried in the background.
func (s *Set) createReplicas(h *hosted, plans []logPlan) {
	names := make([]logdir.Partition, len(plans))
	for i, p := range plans {
		names[i] = logdir.Partition{Topic: p.topic, Index: p.index}
	}
	err := s.data.Forget(names)
	if err == nil {
		err = s.data.Root.Create(len(plans), func(c *logdir.Creation) error {
			return parallel.Each(context.Background(), len(plans), s.flushWorkers(), func(i int) {
				p := plans[i]
				h.logs[p.index], h.errs[p.index] = s.makeLog(c, backend.CreateTopic{Name: p.topic, ID: p.id}, p.index, p.config)
			})
		})
	}
	var failed []logPlan
	for _, p := range plans {
		if err := cmp.Or(err, h.errs[p.index]); err != nil {
			if l := h.logs[p.index]; l != nil {
				err = errors.Join(err, s.discard(l))
			}
			h.logs[p.index], h.errs[p.index] = nil, s.unserved(p, err)
			failed = append(failed, p)
		}
	}
	s.reopenLater(failed)
}

// removeReplica deletes a replica that has moved to another node. One that could not be opened, is outdated, or may hold what
// the leader has never seen, is kept aside instead.
func (s *Set) removeReplica(id meta.TopicID, h *hosted, i int, config topicconfig.Config, outdated bool) {
	name := logdir.DirName{Partition: logdir.Partition{Topic: h.name, Index: int32(i)}}
	var to logdir.DirName
	var err error
	if l := h.logs[i]; l != nil && (outdated || s.data.Regressed()) {
		if to, err = s.data.SetLogAside(l); err == nil {
			s.env.Metrics.StrayDirectories.Inc()
			s.env.Log.Warn("a replica that is outdated, or moved before its log was compared, was set aside", "from", name, "to", to)
		}
	} else if l != nil {
		if to, err = s.data.RetireLog(l); err == nil {
			s.removeLater([]logdir.DirName{to}, nil, time.Duration(config.FileDeleteDelayMs)*time.Millisecond)
		}
	} else if to, err = s.data.Retire(name.Partition, id, logdir.Stray); err == nil {
		s.env.Log.Warn("a corrupt replica was moved aside; the leader has its records", "from", name, "to", to)
	}
	h.logs[i], h.errs[i] = nil, errNoReplica
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !datadir.IsForeign(err) {
		h.errs[i] = s.unserved(logPlan{topic: h.name, index: int32(i)}, err)
	}
}

// dropNamesake drops a deleted topic that still has the directories which a new topic of its name needs.
func (s *Set) dropNamesake(view *meta.State, name string) {
	for id, h := range s.partitions.snapshot() {
		if !strings.EqualFold(h.name, name) || h.applied == nil {
			continue
		}
		if _, exists := view.TopicByID(id); !exists {
			s.drop(id)
		}
	}
}

// allBrokersActive reports whether no node is away. One that is needs the record of a deletion when it returns.
func allBrokersActive(view *meta.State) bool {
	for b := range view.Brokers() {
		if b.State != meta.BrokerActive {
			return false
		}
	}
	return true
}

// pending reports whether a disk topic that is not in the table is in the metadata, because another node just created it.
func (s *Set) pending(id meta.TopicID) bool {
	t, ok := s.meta.View().TopicByID(id)
	return ok && len(t.Assignment(0).Replicas) > 0
}

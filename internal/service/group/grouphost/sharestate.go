package grouphost

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharefetch"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharegroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// LoadShare implements sharefetch.Coordinator.
func (h *Host) LoadShare(ctx context.Context, group string, id assignor.Partition, leaderEpoch int32) (sharestate.State, int32, error) {
	a := h.atCoordinator(ctx, group, coordinator.ShareLoad{Partition: id, LeaderEpoch: leaderEpoch}, func(node int32) coordinator.ShareAnswer {
		resp, err := h.config.Request(ctx, node, &kmsg.ReadShareGroupStateRequest{GroupID: group, Topics: []kmsg.ReadShareGroupStateRequestTopic{{
			TopicID: id.Topic, Partitions: []kmsg.ReadShareGroupStateRequestTopicPartition{{Partition: id.Index, LeaderEpoch: leaderEpoch}},
		}}})
		if err != nil {
			return coordinator.ShareAnswer{Err: err}
		}
		p := resp.(*kmsg.ReadShareGroupStateResponse).Topics[0].Partitions[0]
		return coordinator.ShareAnswer{Err: kerr.ErrorForCode(p.ErrorCode), Loaded: sharestate.FromBatches(p.StartOffset, p.StateBatches), Token: p.StateEpoch}
	})
	return a.Loaded, a.Token, a.Err
}

// StoreShare implements sharefetch.Coordinator.
func (h *Host) StoreShare(ctx context.Context, group string, id assignor.Partition, token int32, change sharestate.State) error {
	if h.config.Meta.View().Level() < meta.LevelRelease0120 {
		change.GivenUp = nil // only the server's log names them
	}
	return h.atCoordinator(ctx, group, coordinator.ShareStore{Partition: id, Token: token, Change: change}, func(node int32) coordinator.ShareAnswer {
		resp, err := h.config.Request(ctx, node, &kmsg.WriteShareGroupStateRequest{GroupID: group, Topics: []kmsg.WriteShareGroupStateRequestTopic{{
			TopicID: id.Topic, Partitions: []kmsg.WriteShareGroupStateRequestTopicPartition{{
				Partition: id.Index, StateEpoch: token, StartOffset: change.Next,
				StateBatches: sharestate.Batches[kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch](change),
			}},
		}}})
		if err == nil {
			err = kerr.ErrorForCode(resp.(*kmsg.WriteShareGroupStateResponse).Topics[0].Partitions[0].ErrorCode)
		}
		return coordinator.ShareAnswer{Err: err}
	}).Err
}

// CheckLeader implements sharefetch.Coordinator.
func (h *Host) CheckLeader(log *partition.Log, epoch int32, store func() *sharefetch.Commit) (wait func(context.Context) error) {
	return h.topic.Leaders.Check(log, epoch, func(context.Context) (runner.Pending, error) { return store(), nil })
}

// coordinatorMoving lists the errors after which a request may be repeated. A request without an answer may not: it could
// arrive after a later one.
var coordinatorMoving = []error{
	coordinator.ErrLoading, coordinator.ErrNotAvailable, coordinator.ErrNotCoordinator,
	kerr.CoordinatorLoadInProgress, kerr.CoordinatorNotAvailable, kerr.NotCoordinator, syscall.ECONNREFUSED,
}

const coordinatorRetry = 50 * time.Millisecond

// atCoordinator runs op on this node, or calls remote with the node that coordinates the group, until ctx ends.
func (h *Host) atCoordinator(ctx context.Context, group string, op any, remote func(node int32) coordinator.ShareAnswer) (a coordinator.ShareAnswer) {
	for {
		if node, err := h.topic.Find(ctx, group); err != nil {
			a.Err = err
		} else if node != h.config.Env.NodeID {
			a = remote(node)
		} else if local, ok := answerOf(ctx, h.groups.Submit(&coordinator.ShareRequest{Group: group, Op: op})).(*coordinator.ShareAnswer); ok {
			a = *local
		} else {
			a.Err = ctx.Err()
		}
		if errors.Is(a.Err, kerr.FencedStateEpoch) {
			a.Err = sharestate.ErrFenced
		}
		if !slices.ContainsFunc(coordinatorMoving, func(err error) bool { return errors.Is(a.Err, err) }) {
			return a
		}
		if backoff.Sleep(ctx, coordinatorRetry) != nil {
			return a
		}
	}
}

// Lags returns the number of unfinished records in each partition of a share group, or -1 if the leader does not answer in time.
func (h *Host) Lags(ctx context.Context, offsets []sharegroup.Offset) map[coordinator.TopicPartition]int64 {
	ctx, cancel := context.WithTimeout(ctx, groupsTime)
	defer cancel()
	commits := appendShareCommits(nil, 0, offsets)
	h.measure(ctx, commits)
	lags := make(map[coordinator.TopicPartition]int64, len(commits))
	for _, c := range commits {
		lags[coordinator.TopicPartition{Topic: c.Topic, Partition: c.Index}] = c.Lag
	}
	return lags
}

package offline

import (
	"context"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement/regression"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// skipAhead makes a state that may be older or newer than the logs safe to start from, and returns by how much it raised the leader
// epochs. It skips the producer ids and epochs that may have been used since, and marks a rewind of every partition on disk. Nodes
// compare their logs when they start from it. With no ids to skip it returns the state itself.
func (d *dataDir) skipAhead(ctx context.Context, state *meta.State, producerIDs uint64) (*meta.State, int32, error) {
	if producerIDs == 0 {
		return state, 0, nil
	}
	state, err := skipProducerIDs(state, producerIDs)
	if err != nil {
		return nil, 0, err
	}
	state, err = regression.Mark(state)
	if err != nil {
		return nil, 0, err
	}
	state, raised, err := d.skipLeaderEpochs(ctx, state)
	if err != nil || raised == 0 {
		return state, 0, err
	}
	state, err = storecatalog.Apply(state, markRewinds(state)...)
	return state, raised, err
}

// markRewinds returns the marks for the current leader epochs. Only the leaders can tell which logs have lost records, and the rewind
// of one that has not changes no position.
func markRewinds(state *meta.State) (commands []meta.Command) {
	for t := range state.Topics() {
		if !isOnDisk(t) || topicview.InternalTopic(t.Name) {
			continue
		}
		for i := range t.Partitions() {
			commands = append(commands, rewindstate.Mark{Topic: t.ID, Partition: i, Epoch: t.LeaderEpoch(i)}.Put())
		}
	}
	return commands
}

func isOnDisk(t *meta.Topic) bool {
	storage, set := t.Config(topicconfig.StorageName)
	return !set || topicconfig.Storage(storage).OnDisk()
}

// passUnknownEpochs raises all leader epochs to the seconds since 2026. Nothing in a copy says how often its original has raised them
// since, and a running consumer looks for lost records only when the epoch is higher than its own.
func passUnknownEpochs(state *meta.State, now time.Time) (*meta.State, error) {
	seconds := now.Unix() - time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC).Unix()
	epoch := int32(min(max(seconds, 0), math.MaxInt32/2))
	var commands []meta.Command
	for t := range state.WritableTopics() {
		commands = append(commands, meta.RaiseLeaderEpochsTo{ID: t.ID, Epoch: epoch})
	}
	return storecatalog.Apply(state, commands...)
}

// suspendDeletion keeps the settings of a state from deleting records until somebody has confirmed them. The level keeps out
// the releases that would ignore the suspension.
func suspendDeletion(state *meta.State) (*meta.State, error) {
	suspend, err := topicview.SuspendDeletion(state)
	if err != nil {
		return nil, err
	}
	return storecatalog.Apply(state.WithLevel(meta.OldestLevel), suspend)
}

// hasAllSettings reports whether a state certainly has every setting that was acknowledged. Even the whole catalog shows that only for the
// tablet library: a server changes the settings of disk topics and of nodes also while its store is unavailable.
func (r *storeRecovery) hasAllSettings(state *meta.State) bool {
	return r != nil && r.isComplete && streamhost.IsUsedOnlyBy(state, streamhost.Library, streamhost.LibraryWithEtcd)
}

package coordinator_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
)

const (
	minuteMs = 60_000
	hourMs   = 60 * minuteMs
	weekMs   = 7 * 24 * hourMs
)

func TestUnchangedCommitsAreWrittenOnceAnHourAndKeepOffsetsFromExpiring(t *testing.T) {
	for _, restart := range []bool{false, true} {
		r := newRig(t, func(c *coordinator.Config) { c.SweepMs = minuteMs })
		const minutes = 8*24*60 + 50
		for range minutes {
			r.pass(minuteMs)
			require.NoError(t, r.commit(committing("g", "", -1, "t", 0, 7)))
		}
		commits := 0
		for _, e := range r.log {
			if _, isOffset := e.Record.(coordinator.OffsetRecord); isOffset {
				commits++
			}
		}
		require.Equal(t, 1+minutes/60, commits)
		if restart {
			r.restart()
		}
		r.pass(weekMs - 1)
		require.EqualValues(t, 7, r.committed("g", "t", 0), "retention counts from the last commit, which has no record")
		r.pass(minuteMs + 1)
		require.EqualValues(t, -1, r.committed("g", "t", 0))
	}
}

func TestACommitThatDiffersInAnythingIsWritten(t *testing.T) {
	for name, change := range map[string]func(*coordinator.Commit){
		"offset":       func(c *coordinator.Commit) { c.Offsets[0].Offset++ },
		"leader epoch": func(c *coordinator.Commit) { c.Offsets[0].LeaderEpoch++ },
		"metadata":     func(c *coordinator.Commit) { c.Offsets[0].Metadata = "m" },
		"topic id":     func(c *coordinator.Commit) { c.Offsets[0].TopicID[0]++ },
		"retention":    func(c *coordinator.Commit) { c.RetentionMs = hourMs },
		"one more partition": func(c *coordinator.Commit) {
			c.Offsets = append(c.Offsets, coordinator.CommittedOffset{Topic: "t", Partition: 1})
		},
	} {
		r := newRig(t)
		c := committing("g", "", -1, "t", 0, 7)
		require.NoError(t, r.commit(c))
		change(c)
		require.NoError(t, r.commit(c))
		require.Len(t, r.log, 1+len(c.Offsets), name)
	}
}

func TestAnUnchangedCommitWinsOverAnEarlierTransaction(t *testing.T) {
	r := newRig(t)
	require.NoError(t, r.commit(committing("g", "", -1, "t", 0, 7)))
	inTransaction := &coordinator.TransactionalCommit{Commit: *committing("g", "", -1, "t", 0, 9), ProducerID: 1}
	require.NoError(t, do[*coordinator.CommitAnswer](r, inTransaction).Err)
	require.NoError(t, r.commit(committing("g", "", -1, "t", 0, 7)))
	r.shard.ReplayMarker(1, true)
	require.EqualValues(t, 7, r.committed("g", "t", 0))
}

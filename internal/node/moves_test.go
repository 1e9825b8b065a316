package node_test

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/moveapi"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
)

// awaitMove waits until a move has reached a step or is complete.
func (u *topicUser) awaitMove(topic string, reached func(moveapi.Status) bool) {
	u.t.Helper()
	require.Eventually(u.t, func() bool {
		status, err := moveapi.Call(u.ctx, u.client, moveapi.Request{Action: moveapi.Describe, Topic: topic})
		return err == nil && (status.State == moveapi.Moved || reached(status))
	}, 2*time.Minute, time.Millisecond)
}

// TIDEMARK_MOVE_ROUNDS repeats the test, with the power cut at another step and node each time.
func TestAMoveUnderLoadSurvivesThePowerCutOfALeader(t *testing.T) {
	steps := []func(moveapi.Status) bool{
		func(s moveapi.Status) bool { return s.State == moveapi.Switching },
		func(s moveapi.Status) bool { return s.Copied > 0 },
		func(moveapi.Status) bool { return true },
		func(moveapi.Status) bool { return false },
	}
	rounds, _ := strconv.Atoi(os.Getenv("TIDEMARK_MOVE_ROUNDS"))
	for round := range max(rounds, 1) {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			machines, u := startOnOneStore(t, 3)
			victim := machines[round%3]
			_, err := u.admin.CreateTopic(u.ctx, 3, 3, nil, "t")
			require.NoError(t, err)
			u.awaitTopic("t", func(p kadm.PartitionDetails) bool { return len(p) == 3 })
			l, seeds := ledger.New("t"), kgo.SeedBrokers(machines[(round+1)%3].Addr())
			// With acks=1, a replicated disk topic may lose records when its leader changes.
			writers := slices.DeleteFunc(ledger.DefaultWriters(), func(w ledger.Writer) bool { return w.LeaderAck })
			load, err := ledger.StartLoad(l, ledger.LoadOptions{Client: []kgo.Opt{seeds}, Writers: writers, Readers: 1, Buffered: 8})
			require.NoError(t, err)
			defer load.Close()
			require.NoError(t, l.WaitAcks(u.ctx, 300))

			_, err = moveapi.Call(u.ctx, u.client, moveapi.Request{Action: moveapi.Start, Topic: "t"})
			require.NoError(t, err)
			u.awaitMove("t", steps[round%len(steps)])
			victim.CutPower(nodetest.Cut{Seed: uint64(round)})
			u.awaitMove("t", func(moveapi.Status) bool { return false })
			victim.Start()
			_, err = victim.FS.Stat(nodetest.DataDir + "/t-0")
			require.ErrorIs(t, err, os.ErrNotExist, "a node that was away removes its replica")

			require.NoError(t, l.WaitAcks(u.ctx, l.Acks()+100))
			require.NoError(t, load.Stop(u.ctx))
			report, err := l.Verify(u.ctx, seeds)
			require.NoError(t, err)
			require.NoError(t, report.Err())
		})
	}
}

func TestAMoveWaitsForAnOfflinePartitionAndCanBeCancelled(t *testing.T) {
	machines, u := startOnOneStore(t, 2)
	_, err := u.admin.CreateTopic(u.ctx, 2, 1, nil, "t")
	require.NoError(t, err)
	online := int32(0)
	if u.awaitTopic("t", func(p kadm.PartitionDetails) bool { return len(p) == 2 })[0].Leader != 1 {
		online = 1
	}
	machines[1].Stop()
	u = newTopicUser(t, machines[0].Addr())
	u.produce("t", online, "a")
	call := func(action moveapi.Action) moveapi.State {
		status, err := moveapi.Call(u.ctx, u.client, moveapi.Request{Action: action, Topic: "t"})
		require.NoError(t, err)
		return status.State
	}
	require.Equal(t, moveapi.Copying, call(moveapi.Start))
	u.awaitMove("t", func(s moveapi.Status) bool { return s.Copied == 1 && s.Unreported == 1 && len(s.Problems) > 0 })
	jobs := func() []jobapi.Job {
		resp, err := jobapi.Call(u.ctx, u.client, jobapi.Request{})
		require.NoError(t, err)
		return resp.List.Jobs
	}
	offline := jobapi.Status{State: jobapi.Failing, Reason: fmt.Sprintf("partition %d has no leader", 1-online)}
	require.Equal(t, []jobapi.Job{{Kind: "move", Name: "t", Node: 1, Status: offline}}, jobs())
	u.produce("t", online, "b")
	require.Equal(t, moveapi.OnDisk, call(moveapi.Cancel))
	require.Empty(t, jobs())
	require.Eventually(t, func() bool { return machines[0].Node().StreamCount() == 0 }, time.Minute, 10*time.Millisecond)

	machines[1].Start()
	call(moveapi.Start)
	u.awaitMove("t", func(moveapi.Status) bool { return false })
	require.Equal(t, []string{"a", "b"}, u.consumer("t").poll(2))
}

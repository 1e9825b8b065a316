package integration

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
)

// getsNothing reports whether a fetch of a second ends without records.
func (m *member) getsNothing() bool {
	resp := do[*kmsg.ShareFetchResponse](m.shareRig, m.own.Broker(m.node), &kmsg.ShareFetchRequest{
		GroupID: new("g"), MemberID: &m.id, ShareSessionEpoch: m.epoch, MaxWaitMillis: 1000, MaxBytes: 1 << 20, MaxRecords: 9,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: m.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}},
	})
	require.Zero(m, resp.ErrorCode)
	m.epoch++
	return len(resp.Topics[0].Partitions[0].AcquiredRecords) == 0
}

func TestShare_ALockOutlastsAnIdleConnection(t *testing.T) {
	for name, serverLimit := range map[string]time.Duration{"closed by the server": time.Second, "closed by the client": time.Hour} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				m := nodetest.New(t)
				m.Config.ConnectionsMaxIdle = serverLimit
				s := newShareRig(t, nil, m)
				s.set("share.record.lock.duration.ms", "15000")
				s.produce(0, 0)
				a := s.join("a")
				require.Equal(t, "[0#1 1#1]", a.fetch(9))
				<-time.After(5 * time.Second)
				a.own.Close()

				s.client = s.connect()
				b := s.join("b")
				require.True(t, b.getsNothing())
				a.own = s.connect()
				require.NoError(t, a.ack(0, 0, accept), "the session continues")
				require.Equal(t, "[1#2]", b.fetch(9), "the other lock has run out")
			})
		})
	}
}

func TestShare_ACrashDoesNotUseUpTheLastAttemptOfARecordThatWasFetchedAhead(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		m := nodetest.New(t)
		m.Config.Groups.ShareDeliveryLimit = 3
		s := newShareRig(t, nil, m)
		require.NoError(t, s.client.ProduceSync(s.ctx, &kgo.Record{}, &kgo.Record{}).FirstErr())
		crash := func(worker *member) {
			worker.own.Close()
			<-time.After(time.Second)
		}
		for attempt := 1; attempt <= 2; attempt++ {
			worker := s.join(fmt.Sprint(attempt))
			require.Equal(t, fmt.Sprintf("[0#%d][1#%d]", attempt, attempt), worker.fetch(1)+worker.fetch(1))
			crash(worker)
		}
		s.produce(0)
		worker := s.join("last")
		require.Equal(t, "[0#3]", worker.fetch(9))
		require.True(t, worker.getsNothing())
		crash(worker)

		worker = s.join("next")
		require.Equal(t, "[1#3]", worker.fetch(9))
		require.NoError(t, worker.ack(1, 1, accept))
		require.Equal(t, "[2#1]", worker.fetch(9))
	})
}

func TestShare_ALastAttemptAfterACrashWaitsUntilTheMemberHoldsNothingElse(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		m := nodetest.New(t)
		m.Config.Groups.ShareDeliveryLimit = 3
		s := newShareRig(t, nil, m)
		s.produce(0, 0)
		busy := s.join("busy")
		require.Equal(t, "[0#1]", busy.fetch(1))
		for attempt := 1; attempt <= 2; attempt++ {
			worker := s.join(fmt.Sprint(attempt))
			require.Equal(t, fmt.Sprintf("[1#%d]", attempt), worker.fetch(1))
			worker.own.Close()
			<-time.After(time.Second)
		}
		require.True(t, busy.getsNothing())
		require.NoError(t, busy.ack(0, 0, accept))
		require.Equal(t, "[1#3]", busy.fetch(9))
	})
}

// Each node leads in turn, so at least two of them are not the coordinator.
func TestShare_AChangeOfTheLeaderDoesNotUseUpTheLastAttempt(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		s := newShareRig(t, nil, nodetest.NewCluster(t, 3)...)
		s.set("share.delivery.count.limit", "1")
		s.produce(0)
		var former *member
		for round, node := range []int32{1, 2, 3, 1} {
			_, err := kadm.NewClient(s.client).AlterPartitionAssignments(s.ctx, kadm.AlterPartitionAssignmentsReq{"jobs": {0: {node}}})
			require.NoError(t, err)
			<-time.After(10 * time.Second)
			if former != nil {
				former.own.Close()
			}
			worker := s.join(fmt.Sprint(round))
			worker.node = int(node)
			require.Equal(t, "[0#1]", worker.fetch(9))
			require.NoError(t, worker.ack(0, 0, renew), "this stores the state while the record is locked")
			former = worker
		}
	})
}

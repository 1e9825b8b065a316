package integration

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
)

// requireMetric waits until a node exports a line: a follower's first fetch, or a marker, may be outstanding.
func (s *shareRig) requireMetric(line string) {
	s.Helper()
	require.Eventually(s, func() bool {
		for _, m := range s.machines {
			resp, err := http.Get("http://" + m.HTTPAddr() + "/metrics")
			if err != nil {
				return false
			}
			body, _ := io.ReadAll(resp.Body)
			_ = resp.Body.Close()
			if strings.Contains(string(body), line+"\n") {
				return true
			}
		}
		return false
	}, patience, 10*time.Millisecond, line)
}

func TestShare_AnUnfinishedRecordCountsAsLagWhenTheLogEndsInAMarker(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		s := newShareRig(t, nil, storage.New(t))
		s.set("share.isolation.level", "read_committed")
		producer := s.connect(kgo.TransactionalID("x"))
		require.NoError(t, producer.BeginTransaction())
		require.NoError(t, producer.ProduceSync(s.ctx, kgo.StringRecord("x")).FirstErr())
		require.NoError(t, producer.EndTransaction(s.ctx, kgo.TryCommit))
		a := s.join("a")
		require.Equal(t, "[0#1]", a.fetch(9))
		require.NoError(t, a.ack(0, 0, release))
		s.requireProgress(0, 1)
		s.requireMetric(`tidemark_group_lag_records{group="g"} 1`)
	})
}

func TestShare_DeletedRecordsAreNoLag(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		s := newShareRig(t, nil, storage.New(t))
		s.produce(0, 0, 0)
		a := s.join("a")
		require.Equal(t, "[0#1]", a.fetch(1))
		require.NoError(t, a.ack(0, 0, release))
		_, err := kadm.NewClient(s.client).DeleteRecords(s.ctx, kadm.OffsetsList{{Topic: "jobs", At: 2}}.Offsets())
		require.NoError(t, err)
		s.requireProgress(0, 1)
	})
}

func TestShare_RecordsThatAreNotDueAreLagOfShareGroupsOnlyWhicheverNodeLeads(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		s := newShareRig(t, map[string]*string{"delivery.mode": new("scheduled")}, storage.NewCluster(t, 3)...)
		var starts kadm.OffsetsList
		for p := range int32(3) {
			starts = append(starts, kadm.Offset{Topic: "jobs", Partition: p, LeaderEpoch: -1})
			for _, delay := range []time.Duration{-time.Hour, time.Hour} {
				require.NoError(t, s.client.ProduceSync(s.ctx, &kgo.Record{Partition: p, Timestamp: time.Now().Add(delay)}).FirstErr())
			}
		}
		require.Zero(t, s.heartbeat("g", "a", 0).ErrorCode)
		require.Zero(t, s.heartbeat("g", "a", -1).ErrorCode)
		for group, lag := range map[string]string{"g": "6", "classic": "3"} {
			require.NoError(t, kadm.NewClient(s.client).CommitAllOffsets(s.ctx, group, starts.Offsets()))
			s.requireMetric(`tidemark_group_lag_records{group="` + group + `"} ` + lag)
		}
	})
}

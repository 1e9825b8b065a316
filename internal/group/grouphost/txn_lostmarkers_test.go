package grouphost

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/internal/base/service"
	"github.com/tidemark-io/tidemark/internal/group/txn"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/partition"
	"github.com/tidemark-io/tidemark/topicconfig"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestALostMarkerIsReplacedByTheKnownOutcomeOrByAnAbort(t *testing.T) {
	const end, writtenMs = 10, 1000
	at := txn.Partition{Topic: "remote"}
	here, same, bumped := []txn.Partition{at}, txn.Producer{ID: 7, Epoch: 3}, txn.Producer{ID: 7, Epoch: 4}
	for name, c := range map[string]struct {
		state txn.State
		want  string
	}{
		"it or a later one is committed": {txn.State{Producer: same, Status: txn.CompleteCommit, StartedMs: writtenMs - 20}, "abort"},
		"committed with a new epoch":     {txn.State{Producer: bumped, Status: txn.CompleteCommit, EpochBumped: true}, "commit"},
		"aborted":                        {txn.State{Producer: same, Status: txn.CompleteAbort}, "abort"},
		"one of a later epoch is":        {txn.State{Producer: txn.Producer{ID: 7, Epoch: 5}, Status: txn.CompleteCommit, EpochBumped: true}, "abort"},
		"the producer was replaced":      {txn.State{Producer: bumped, Status: txn.Empty}, "abort"},
		"a later one is open elsewhere":  {txn.State{Producer: same, Status: txn.Ongoing}, "abort"},
		"it is still open":               {txn.State{Producer: same, Status: txn.Ongoing, Partitions: here}, ""},
		"it is being committed":          {txn.State{Producer: bumped, Status: txn.PrepareCommit, Partitions: here, EpochBumped: true}, ""},
		"it or a later one is being committed": {
			txn.State{Producer: same, Status: txn.PrepareCommit, Partitions: here, StartedMs: writtenMs - 20}, "abort",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var h TxnHost
			written := ""
			h.shortened.ends = map[txn.Partition]int64{at: end}
			h.options.Env = &service.Env{NodeID: 1, Log: slog.New(slog.DiscardHandler)}
			h.options.Topics = func() broker.Topics { return leaders{byTopic: map[string]int32{at.Topic: 2}} }
			h.options.Request = func(_ context.Context, _ int32, request kmsg.Request) (kmsg.Response, error) {
				if markers, isWrite := request.(*kmsg.WriteTxnMarkersRequest); isWrite {
					written += map[bool]string{true: "commit", false: "abort"}[markers.Markers[0].Committed]
					return markerAnswer([]int16{0}), nil
				}
				answer := kmsg.DescribeProducersResponseTopicPartition{ActiveProducers: []kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
					{ProducerID: 7, ProducerEpoch: 3, LastTimestamp: writtenMs, CurrentTxnStartOffset: end - 1},
					{ProducerID: 8, CurrentTxnStartOffset: end}, // it began after the loss
				}}
				return &kmsg.DescribeProducersResponse{Topics: []kmsg.DescribeProducersResponseTopic{
					{Partitions: []kmsg.DescribeProducersResponseTopicPartition{answer}},
				}}, nil
			}
			record := txn.Record{ID: "till", State: &c.state}
			open, err := h.openBelow(t.Context(), at, end)
			require.NoError(t, err)
			require.Len(t, open, 1)
			require.NoError(t, h.endUnlessCoordinated(t.Context(), open[0], []txn.Record{record}))
			if c.state.Status == txn.PrepareCommit {
				require.NoError(t, h.abortEarlier(t.Context(), record))
			}
			require.Equal(t, c.want, written)
		})
	}
}

var lossyPartition = txn.Partition{Topic: "remote"}

// lossScene is a coordinator with one transactional id, and the leader of lossyPartition on another node.
type lossScene struct {
	*testing.T
	states   *partition.Log
	host     *TxnHost
	producer txn.Producer

	mu          sync.Mutex
	isOpen      bool // the producer has records at offset 0 without a marker
	isDown      bool
	holdsMarker bool   // the leader refuses markers
	markers     []bool // whether each is a commit
}

func inLossScene(t *testing.T, test func(*lossScene)) {
	synctest.Test(t, func(t *testing.T) {
		env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: memfs.New()})
		defer env.Close()
		flusher := partition.NewFlusher(partition.FlusherOptions{})
		defer flusher.Close()
		maintainer := partition.NewMaintainer(partition.MaintainerOptions{})
		defer maintainer.Close()
		config, err := topicconfig.Parse(TxnTopicSettings())
		require.NoError(t, err)
		states, err := partition.Open(partition.Options{
			Env: env, Flusher: flusher, Maintainer: maintainer, Dir: "/log", Topic: txn.Topic, Config: config,
			RecoveryPoint: -1, HighWatermark: -1, LogStart: -1,
		})
		require.NoError(t, err)
		defer states.Close()
		s := &lossScene{T: t, states: states}
		s.restart(time.Time{})
		defer s.stop()
		answer := s.ask(&txn.Init{ID: "till", TimeoutMs: 600_000, Current: txn.NoProducer})
		require.NoError(t, answer.Err)
		s.producer = answer.Producer
		test(s)
	})
}

func (s *lossScene) stop() {
	if s.host != nil {
		require.NoError(s, s.host.options.Env.Stop(s.Context()))
		require.NoError(s, s.host.Close(s.Context()))
	}
}

// restart takes the time of a loss, or zero.
func (s *lossScene) restart(lostAt time.Time) {
	s.stop()
	o := TxnOptions{NewProducerID: func(context.Context) (int64, error) { return 7, nil }}
	o.Env = service.NewEnv(1, slog.New(slog.DiscardHandler), "")
	o.Topics = func() broker.Topics { return leaders{byTopic: map[string]int32{txn.Topic: 1, lossyPartition.Topic: 2}} }
	o.Partition = func(broker.TopicID, int32) (*partition.Log, error) { return s.states, nil }
	o.Request = s.answerAsLeader
	if !lostAt.IsZero() {
		o.LostFrom = map[string]map[int32]int64{lossyPartition.Topic: {0: 1}}
		o.LostAtMs = lostAt.UnixMilli()
	}
	s.host = OpenTxns(o)
	synctest.Wait()
}

func (s *lossScene) answerAsLeader(_ context.Context, _ int32, request kmsg.Request) (kmsg.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if write, isWrite := request.(*kmsg.WriteTxnMarkersRequest); isWrite {
		if s.holdsMarker {
			return markerAnswer([]int16{kerr.NotLeaderForPartition.Code}), nil
		}
		s.isOpen = false
		s.markers = append(s.markers, write.Markers[0].Committed)
		return markerAnswer([]int16{0}), nil
	}
	var answer kmsg.DescribeProducersResponseTopicPartition
	if s.isDown {
		answer.ErrorCode = kerr.NotLeaderForPartition.Code
	}
	if s.isOpen {
		answer.ActiveProducers = []kmsg.DescribeProducersResponseTopicPartitionActiveProducer{{ProducerID: 7}}
	}
	topic := kmsg.DescribeProducersResponseTopic{Partitions: []kmsg.DescribeProducersResponseTopicPartition{answer}}
	return &kmsg.DescribeProducersResponse{Topics: []kmsg.DescribeProducersResponseTopic{topic}}, nil
}

// after changes the leader or reads its state, and gives the coordinator time to act.
func (s *lossScene) after(change func()) {
	s.mu.Lock()
	change()
	s.mu.Unlock()
	<-time.After(5 * time.Second) // on the clock of synctest
}

func (s *lossScene) ask(r txn.Request) *txn.Answer {
	return s.host.shards.Submit(r.TransactionalID(), r).Wait(s.Context()).(*txn.Answer)
}

func (s *lossScene) add() error {
	return s.ask(&txn.Add{ID: "till", Producer: s.producer, Partitions: []txn.Partition{lossyPartition}}).Err
}

func (s *lossScene) end(commit bool) error {
	return s.ask(&txn.End{ID: "till", Producer: s.producer, Commit: commit}).Err
}

func (s *lossScene) requireMarkers(want ...bool) {
	<-time.After(5 * time.Second) // on the clock of synctest
	s.mu.Lock()
	defer s.mu.Unlock()
	require.Equal(s, want, s.markers)
}

func TestTheNextTransactionWaitsUntilALostAbortIsReplaced(t *testing.T) {
	inLossScene(t, func(s *lossScene) {
		require.NoError(s, s.add())
		require.NoError(s, s.end(false))
		s.requireMarkers(false)
		s.after(func() { s.markers, s.isOpen, s.isDown, s.holdsMarker = nil, true, true, true })
		s.restart(time.Now())
		require.ErrorIs(s, s.add(), txn.ErrConcurrent, "the leader has not answered")
		s.after(func() { s.isDown = false })
		require.ErrorIs(s, s.add(), txn.ErrConcurrent, "the aborted records are still open")
		s.after(func() { s.holdsMarker = false })
		require.NoError(s, s.add())
		require.NoError(s, s.end(true))
		s.requireMarkers(false, true)
	})
}

func TestATransactionThatWasUndecidedAtALossCannotCommit(t *testing.T) {
	for name, c := range map[string]struct {
		keepsRecords bool
		lostAgo      time.Duration
		want         error
	}{
		"some records are left":         {keepsRecords: true, want: txn.ErrFenced},
		"no record is left":             {want: txn.ErrFenced},
		"its clock was ahead":           {lostAgo: time.Minute, want: txn.ErrFenced},
		"it began long after that loss": {lostAgo: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			inLossScene(t, func(s *lossScene) {
				require.NoError(s, s.add())
				s.after(func() { s.isOpen = c.keepsRecords })
				s.restart(time.Now().Add(-c.lostAgo))
				require.ErrorIs(s, s.end(true), c.want)
				s.requireMarkers(c.want == nil)
			})
		})
	}
}

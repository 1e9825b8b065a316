package grouphost

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/group/statetopic"
	"github.com/tidemark-io/tidemark/kafkalog"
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
		"it or a later one is committed":     {txn.State{Producer: same, Status: txn.CompleteCommit, StartedMs: writtenMs - 20}, "abort"},
		"committed with a new epoch":         {txn.State{Producer: bumped, Status: txn.CompleteCommit, EpochBumped: true}, "commit"},
		"aborted":                            {txn.State{Producer: same, Status: txn.CompleteAbort}, "abort"},
		"one of a later epoch is":            {txn.State{Producer: txn.Producer{ID: 7, Epoch: 5}, Status: txn.CompleteCommit, EpochBumped: true}, "abort"},
		"the producer was replaced":          {txn.State{Producer: bumped, Status: txn.Empty}, "abort"},
		"a later one is open elsewhere":      {txn.State{Producer: same, Status: txn.Ongoing}, "abort"},
		"it is still open":                   {txn.State{Producer: same, Status: txn.Ongoing, Partitions: here}, ""},
		"it is being committed":              {txn.State{Producer: bumped, Status: txn.PrepareCommit, Partitions: here, EpochBumped: true}, ""},
		"it or a later one is being aborted": {txn.State{Producer: bumped, Status: txn.PrepareAbort, Partitions: here, EpochBumped: true}, "abort"},
		"it or a later one is being committed": {
			txn.State{Producer: same, Status: txn.PrepareCommit, Partitions: here, StartedMs: writtenMs - 20}, "abort",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var h TxnHost
			written := ""
			h.shortened.ends = map[txn.Partition]int64{at: end}
			h.shortened.outcomes = map[txn.Producer]txn.Status{}
			h.shortened.noteOutcome(&c.state)
			h.options.LostFrom = map[backend.TopicID]map[int32]int64{leaders{}.id(at.Topic): {0: end}}
			h.options.Env = &service.Env{NodeID: 1, Log: slog.New(slog.DiscardHandler)}
			h.options.Topics = func() backend.Topics { return leaders{byTopic: map[string]int32{at.Topic: 2}} }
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
			if c.state.Status == txn.PrepareCommit || c.state.Status == txn.PrepareAbort {
				require.NoError(t, h.abortEarlier(t.Context(), record))
			}
			require.Equal(t, c.want, written)
		})
	}
}

var lossyPartition = txn.Partition{Topic: "remote"}

// lossyLog is the backend of one leader of lossyPartition. The scene's mutex guards it.
type lossyLog struct {
	partition.Backend
	scene *lossScene
	log   *partition.Log
	// entries has a letter for each offset: r for a record of producer 7, and C and A for its markers.
	entries string
	durable int
	puts    []put // in flight
}

type put chan struct{}

func (p put) Done() <-chan struct{} { return p }
func (put) Expedite()               {}
func (put) Err() error              { return nil }

// openIn returns the first offset of the open transaction, or -1.
func openIn(entries string) int64 {
	if !strings.HasSuffix(entries, "r") {
		return -1
	}
	return int64(len(strings.TrimRight(entries, "r")))
}

func (*lossyLog) StartVerification(batch.Header, bool, time.Duration) (partition.Guard, error) {
	return 0, nil
}

func (l *lossyLog) Offsets() partition.Offsets {
	l.scene.mu.Lock()
	defer l.scene.mu.Unlock()
	stable := len(strings.TrimRight(l.entries[:l.durable], "r"))
	return partition.Offsets{LastStable: int64(stable), HighWatermark: int64(l.durable), LogEnd: int64(len(l.entries))}
}

func (l *lossyLog) Producers() []partition.Producer {
	l.scene.mu.Lock()
	defer l.scene.mu.Unlock()
	return []partition.Producer{{ID: 7, TxnStart: openIn(l.entries)}}
}

func (l *lossyLog) Append(_ context.Context, marker batch.Batch, o partition.AppendOptions) (*partition.Append, error) {
	l.scene.mu.Lock()
	defer l.scene.mu.Unlock()
	control, _, err := marker.Control()
	if err != nil || l.scene.refusesMarkers || (o.OpenedBelow() > 0 && openIn(l.entries) >= o.OpenedBelow()) {
		return nil, partition.ErrInvalidTxnState
	}
	l.entries += map[bool]string{true: "C", false: "A"}[control.Type == batch.Commit]
	done := make(put)
	l.puts = append(l.puts, done)
	l.flush()
	return &partition.Append{Pending: done}, nil
}

func (l *lossyLog) flush() {
	if l.scene.holdsPUTs {
		return
	}
	for _, done := range l.puts {
		close(done)
	}
	l.puts, l.durable = nil, len(l.entries)
	l.log.Wake()
}

// fate is what the network does to a request.
type fate string

const (
	delivered fate = "delivered"
	delayed   fate = "delayed"
	lost      fate = "lost"
)

// lossScene is a coordinator with one transactional id on node 1, and the leader of lossyPartition on node 2.
type lossScene struct {
	*testing.T
	states   *partition.Log
	hosts    [3]*TxnHost // by node
	producer txn.Producer

	mu             sync.Mutex
	topics         leaders
	leader         *lossyLog
	isDown         bool // the leader
	isShardOffline bool
	refusesMarkers bool
	holdsPUTs      bool
	nextMarker     fate
	lateMarker     *kmsg.WriteTxnMarkersRequest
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
		s := &lossScene{T: t, states: states, topics: leaders{byTopic: map[string]int32{txn.Topic: 1, lossyPartition.Topic: 2}}}
		s.elect("")
		s.restart(time.Time{})
		defer s.stop()
		answer := s.ask(&txn.Init{ID: "till", TimeoutMs: 600_000, Current: txn.NoProducer})
		require.NoError(t, answer.Err)
		s.producer = answer.Producer
		test(s)
	})
}

// elect gives lossyPartition a new leader. The former one completes no PUT.
func (s *lossScene) elect(entries string) {
	s.leader = &lossyLog{scene: s, entries: entries, durable: len(entries)}
	s.leader.log = partition.New(partition.Options{Topic: lossyPartition.Topic}, s.leader)
}

func (s *lossScene) stop() {
	for _, host := range s.hosts {
		if host != nil {
			require.NoError(s, host.options.Env.Stop(s.Context()))
			require.NoError(s, host.Close(s.Context()))
		}
	}
}

// restart starts both nodes anew. It takes the time of a loss, or zero.
func (s *lossScene) restart(lostAt time.Time) {
	s.stop()
	o := TxnOptions{NewProducerID: func(context.Context) (int64, error) { return 7, nil }}
	o.Topics = func() backend.Topics {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.topics
	}
	o.IDExpiration = time.Hour
	o.Offsets = &statetopic.Topic{}
	o.Partition = s.find
	o.Request = s.request
	if !lostAt.IsZero() {
		o.LostFrom = map[backend.TopicID]map[int32]int64{leaders{}.id(lossyPartition.Topic): {0: 1}}
		o.LostAtMs = lostAt.UnixMilli()
	}
	var hosts [3]*TxnHost
	for node := int32(1); node <= 2; node++ {
		o.Env = service.NewEnv(node, slog.New(slog.DiscardHandler), "")
		hosts[node] = OpenTxns(o)
	}
	s.mu.Lock()
	s.hosts = hosts
	s.mu.Unlock()
	synctest.Wait()
}

func (s *lossScene) find(id backend.TopicID, _ int32) (*partition.Log, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isShard := id == s.topics.id(txn.Topic)
	switch {
	case isShard && !s.isShardOffline:
		return s.states, nil
	case !isShard && !s.isDown:
		return s.leader.log, nil
	}
	return nil, partition.ErrClosed
}

func tagIn(tags kmsg.Tags, wanted uint32) (found []byte) {
	tags.Each(func(tag uint32, value []byte) {
		if tag == wanted {
			found = value
		}
	})
	return found
}

// request stands for the network and the broker of the other node.
func (s *lossScene) request(ctx context.Context, node int32, request kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	s.mu.Lock()
	host, outcome := s.hosts[node], delivered
	if write, isWrite := request.(*kmsg.WriteTxnMarkersRequest); isWrite {
		outcome, s.nextMarker = s.nextMarker, delivered
		if outcome == delayed {
			s.lateMarker = write
		}
	}
	s.mu.Unlock()
	if host == nil || host.options.Env.Life.Err() != nil || outcome == delayed || outcome == lost {
		return nil, context.DeadlineExceeded
	}
	code := func(err error) int16 { return map[bool]int16{true: kerr.RequestTimedOut.Code}[err != nil] }
	switch request := request.(type) {
	case *kmsg.WriteTxnMarkersRequest:
		m := request.Markers[0]
		below, _ := binary.Varint(tagIn(m.UnknownTags, kafkaext.OpenedBelowTag))
		errs := host.WriteMarkers(ctx, partition.Marker{Commit: m.Committed, OpenedBelow: below}, []txn.Partition{lossyPartition})
		return markerAnswer([]int16{code(errs[0])}), nil
	case *kmsg.ListTransactionsRequest:
		records, err := host.List(ctx)
		if shards := tagIn(request.UnknownTags, kafkaext.ShardsTag); shards != nil {
			records, err = host.ListShards(ctx, shards)
		}
		states := make([]kmsg.ListTransactionsResponseTransactionState, len(records))
		return &kmsg.ListTransactionsResponse{ErrorCode: code(err), TransactionStates: states}, nil
	}
	below, _ := binary.Varint(tagIn(request.(*kmsg.DescribeProducersRequest).UnknownTags, kafkaext.OpenedBelowTag))
	producers, err := host.DurableProducers(ctx, lossyPartition, below)
	answer := kmsg.DescribeProducersResponseTopicPartition{ErrorCode: code(err)}
	for _, p := range producers {
		answer.ActiveProducers = []kmsg.DescribeProducersResponseTopicPartitionActiveProducer{{ProducerID: p.ID, CurrentTxnStartOffset: p.TxnStart}}
	}
	topic := kmsg.DescribeProducersResponseTopic{Partitions: []kmsg.DescribeProducersResponseTopicPartition{answer}}
	return &kmsg.DescribeProducersResponse{Topics: []kmsg.DescribeProducersResponseTopic{topic}}, nil
}

// after changes the scene or reads its state, and gives the nodes time to act, also after a request has timed out.
func (s *lossScene) after(change func()) {
	s.mu.Lock()
	change()
	s.leader.flush()
	s.mu.Unlock()
	<-time.After(12 * time.Second) // on the clock of synctest
}

func (s *lossScene) ask(r txn.Request) *txn.Answer {
	return s.hosts[1].shards.Submit(r.TransactionalID(), r).Wait(s.Context()).(*txn.Answer)
}

func (s *lossScene) add() error {
	return s.ask(&txn.Add{ID: "till", Producer: s.producer, Partitions: []txn.Partition{lossyPartition}}).Err
}

func (s *lossScene) end(commit bool) error {
	return s.ask(&txn.End{ID: "till", Producer: s.producer, Commit: commit}).Err
}

func (s *lossScene) entries() (entries string) {
	s.after(func() {})
	s.after(func() { entries = s.leader.entries })
	return entries
}

// loseMarker runs a transaction, and leaves only its record in the log. The nodes have yet to restart.
func (s *lossScene) loseMarker(end txn.End) {
	require.NoError(s, s.add())
	end.ID, end.Producer = "till", s.producer
	answer := s.ask(&end)
	require.NoError(s, answer.Err)
	s.producer = answer.Producer
	s.after(func() {})
	s.after(func() { s.elect("r") })
}

func TestTheNextTransactionWaitsUntilALostAbortIsReplaced(t *testing.T) {
	inLossScene(t, func(s *lossScene) {
		s.loseMarker(txn.End{})
		s.after(func() { s.isDown, s.refusesMarkers = true, true })
		s.restart(time.Now())
		require.ErrorIs(s, s.add(), txn.ErrConcurrent, "the leader has not answered")
		s.after(func() { s.isDown = false })
		require.ErrorIs(s, s.add(), txn.ErrConcurrent, "the aborted records are still open")
		s.after(func() { s.refusesMarkers = false })
		require.NoError(s, s.add())
		require.NoError(s, s.end(true))
		require.Equal(s, "rAC", s.entries())
	})
}

func permutations(steps []string) (all [][]string) {
	if len(steps) == 1 {
		return [][]string{steps}
	}
	for i, first := range steps {
		for _, rest := range permutations(slices.Delete(slices.Clone(steps), i, i+1)) {
			all = append(all, append([]string{first}, rest...))
		}
	}
	return all
}

// The producer keeps its epoch, so only offsets tell its transactions apart.
func TestEveryOrderOfReplacingALostAbort(t *testing.T) {
	for _, isCommitting := range []bool{false, true} {
		for _, first := range []fate{delivered, delayed, lost} {
			steps := []string{"PUT", "election", "write"}
			if first == delayed {
				steps = append(steps, "arrival")
			}
			for _, order := range permutations(steps) {
				t.Run(fmt.Sprint(isCommitting, " ", first, order), func(t *testing.T) {
					inLossScene(t, func(s *lossScene) { s.replaceLostAbort(isCommitting, first, order) })
				})
			}
		}
	}
}

// isCommitting says that the commit of a later transaction was decided before the loss.
func (s *lossScene) replaceLostAbort(isCommitting bool, first fate, order []string) {
	s.loseMarker(txn.End{})
	if isCommitting {
		s.after(func() { s.refusesMarkers = true })
		require.NoError(s, s.add())
		require.NoError(s, s.end(true))
	}
	s.stop()
	s.after(func() { s.hosts, s.refusesMarkers, s.holdsPUTs, s.nextMarker = [3]*TxnHost{}, false, true, first })
	s.restart(time.Now())
	s.after(func() {})
	write := func() {
		if s.add() == nil {
			s.after(func() { s.leader.entries += "r" })
		}
	}
	for _, step := range order {
		switch step {
		case "PUT":
			s.after(func() { s.holdsPUTs = false })
		case "election":
			s.after(func() { s.elect(s.leader.entries[:s.leader.durable]) })
		case "write":
			write()
		case "arrival":
			_, err := s.request(s.Context(), 2, s.lateMarker)
			require.NoError(s, err)
		}
	}
	s.entries()
	write()
	require.NoError(s, s.end(true))
	require.Regexp(s, "^rA[AC]*r+C$", s.entries())
}

func TestAnUnansweredReplacementKeepsTheFenceOfOtherTransactions(t *testing.T) {
	inLossScene(t, func(s *lossScene) {
		const epoch = 5
		s.loseMarker(txn.End{})
		s.after(func() { s.isDown, s.nextMarker = true, lost })
		s.restart(time.Now())
		s.hosts[1].unanswered.add(0, epoch, "other")
		s.after(func() { s.isDown = false })
		require.Equal(s, "rA", s.entries())
		require.True(s, s.hosts[1].unanswered.has(0, epoch, "other"))
	})
}

func TestALostCommitIsNotAbortedWhileItsShardIsOffline(t *testing.T) {
	inLossScene(t, func(s *lossScene) {
		s.loseMarker(txn.End{Commit: true, BumpEpoch: true})
		s.after(func() { s.isShardOffline = true })
		s.restart(time.Now())
		require.Equal(s, "r", s.entries())
		s.after(func() { s.isShardOffline = false })
		require.Equal(s, "rC", s.entries())
	})
}

func TestALostCommitOutlastsItsProducersNextRequest(t *testing.T) {
	inLossScene(t, func(s *lossScene) {
		s.loseMarker(txn.End{Commit: true, BumpEpoch: true})
		s.after(func() { s.isDown = true })
		s.restart(time.Now())
		require.NoError(s, s.ask(&txn.Init{ID: "till", TimeoutMs: 600_000, Current: txn.NoProducer}).Err)
		s.after(func() { s.isDown = false })
		require.Equal(s, "rC", s.entries())
	})
}

func TestATransactionThatNoShardKnowsIsAborted(t *testing.T) {
	inLossScene(t, func(s *lossScene) {
		s.after(func() { s.elect("r") })
		<-time.After(time.Hour) // on the clock of synctest; the id expires
		s.restart(time.Now())
		require.Equal(s, "rA", s.entries())
	})
}

func TestATopicThatIsCreatedAgainInheritsNoLoss(t *testing.T) {
	inLossScene(t, func(s *lossScene) {
		s.after(func() { s.isDown = true })
		s.restart(time.Now())
		s.after(func() {
			s.isDown = false
			s.topics.recreations++
			s.elect("r")
		})
		require.Equal(s, "r", s.entries())
		require.NoError(s, s.add())
	})
}

func TestATransactionThatWasUndecidedAtALossCannotCommit(t *testing.T) {
	for name, c := range map[string]struct {
		left    string
		lostAgo time.Duration
		err     error
		want    string
	}{
		"some records are left":         {left: "r", err: txn.ErrFenced, want: "rA"},
		"no record is left":             {err: txn.ErrFenced, want: "A"},
		"its clock was ahead":           {lostAgo: time.Minute, err: txn.ErrFenced, want: "A"},
		"it began long after that loss": {lostAgo: time.Hour, want: "C"},
	} {
		t.Run(name, func(t *testing.T) {
			inLossScene(t, func(s *lossScene) {
				require.NoError(s, s.add())
				s.after(func() { s.elect(c.left) })
				s.restart(time.Now().Add(-c.lostAgo))
				require.ErrorIs(s, s.end(true), c.err)
				require.Regexp(s, "^"+c.want+"+$", s.entries())
			})
		})
	}
}

package integration

import (
	"context"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// txnRig is a node with the topic "t", and the state of a producer with the transactional id "x".
type txnRig struct {
	*nodetest.Machine
	t        *testing.T
	ctx      context.Context
	admin    *kadm.Client
	producer int64
	epoch    int16
}

func newTxnRig(t *testing.T, storage nodetest.Storage) *txnRig {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	r := &txnRig{Machine: storage.New(t), t: t, ctx: ctx}
	r.Config.Transactions.Partitions, r.Config.Groups.OffsetsPartitions = 2, 2
	r.Start()
	r.admin = kadm.NewClient(r.client())
	_, err := r.admin.CreateTopic(ctx, 6, 1, nil, "t")
	require.NoError(t, err)
	return r
}

func (r *txnRig) client(opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(r.Addr()), kgo.MetadataMinAge(10*time.Millisecond))...)
	require.NoError(r.t, err)
	r.t.Cleanup(c.Close)
	return c
}

// ask sends a request in exactly its version, with the client's retries of coordinator errors.
func ask[R kmsg.Response](r *txnRig, req kmsg.Request) R {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(req.Key(), req.GetVersion())
	resp, err := r.client(kgo.MaxVersions(versions)).Request(r.ctx, req)
	require.NoError(r.t, err)
	return resp.(R)
}

func (r *txnRig) init(timeoutMs int32) {
	for r.producer = -1; r.producer < 0; {
		resp := ask[*kmsg.InitProducerIDResponse](r, &kmsg.InitProducerIDRequest{TransactionalID: new("x"), TransactionTimeoutMillis: timeoutMs})
		require.Contains(r.t, []int16{0, kerr.ConcurrentTransactions.Code}, resp.ErrorCode)
		r.producer, r.epoch = resp.ProducerID, resp.ProducerEpoch
	}
}

func (r *txnRig) produce(version int16, partition, sequence int32) error {
	b := batch.NewBuilder(batch.BuilderOptions{HasProducer: true, ProducerID: r.producer, ProducerEpoch: r.epoch, BaseSequence: sequence, Transactional: true})
	b.Add(time.Now().UnixMilli(), nil, []byte("v"))
	built, err := b.Build()
	require.NoError(r.t, err)
	resp := ask[*kmsg.ProduceResponse](r, &kmsg.ProduceRequest{
		Version: version, TransactionID: new("x"), Acks: -1, TimeoutMillis: 60_000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: built}}}},
	})
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func (r *txnRig) add(partitions ...int32) (errs []error) {
	resp := ask[*kmsg.AddPartitionsToTxnResponse](r, &kmsg.AddPartitionsToTxnRequest{
		Version: 3, TransactionalID: "x", ProducerID: r.producer, ProducerEpoch: r.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: partitions}},
	})
	for _, p := range resp.Topics[0].Partitions {
		errs = append(errs, kerr.ErrorForCode(p.ErrorCode))
	}
	return errs
}

func (r *txnRig) commitOffset(version int16, generation int32, offset int64) error {
	resp := ask[*kmsg.TxnOffsetCommitResponse](r, &kmsg.TxnOffsetCommitRequest{
		Version: version, TransactionalID: "x", Group: "g", ProducerID: r.producer, ProducerEpoch: r.epoch, Generation: generation,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}}}},
	})
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func (r *txnRig) offset(stable bool) kmsg.OffsetFetchResponseTopicPartition {
	return ask[*kmsg.OffsetFetchResponse](r, &kmsg.OffsetFetchRequest{
		Version: 7, Group: "g", RequireStable: stable, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}},
	}).Topics[0].Partitions[0]
}

func (r *txnRig) end(version int16, commit bool) error {
	return kerr.ErrorForCode(ask[*kmsg.EndTxnResponse](r, &kmsg.EndTxnRequest{
		Version: version, TransactionalID: "x", ProducerID: r.producer, ProducerEpoch: r.epoch, Commit: commit,
	}).ErrorCode)
}

func (r *txnRig) await(state string) {
	require.Eventually(r.t, func() bool {
		described, _ := r.admin.DescribeTransactions(r.ctx, "x")
		return described["x"].State == state
	}, time.Minute, time.Millisecond)
}

func TestTxn_TransactionsStayAtomicThroughPowerCuts(t *testing.T) {
	t.Parallel()
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		r := newTxnRig(t, storage)
		load := ledger.StartTransactions(ledger.TxnOptions{Addrs: []string{r.Addr()}, Topic: "t", Partitions: 6, Writers: 6})
		defer load.Stop()
		cuts, _ := strconv.Atoi(os.Getenv("TXN_POWER_CUTS"))
		least := sweep.Count(4, 12)
		if !storage.OnDisk() { // clients back off while buckets open
			least = 4
		}
		for i := range max(cuts, least) {
			require.NoError(t, load.WaitCommits(r.ctx, 2))
			r.CutPower(nodetest.Cut{Seed: uint64(i), Keep: float64(i%3) / 2})
			r.Start()
		}
		require.Empty(t, load.Finish(r.ctx))
	})
}

func TestTxn_AWriteOutsideItsTransactionIsRefused(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		r := newTxnRig(t, storage)
		r.init(600_000)
		require.Equal(t, []error{kerr.OperationNotAttempted, kerr.UnknownTopicOrPartition}, r.add(0, 99))
		require.Equal(t, kerr.InvalidTxnState, r.produce(10, 0, 0))
		require.Equal(t, kerr.TransactionAbortable, r.produce(11, 0, 0))
		require.Equal(t, kerr.InvalidTxnState, r.commitOffset(3, -1, 1))
		require.Equal(t, kerr.TransactionAbortable, r.commitOffset(4, -1, 1))
		require.Equal(t, []error{nil}, r.add(0))
		require.NoError(t, r.produce(10, 0, 0))
		require.NoError(t, r.end(3, false))
		r.await("CompleteAbort")
		require.Equal(t, kerr.InvalidTxnState, r.produce(10, 0, 1), "a late batch would hang")
	})
}

func TestTxn_ATimeoutFencesTheLateWriter(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		r := newTxnRig(t, storage)
		r.init(1)
		require.Equal(t, []error{nil}, r.add(0))
		r.await("CompleteAbort")
		require.Equal(t, kerr.InvalidProducerEpoch, r.produce(10, 0, 0), "by the marker")
		require.Equal(t, kerr.InvalidProducerEpoch, r.produce(12, 1, 0), "by the coordinator")
		require.Equal(t, kerr.InvalidProducerEpoch, r.commitOffset(5, -1, 1))
		require.Equal(t, kerr.InvalidProducerEpoch, r.end(1, true))
		require.Equal(t, kerr.ProducerFenced, r.end(3, true))
		require.Equal(t, kerr.ProducerFenced, r.end(5, true))
	})
}

func TestTxn_OffsetsTakeEffectWithTheCommit(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		r := newTxnRig(t, storage)
		r.init(600_000)
		require.Equal(t, kerr.IllegalGeneration, r.commitOffset(5, 4, 1))
		require.NoError(t, r.commitOffset(5, -1, 10))
		r.CutPower(nodetest.Cut{})
		r.Start()
		require.EqualValues(t, -1, r.offset(false).Offset)
		require.Equal(t, kerr.UnstableOffsetCommit.Code, r.offset(true).ErrorCode)
		require.NoError(t, r.end(5, true))
		r.init(600_000)
		require.EqualValues(t, 10, r.offset(true).Offset)

		require.NoError(t, r.commitOffset(5, -1, 20))
		r.init(600_000)
		require.EqualValues(t, 10, r.offset(true).Offset, "aborted")

		require.NoError(t, r.commitOffset(5, -1, 30))
		require.NoError(t, r.admin.CommitAllOffsets(r.ctx, "g", kadm.Offsets{"t": {0: {Topic: "t", At: 25}}}))
		require.NoError(t, r.end(5, true))
		r.await("CompleteCommit")
		require.EqualValues(t, 25, r.offset(true).Offset, "the later record wins, as it does in compaction")
	})
}

func TestTxn_ATransactionCompletesAfterItsTopicWasDeleted(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		r := newTxnRig(t, storage)
		r.init(600_000)
		require.NoError(t, r.produce(12, 0, 0))
		_, err := r.admin.DeleteTopic(r.ctx, "t")
		require.NoError(t, err)
		require.NoError(t, r.end(5, true))
		r.await("CompleteCommit")
	})
}

func TestTxn_ListTransactionsAppliesItsFilters(t *testing.T) {
	r := newTxnRig(t, "disk")
	r.init(600_000)
	require.NoError(t, r.produce(12, 0, 0))
	for req, want := range map[*kmsg.ListTransactionsRequest]int{
		{StateFilters: []string{"Ongoing", "Odd"}}: 1, {StateFilters: []string{"Odd"}}: 0,
		{ProducerIDFilters: []int64{r.producer}}: 1, {ProducerIDFilters: []int64{r.producer + 1}}: 0,
		{Version: 1, DurationFilterMillis: 600_000}:                                0,
		{Version: 2, DurationFilterMillis: -1, TransactionalIDPattern: new("x|y")}: 1,
		{Version: 2, DurationFilterMillis: -1, TransactionalIDPattern: new("y*")}:  0,
	} {
		require.Len(t, ask[*kmsg.ListTransactionsResponse](r, req).TransactionStates, want, "%+v", req)
	}
}

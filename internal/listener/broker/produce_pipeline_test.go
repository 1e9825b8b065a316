package broker

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

func ledElsewhere() backend.Partition {
	return backend.Partition{Leader: testNode + 1, Replicas: []int32{testNode, testNode + 1}, InSync: []int32{testNode + 1}}
}

func TestBatchesBehindARefusedOneGetItsErrorUntilItIsRetried(t *testing.T) {
	for name, before := range map[string][]string{"a known producer": {"before"}, "a new producer": {}} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			topic := r.topic("t", 2, nil)
			c := r.dial()
			for _, value := range before {
				c.mustProduce(topic, 0, idempotent(7, 0, 0, value))
			}
			first := int32(len(before))
			batches := [][]byte{idempotent(7, 0, first, "a", "b"), idempotent(7, 0, first+2, "c"), idempotent(7, 0, first+3, "d")}

			r.backend.setPartition("t", 0, ledElsewhere())
			require.Equal(t, codeNotLeaderOrFollower, c.produce(topic, 0, batches[0]).ErrorCode)
			r.backend.setPartition("t", 0, hereAlone())
			refused := c.produce(topic, 0, batches[1])
			require.Equal(t, codeNotLeaderOrFollower, refused.ErrorCode)
			require.EqualValues(t, -1, refused.CurrentLeader.LeaderID)
			c.mustProduce(topic, 1, idempotent(7, 0, first+3, "another partition"))
			c.mustProduce(topic, 0, idempotent(8, 0, first+3, "another producer"))
			require.Equal(t, codeNotLeaderOrFollower, c.produce(topic, 0, batches[2]).ErrorCode)

			for _, b := range batches {
				c.mustProduce(topic, 0, b)
			}
			stored := values(t, c.fetchOne(fetchFrom(13, topic, 0, 0)).RecordBatches)
			require.Equal(t, append(before, "another producer", "a", "b", "c", "d"), stored)
		})
	}
}

func TestTheSecondBatchForANewTopicDoesNotOvertakeTheFirst(t *testing.T) {
	r := newRig(t)
	c := r.dial()
	code := func(records []byte) int16 {
		return do[*kmsg.ProduceResponse](c, produceTo(10, &backend.Topic{Name: "t"}, 0, -1, records)).Topics[0].Partitions[0].ErrorCode
	}
	require.Equal(t, codeUnknownTopicOrPartition, code(idempotent(7, 0, 0, "a")))
	r.topic("t", 1, nil)
	require.Equal(t, codeUnknownTopicOrPartition, code(idempotent(7, 0, 1, "b")))
	require.Equal(t, codeNone, code(idempotent(7, 0, 0, "a")))
	require.Equal(t, codeNone, code(idempotent(7, 0, 1, "b")))
}

func TestARefusedBatchThatWasStoredElsewhereCostsTheNextOneRetry(t *testing.T) {
	r := newRig(t)
	topic := r.topic("t", 1, nil)
	c := r.dial()
	r.backend.setPartition("t", 0, ledElsewhere())
	require.Equal(t, codeNotLeaderOrFollower, c.produce(topic, 0, idempotent(7, 0, 0, "a")).ErrorCode)
	r.backend.setPartition("t", 0, hereAlone())
	r.dial().mustProduce(topic, 0, idempotent(7, 0, 0, "a"))
	require.Equal(t, codeNotLeaderOrFollower, c.produce(topic, 0, idempotent(7, 0, 1, "b")).ErrorCode)
	require.EqualValues(t, 1, c.mustProduce(topic, 0, idempotent(7, 0, 1, "b")))
}

func TestTheBatchBehindAnInvalidOneIsOutOfOrder(t *testing.T) {
	r := newRig(t)
	topic := r.topic("t", 1, map[string]string{"max.message.bytes": "100"})
	c := r.dial()
	c.mustProduce(topic, 0, idempotent(7, 0, 0, "a"))
	require.Equal(t, codeMessageTooLarge, c.produce(topic, 0, idempotent(7, 0, 1, string(make([]byte, 100)))).ErrorCode)
	require.Equal(t, codeOutOfOrderSequenceNumber, c.produce(topic, 0, idempotent(7, 0, 2, "c")).ErrorCode)
}

// losingBackend takes appends, and fails them when done is closed.
type losingBackend struct{ distantBackend }

func (b *losingBackend) Append(context.Context, batch.Batch, partition.AppendOptions) (*partition.Append, error) {
	return &partition.Append{Pending: b}, nil
}

func (b *losingBackend) Expedite()                  {}
func (b *losingBackend) Err() error                 { return partition.ErrNotLeader }
func (b *losingBackend) Offsets() partition.Offsets { return partition.Offsets{} }

func TestABatchDoesNotOvertakeOneThatTheFormerLogLost(t *testing.T) {
	for _, isAnswerHeldUp := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			defer r.stop()
			topic := r.topic("t", 2, nil)
			swap := func(index int32, l *partition.Log) *partition.Log {
				r.backend.mu.Lock()
				defer r.backend.mu.Unlock()
				old := r.backend.logs[topic.ID][index]
				r.backend.logs[topic.ID][index] = l
				return old
			}
			slow := &distantBackend{done: make(chan struct{})}
			losing := &losingBackend{distantBackend{done: make(chan struct{})}}
			reopened := swap(0, partition.New(partition.Options{Topic: "t", Config: topic.Config}, losing))
			require.NoError(t, swap(1, partition.New(partition.Options{Topic: "t", Config: topic.Config}, slow)).Close())
			requests := []*kmsg.ProduceRequest{
				produceTo(9, topic, 1, -1, records("slow")),
				produceTo(9, topic, 0, -1, idempotent(7, 0, 0, "a")),
				produceTo(9, topic, 0, -1, idempotent(7, 0, 1, "b")),
			}

			c := r.dial()
			ids := []int32{c.send(requests[0]), c.send(requests[1])}
			synctest.Wait()
			close(losing.done)
			swap(0, reopened)
			if !isAnswerHeldUp {
				close(slow.done)
				c.receive(requests[0], ids[0])
				c.receive(requests[1], ids[1])
			}
			last := c.send(requests[2])
			synctest.Wait()
			if isAnswerHeldUp {
				close(slow.done)
				c.receive(requests[0], ids[0])
				c.receive(requests[1], ids[1])
			}
			answer := c.receive(requests[2], last).(*kmsg.ProduceResponse)
			require.Equal(t, codeNotLeaderOrFollower, answer.Topics[0].Partitions[0].ErrorCode)
			require.Zero(t, reopened.Offsets().LogEnd)
		})
	}
}

func TestAConnectionForgetsAnsweredBatchesAndBoundsTheRefusedOnes(t *testing.T) {
	var p pipeline
	appended := &partition.Append{}
	p.record(pipelineKey{topic: 1}, &batch.Header{}, appended, codeNone)
	p.answered(pipelineKey{topic: 1}, appended, codeNone)
	require.Empty(t, p.last)
	for id := range int64(2 * maxPipelineBatches) {
		p.record(pipelineKey{producerID: id}, &batch.Header{}, nil, codeNotLeaderOrFollower)
	}
	require.LessOrEqual(t, len(p.last), maxPipelineBatches)
}

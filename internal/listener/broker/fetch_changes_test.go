package broker

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// visitCounter counts the lookups of partitions.
type visitCounter struct {
	backend.Backend
	visits atomic.Int64
}

func (b *visitCounter) Partition(id backend.TopicID, index int32) (*partition.Log, error) {
	b.visits.Add(1)
	return b.Backend.Partition(id, index)
}

// sessionReader is a consumer with a fetch session for all partitions of a topic.
type sessionReader struct {
	*client
	topic     *backend.Topic
	id, epoch int32
	got       map[int32][]string
	moved     []int32 // since the last request
}

func newSessionReader(r *rig, topic *backend.Topic) *sessionReader {
	s := &sessionReader{client: r.dial(), topic: topic, got: map[int32][]string{}}
	for i := range topic.Partitions {
		s.moved = append(s.moved, int32(i))
	}
	s.id = do[*kmsg.FetchResponse](s.client, s.request(0)).SessionID
	return s
}

func (s *sessionReader) request(maxWait time.Duration) *kmsg.FetchRequest {
	req := sessionFetch(18, s.id, s.epoch, s.topic, s.moved...)
	req.MinBytes, req.MaxWaitMillis = 1, int32(maxWait.Milliseconds())
	for i, index := range s.moved {
		req.Topics[0].Partitions[i].FetchOffset = int64(len(s.got[index]))
	}
	s.epoch++
	s.moved = nil
	return req
}

func (s *sessionReader) take(req *kmsg.FetchRequest, correlation int32) map[int32][]string {
	news := told(s.t, s.receive(req, correlation).(*kmsg.FetchResponse))
	for index, values := range news {
		s.got[index] = append(s.got[index], values...)
		s.moved = append(s.moved, index)
	}
	return news
}

func TestAFetchOfASessionVisitsOnlyThePartitionsThatChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var counter visitCounter
		r := newRig(t, func(o *Options) { counter.Backend, o.Backend = o.Backend, &counter })
		topic := r.topic("t", 300, nil)
		reader, producer := newSessionReader(r, topic), r.dial()
		start := time.Now()
		counter.visits.Store(0)
		for index := range int32(10) {
			req := reader.request(time.Minute)
			correlation := reader.send(req)
			synctest.Wait()
			producer.mustProduce(topic, index*29, records("x"))
			require.Equal(t, map[int32][]string{index * 29: {"x"}}, reader.take(req, correlation))
		}
		require.Equal(t, start, time.Now(), "no fetch has waited")
		require.EqualValues(t, 10+10+9, counter.visits.Load(), "to append, to read, and for the next offset")

		<-time.After(sweepInterval)
		r.backend.setPartition("t", 1, backend.Partition{Leader: testNode + 1})
		resp := do[*kmsg.FetchResponse](reader.client, reader.request(time.Minute))
		require.Equal(t, []int32{1}, orderOf(resp), "a change that no log announces is found by a sweep")
		require.Equal(t, codeNotLeaderOrFollower, resp.Topics[0].Partitions[0].ErrorCode)
	})
}

// The clock stands still, so there is no sweep that would make up for a missed change.
func TestASessionMissesNoRecordWhateverItsLimitsAndWheneverItArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		topic := r.topic("t", 30, nil)
		reader, producer := newSessionReader(r, topic), r.dial()
		random, want, unread, start := rand.New(rand.NewPCG(1, 2)), map[int32][]string{}, 0, time.Now()
		produce := func(n int) {
			for range n {
				index, value := random.Int32N(30), fmt.Sprint(random.Int())
				producer.mustProduce(topic, index, records(value))
				want[index] = append(want[index], value)
				unread++
			}
		}
		for step := 0; step < 200 || unread > 0; step++ {
			if step < 200 {
				produce(random.IntN(3))
			}
			req := reader.request(time.Minute)
			req.MaxBytes = []int32{1, 200, 1 << 20}[random.IntN(3)]
			correlation := reader.send(req)
			if random.IntN(2) == 0 {
				synctest.Wait()
			}
			if unread == 0 {
				produce(1 + random.IntN(3))
			}
			for _, values := range reader.take(req, correlation) {
				unread -= len(values)
			}
			require.Equal(t, start, time.Now(), "step %d has waited with records to read", step)
		}
		require.Equal(t, want, reader.got)
	})
}

func TestAWaitingFetchEndsWhenItsSessionGoesOnWithoutIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		topic := r.topic("t", 2, nil)
		reader, first, start := newSessionReader(r, topic), r.dial(), time.Now()
		waiting := reader.request(time.Minute)
		correlation := first.send(waiting)
		synctest.Wait()
		next := reader.request(time.Minute)
		nextCorrelation := reader.send(next)
		require.Empty(t, told(t, first.receive(waiting, correlation).(*kmsg.FetchResponse)))
		first.mustProduce(topic, 1, records("x"))
		require.Equal(t, map[int32][]string{1: {"x"}}, reader.take(next, nextCorrelation))

		last := reader.request(time.Minute)
		correlation = reader.send(last)
		synctest.Wait()
		session := r.server.sessions.find(reader.id)
		do[*kmsg.FetchResponse](first, sessionFetch(18, reader.id, finalSessionEpoch, nil))
		require.Empty(t, reader.take(last, correlation))
		require.Equal(t, start, time.Now())
		first.mustProduce(topic, 0, records("y"))
		synctest.Wait()
		require.Empty(t, session.changes.take(), "an ended session watches no log")
	})
}

package broker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestABusyConsumerGetsItsRecordsBeforeAndAfterTheWriterTakesOver(t *testing.T) {
	for _, pause := range []time.Duration{0, directWait / 2, directWait, 3 * directWait} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			topic := r.topic("t", 3, nil)
			reader := newSessionReader(r, topic)
			began := time.Now()
			req := reader.request(time.Minute)
			correlation := reader.send(req)
			<-time.After(pause)
			r.dial().mustProduce(topic, 1, records("a"))
			require.Equal(t, map[int32][]string{1: {"a"}}, reader.take(req, correlation))
			require.Equal(t, pause, time.Since(began))
		})
	}
}

func TestTheFetchOfABusyConsumerWaitsForItsWholeMaxWait(t *testing.T) {
	for _, maxWait := range []time.Duration{directWait / 2, directWait, 5 * directWait} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			reader := newSessionReader(r, r.topic("t", 1, nil))
			began := time.Now()
			req := reader.request(maxWait)
			require.Empty(t, reader.take(req, reader.send(req)))
			require.Equal(t, maxWait, time.Since(began))
		})
	}
}

func TestARequestBehindTheFetchOfABusyConsumerIsExecutedWhileThatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		topic := r.topic("t", 1, nil)
		reader := newSessionReader(r, topic)
		began := time.Now()
		fetch, produce := reader.request(time.Minute), produceTo(13, topic, 0, -1, records("a"))
		first := reader.send(fetch)
		second := reader.send(produce)
		require.Equal(t, map[int32][]string{0: {"a"}}, reader.take(fetch, first))
		require.Zero(t, reader.receive(produce, second).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
		require.LessOrEqual(t, time.Since(began), directWait)
	})
}

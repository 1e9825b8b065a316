package node_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/producerapi"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
)

func TestAClientThatWaitsForEachAnswerGetsTwentyASecondAndIsNamed(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		n := startMetered(t, 1, "object", 1)
		defer n.stop()
		rate := func(write func(i int64)) float64 {
			began := time.Now()
			for i := range int64(100) {
				write(i)
			}
			return 100 / time.Since(began).Seconds()
		}
		n.u.commitInGroups(1, 1000) // creates the offsets topic
		require.InDelta(t, 19, rate(func(i int64) { n.u.commitInGroups(1, i) }), 2, "commits a second")
		require.InDelta(t, 19, rate(func(int64) { n.u.produce("t", 0, "v") }), 2, "records a second")

		consumers, err := producerapi.FetchConsumers(n.u.ctx, n.u.client, "group0")
		require.NoError(t, err)
		require.Len(t, consumers, 1)
		require.Contains(t, consumers[0].String(), "commit asynchronously")
		consumers, err = producerapi.FetchConsumers(n.u.ctx, n.u.client, "other")
		require.NoError(t, err)
		require.Empty(t, consumers)
		topics, err := n.u.admin.ListTopics(n.u.ctx, "t")
		require.NoError(t, err)
		producers, err := producerapi.Fetch(n.u.ctx, n.u.client, topics["t"])
		require.NoError(t, err)
		require.Len(t, producers, 1)
		require.Equal(t, producerapi.SerialAdvice, producers[0].Advice)
	})
}

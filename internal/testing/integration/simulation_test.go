package integration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
)

func TestSimulation_TimePassesWhileAClientRepeatsARequest(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		m := nodetest.New(t)
		m.Start()
		client, err := newKafkaClient(kgo.SeedBrokers(m.Addr()))
		require.NoError(t, err)
		defer client.Close()
		began := time.Now()
		for range 500 {
			require.NoError(t, client.Ping(t.Context()))
		}
		require.True(t, time.Now().After(began))
	})
}

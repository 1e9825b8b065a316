package integration

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
)

func TestASuspensionStopsRetentionByAgeAndBySizeUntilItIsUnset(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		suspension := func(op kadm.IncrementalOp) {
			answers, err := r.admin.AlterBrokerConfigs(r.ctx, []kadm.AlterConfig{{Op: op, Name: backend.DeletionSuspended, Value: new("true")}})
			require.NoError(t, err)
			require.NoError(t, answers[0].Err)
		}
		suspension(kadm.SetConfig)
		var topics []string
		for _, storage := range []string{"disk", "object"} {
			for _, limit := range []string{"retention.ms", "retention.bytes"} {
				topic := storage + "-" + limit
				topics = append(topics, topic)
				r.must(r.admin.CreateTopic(r.ctx, 1, 1, map[string]*string{"tidemark.storage": &storage, limit: new("0")}, topic))
				require.NoError(t, r.kafka.ProduceSync(r.ctx, &kgo.Record{Topic: topic, Value: []byte(strings.Repeat("x", 100))}).FirstErr())
			}
		}
		const severalChecks = 20 * time.Minute
		<-time.After(severalChecks)
		for _, topic := range topics {
			require.Zero(t, r.logStart(topic), topic)
		}
		suspension(kadm.DeleteConfig)
		<-time.After(severalChecks)
		for _, topic := range topics {
			require.EqualValues(t, 1, r.logStart(topic), topic)
		}
	})
}

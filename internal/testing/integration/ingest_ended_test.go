package integration

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/topicseal"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestIngest_AnIngestionThatHadCaughtUpEndsWithItsTopic(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.create(narrow(t, protocol.Options{}))
		r.produce(1, `{"n":1}`, `{"n":1000}`)
		r.caughtUp()
		r.must(r.admin.DeleteTopic(r.ctx, "t"))
		r.must(r.tables.Count(r.ctx, "rows", ""))
		r.widen("n int64")
		require.EqualValues(t, 1, r.replay().Moved)
		r.CutPower(nodetest.Cut{Keep: 1})
		r.start()
		r.stopped(protocol.IngestionEnded, "")
		require.Empty(t, r.warnings())
		require.Len(t, r.read("rows"), 2)

		r.must(r.admin.CreateTopic(r.ctx, 1, 1, nil, "t"))
		r.stopped(protocol.IngestionFailing, "was deleted")
		require.Len(t, r.read("rows"), 2, "a new topic of that name makes no row wrong")
		require.NotEmpty(t, r.warnings())
	})
}

func TestIngest_AnIngestionThatWasBehindFailsWithoutItsTopic(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		r.produce(0, `{"n":1}`)
		r.caughtUp()
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		r.produce(0, `{"n":2}`)
		r.must(r.admin.DeleteTopic(r.ctx, "t"))
		r.resume(protocol.ResumeIngestion{})
		r.stopped(protocol.IngestionFailing, "was deleted")
		_, err := r.tables.Count(r.ctx, "rows", "")
		require.ErrorContains(t, err, "out of date")
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		r.must(r.tables.Count(r.ctx, "rows", ""))
	})
}

func TestIngest_AnIngestionOfAChangelogEndsWithItsTable(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		topic := expiringChangelogs.create(r, "source")
		r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "i", Topic: topic, Table: "rows"}))
		expiringChangelogs.append(r, "source", 1, "")
		require.EqualValues(t, 1, r.caughtUp().Records)
		require.NoError(t, r.tables.DropTable(r.ctx, "source"))
		r.stopped(protocol.IngestionEnded, "")
		r.must(r.tables.Count(r.ctx, "rows", ""))
	})
}

// A second view of the metadata stands for a node that seals the topic, and dies before it can delete it.
func TestIngest_ASealedTopicAcknowledgesNothingUntilItsDeletionHasFailed(t *testing.T) {
	for name, source := range map[string]expiringSource{
		"disk": expiringTopics(), "object": expiringTopics("tidemark.storage=object"), "changelog": expiringChangelogs,
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				name := source.create(r, "source")
				source.append(r, "source", 1, "")
				log, err := meta.Open(r.ctx, r.Meta.Join(), meta.Options{Node: 2})
				require.NoError(t, err)
				defer func() { _ = log.Close() }()
				topic, _ := log.View().Topic(name)
				require.NoError(t, topicseal.Seal(r.ctx, log, topic.ID, func(context.Context) ([]int64, error) { return []int64{1}, nil }))
				<-time.After(55 * time.Second) // virtual time; a write does not wait for a whole minute
				source.append(r, "source", 2, "")
				require.NoError(t, log.CatchUp(r.ctx))
				require.False(t, topicseal.Has(log.View(), topic.ID), "the write has waited until the seal was lifted")
			})
		})
	}
}

func TestIngest_AnIngestionEndsOnlyWithEveryAcknowledgedRecord(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		r.produce(0, `{"n":1}`)
		r.caughtUp()
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		log, err := meta.Open(r.ctx, r.Meta.Join(), meta.Options{Node: 2})
		require.NoError(t, err)
		defer func() { _ = log.Close() }()
		topic, _ := log.View().Topic("t")
		require.NoError(t, topicseal.Seal(r.ctx, log, topic.ID, func(context.Context) ([]int64, error) { return []int64{1}, nil }))
		tick()
		answer := make(chan error, 1)
		r.kafka.Produce(r.ctx, &kgo.Record{Topic: "t", Value: []byte(`{"n":2}`)}, func(_ *kgo.Record, err error) { answer <- err })
		tick()
		r.must(r.admin.DeleteTopic(r.ctx, "t"))
		require.Error(t, <-answer)
		r.resume(protocol.ResumeIngestion{})
		r.stopped(protocol.IngestionEnded, "")

		require.NoError(t, r.tables.DeleteIngestion(r.ctx, "i"))
		require.Eventually(t, func() bool { return log.CatchUp(r.ctx) == nil && !topicseal.Has(log.View(), topic.ID) }, patience, time.Second)
	})
}

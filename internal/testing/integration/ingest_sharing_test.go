package integration

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (r *ingestRig) define(spec protocol.IngestionSpec) error {
	_, err := r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: spec})
	return err
}

// tenants creates two topics with rows of the same key, and returns the pattern "i" that fills one table from both.
func (r *ingestRig) tenants() protocol.IngestionSpec {
	r.must(r.admin.CreateTopics(r.ctx, 1, 1, nil, "north.users", "south.users"))
	r.sendEvent("north.users", "c", 1, 1, "north")
	r.sendEvent("south.users", "c", 1, 1, "south")
	r.sendEvent("south.users", "c", 2, 2, "south")
	return protocol.IngestionSpec{Name: "i", Topics: `\w+\.(users)`, Table: "all_$1"}
}

func (r *ingestRig) awaitCounts(records, errors int64) *protocol.Ingestion {
	r.t.Helper()
	return r.await(func(i *protocol.Ingestion) bool {
		return i.Records >= records && i.Errors >= errors && i.Lag == 0 && len(i.Pending) == 0
	})
}

func (r *ingestRig) awaitTopic(name string) {
	require.EventuallyWithT(r.t, func(t *assert.CollectT) {
		topics, err := r.admin.ListTopics(r.ctx)
		require.NoError(t, err)
		require.Contains(t, topics.Names(), name)
	}, patience, 10*time.Millisecond)
}

func TestIngest_TheTopicInTheKeyKeepsRowsAndTruncationsApart(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		spec := r.tenants()
		spec.Format = protocol.FormatDebezium
		require.ErrorContains(t, r.define(spec), "--include topic")
		spec.Include = []string{"topic"}
		require.NoError(t, r.define(spec))
		r.awaitCounts(3, 0)
		require.Len(t, r.read("all_users"), 3)
		r.sendEvent("north.users", "t", 3, 0, "")
		r.sendEvent("north.users", "c", 4, 2, "north")
		r.sendEvent("south.users", "d", 3, 2, "south")
		require.Zero(t, r.awaitCounts(6, 0).Errors)
		require.ElementsMatch(t, []string{`{"_topic":"north.users","id":2,"name":"north"}`, `{"_topic":"south.users","id":1,"name":"south"}`}, r.read("all_users"))
	})
}

func TestIngest_ASecondTopicWaitsUntilItMayShareKeysThatTheRecordsGive(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		require.NoError(t, r.define(r.tenants()))
		r.stopped(protocol.IngestionFailing, "--shared-keys")
		require.NoError(t, r.alter(`{"shared_keys":true}`))
		r.awaitCounts(3, 0)
		r.sendEvent("north.users", "t", 3, 0, "")
		r.awaitCounts(3, 1)
		require.Len(t, r.read("all_users"), 2, "the truncation is an error")
	})
}

func TestIngest_TopicsShareATableWithoutAKeyOrWithAggregates(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.newTopic("u", `{"k":1,"n":1}`)
		keyed := protocol.Options{PrimaryKey: []string{"k"}}
		summed := protocol.Options{PrimaryKey: []string{"k"}, Aggregates: map[string]string{"n": "sum"}}
		for table, options := range map[string]protocol.Options{"log": {}, "summed": summed, "keyed": keyed} {
			require.NoError(t, r.define(protocol.IngestionSpec{Name: table, Topic: "u", Table: table, Options: options}))
			err := r.define(protocol.IngestionSpec{Name: table + "2", Topic: "t", Table: table, Options: options})
			if table == "keyed" {
				require.ErrorContains(t, err, `also filled from topic "u"`)
			} else {
				require.NoError(t, err)
			}
		}
	})
}

func TestIngest_NoIngestionReadsWhatItHasWritten(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.sendEvent("t", "c", 1, 1, "one")
		r.produce(0, "garbage")
		pattern := protocol.IngestionSpec{Name: "i", Topics: "(.*)", Table: "raw.$1", Format: protocol.FormatDebezium}
		require.NoError(t, r.define(pattern))
		r.awaitTopic("raw.t")
		r.awaitTopic("raw.t_errors")
		require.NoError(t, r.define(protocol.IngestionSpec{Name: "copy", Topic: "raw.t", Table: "clean.t", Format: protocol.FormatDebezium}))
		r.awaitTopic("clean.t")
		requireOneMember := func() {
			i := r.awaitCounts(0, 0)
			require.Equal(t, []string{"i:t"}, i.Members)
		}
		requireOneMember()
		for _, topic := range []string{"raw.t", "raw.t_errors", "clean.t"} {
			require.ErrorContains(t, r.define(protocol.IngestionSpec{Name: "back", Topic: topic, Table: "raw.t", SharedKeys: true}), "its own rows")
		}
		require.NoError(t, r.tables.DeleteIngestion(r.ctx, "i"))
		require.NoError(t, r.define(pattern))
		requireOneMember()
	})
}

func TestIngest_ASourceTableMayHaveTheNameOfAnErrorsTable(t *testing.T) {
	for _, first := range []string{"source", "errors"} {
		t.Run(first+" first", func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				addSource := func() { r.newTopic("pg.job_errors", `{"message":"full"}`) }
				r.newTopic("pg.job", `{"n":1}`)
				if first == "source" {
					addSource()
				}
				spec := protocol.IngestionSpec{Name: "i", Topics: `pg\.(.*)`, Table: "shop.$1", Strict: true}
				require.NoError(t, r.define(spec))
				r.awaitCounts(1, 0)
				require.NoError(t, r.kafka.ProduceSync(r.ctx, &kgo.Record{Topic: "pg.job", Value: []byte(`[{"n":2}]`)}).FirstErr())
				r.awaitCounts(1, 1)
				if first == "errors" {
					require.ErrorContains(t, r.define(protocol.IngestionSpec{Name: "other", Topic: "t", Table: "shop.job_errors"}), "table rename")
					addSource()
				}
				i := r.awaitCounts(2, 1)
				require.True(t, slices.Contains(i.Members, "i:pg.job_errors"))
				require.Equal(t, []string{`{"message":"full"}`}, r.read("shop.job_errors"))
				job, err := r.tables.DescribeIngestion(r.ctx, "i:pg.job")
				require.NoError(t, err)
				require.Equal(t, "shop.job_errors_2", job.ErrorsTable)
				require.Equal(t, []string{`{"offset":1}`}, r.read(job.ErrorsTable, "offset"))

				require.NoError(t, r.alter(`{"strict":false}`))
				require.EqualValues(t, 1, r.replay().Moved)
				require.Equal(t, []string{`{"n":1}`, `{"n":2}`}, r.read("shop.job"))
			})
		})
	}
}

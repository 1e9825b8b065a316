package integration

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (r *ingestRig) newTopic(name, value string) {
	r.must(r.admin.CreateTopic(r.ctx, 1, 1, nil, name))
	require.NoError(r.t, r.kafka.ProduceSync(r.ctx, &kgo.Record{Topic: name, Value: []byte(value)}).FirstErr())
}

func (r *ingestRig) createPattern(topics, table string, from protocol.Place) error {
	_, err := r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "i", Topics: topics, Table: table, From: from})
	return err
}

func TestIngest_APatternFillsATableForEachTopicAlsoForLaterOnes(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.newTopic("pg.public.users", `{"old":1}`)
		r.newTopic("not.pg.public.users", `{"n":0}`)
		require.ErrorContains(t, r.createPattern(`pg\.(`, "shop.$1", protocol.Place{}), "bad pattern")
		require.ErrorContains(t, r.createPattern(`pg\.(.*)`, "shop.$1_rows", protocol.Place{}), `no group "1_rows"`)
		require.NoError(t, r.createPattern(`pg\.public\.(.*)`, "shop.$1", protocol.Place{BeforeEnd: new(int64)}))
		require.NoError(t, r.kafka.ProduceSync(r.ctx, &kgo.Record{Topic: "pg.public.users", Value: []byte(`{"n":1}`)}).FirstErr())
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		r.newTopic("pg.public.orders", `{"n":2}`)
		r.CutPower(nodetest.Cut{Keep: 1})
		r.start()
		r.resume(protocol.ResumeIngestion{})
		i := r.await(func(i *protocol.Ingestion) bool { return i.Records == 2 })
		require.Equal(t, []string{"i:pg.public.orders", "i:pg.public.users"}, i.Members)
		require.Equal(t, []string{`{"n":1}`}, r.read("shop.users"))
		require.Equal(t, []string{`{"n":2}`}, r.read("shop.orders"))

		require.NoError(t, r.alter(`{"ignore_extra":true}`))
		member, err := r.tables.DescribeIngestion(r.ctx, "i:pg.public.users")
		require.NoError(t, err)
		require.True(t, member.IgnoreExtra)
		require.ErrorContains(t, r.tables.DeleteIngestion(r.ctx, member.Name), "pause it instead")
		require.NoError(t, r.tables.DeleteIngestion(r.ctx, "i"))
		left, err := r.tables.ListIngestions(r.ctx)
		require.NoError(t, err)
		require.Empty(t, left)
	})
}

func TestIngest_APatternNamesTheTopicsThatItsCreatorMayNotIngestAndGoesOnWithTheOthers(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1, enforceACLs)
		for _, name := range []string{"a.open", "a.closed", "a.hidden", "a.no.name", "a.with.dots"} {
			r.newTopic(name, `{"n":1}`)
		}
		acl := r.deny("a.closed", kadm.OpRead)
		r.deny("a.hidden", kadm.OpAll)
		r.deny("shop.no_name", kadm.OpAll)
		require.NoError(t, r.createPattern(`a\.(.*)`, "shop.$1", protocol.Place{}))
		r.stopped(protocol.IngestionFailing, "(also failing: topic a.no.name)")
		i := r.await(func(i *protocol.Ingestion) bool { return i.Records == 2 })
		require.Contains(t, i.Reason, "topic a.closed: ")
		require.ElementsMatch(t, []string{"a.closed", "a.no.name"}, i.Pending)

		r.must(r.admin.DeleteACLs(r.ctx, acl))
		r.must(r.admin.DeleteTopic(r.ctx, "a.no.name"))
		i = r.await(func(i *protocol.Ingestion) bool { return i.Records == 3 && i.State == protocol.IngestionRunning })
		require.Equal(t, []string{"i:a.closed", "i:a.open", "i:a.with.dots"}, i.Members)
		require.Equal(t, []string{`{"n":1}`}, r.read("shop.with_dots"))
	})
}

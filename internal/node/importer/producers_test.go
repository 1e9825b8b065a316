package importer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/meta"
)

func refusalOf(p *Plan, topic string) string {
	for _, t := range p.Topics {
		if t.Name == topic {
			return t.Refused
		}
	}
	return "there is no such topic"
}

func TestKafkasProducersAreTakenOnlyIfNoneOfTheTargetHasTheirIDs(t *testing.T) {
	m := newMachine(t)
	kafkas := m.mustPlan(nil).NextProducerID
	n, stop, err := m.start()
	require.NoError(t, err)
	require.Greater(t, producerID(t, n), kafkas)
	stop()
	require.Empty(t, refusalOf(m.mustPlan(nil), "topic-00"))

	counting := newMachine(t)
	_, stop, err = counting.start()
	require.NoError(t, err)
	stop()
	backend, err := counting.meta.Open()
	require.NoError(t, err)
	log, err := meta.Open(t.Context(), backend, meta.Options{Node: 1})
	require.NoError(t, err)
	require.NoError(t, log.DoAll(t.Context(), meta.AllocateProducerIDs{Node: 1, NodeEpoch: 1, Count: 1000})) // as 0.10.0 does
	require.NoError(t, log.Close())
	require.NoError(t, backend.Close())
	require.Contains(t, refusalOf(counting.mustPlan(nil), "topic-00"), "may be in use in the target too")

	require.NotEmpty(t, counting.mustPlan(nil).Taken())
	require.NoError(t, counting.run(nil))
	require.Contains(t, refusalOf(counting.mustPlan(nil), "topic-00"), "may be in use in the target too", "also by the next import")
}

func TestAnOpenTransactionIsTakenOnlyWithItsCoordinator(t *testing.T) {
	p := &Plan{Topics: []Topic{{Name: txn.Topic}, {Name: "open"}, {Name: "closed"}}}
	open := map[*Topic]bool{&p.Topics[1]: true}
	p.refuseUndecided(open)
	require.Len(t, p.Taken(), 3)
	p.Topics[0].refuse("the target has another topic of this name")
	p.refuseUndecided(open)
	require.Equal(t, []*Topic{&p.Topics[2]}, p.Taken())
}

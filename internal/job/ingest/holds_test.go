package ingest

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestAnIngestionHoldsTheNewRecordsAtTheOffsetsOfLostOnes(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	positions := NewPositions(log)
	d := &definition{IngestionSpec: protocol.IngestionSpec{Name: "i"}, Source: 1, TopicID: meta.TopicID{1}}
	heldAfter := func(commands ...meta.Command) int64 {
		require.NoError(t, log.DoAll(t.Context(), commands...))
		return maps.Collect(positions.In(d.TopicID, 0))["i"]
	}
	saved := progress{Positions: []position{{Next: 100}}, StartedMs: 1}
	topic := meta.CreateTopic{ID: d.TopicID, Name: "t", Partitions: 1}
	require.EqualValues(t, 100, heldAfter(topic, jobrecord.Put(d.key(), d), jobrecord.Put(d.progressKey(), saved)))

	require.Zero(t, heldAfter(rewindstate.Mark{Topic: d.TopicID}.Put()), "while the end of the rewind is unknown")
	require.EqualValues(t, 100, heldAfter(rewindstate.Mark{Topic: d.TopicID}.Drop()))
	require.EqualValues(t, 10, heldAfter(rewindstate.Mark{Topic: d.TopicID, Epoch: 1}.Record(2, 0, 10)...))
	saved.PassedRewinds = map[int32]int32{0: 1}
	require.EqualValues(t, 100, heldAfter(jobrecord.Put(d.progressKey(), saved)))

	d.Lost = map[int32]string{0: "has other records"}
	require.Zero(t, heldAfter(jobrecord.Put(d.key(), d)), "a loss that no rewind explains")
}

package ingest

import (
	"errors"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

func TestAnIngestionHoldsTheNewRecordsAtTheOffsetsOfLostOnes(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	positions := NewPositions(log, nil)
	d := &definition{Name: "i", Source: 1, TopicID: meta.TopicID{1}}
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

// revocable gives every creator all rights, until it is revoked.
type revocable struct{ isRevoked bool }

func (*revocable) Identify(*auth.Session) security.Identity { return security.Identity{} }

func (r *revocable) SessionOf(security.Identity) *auth.Session {
	if !r.isRevoked {
		return nil
	}
	return &auth.Session{Revoked: func() error { return errors.New("the user was deleted") }}
}

func TestAPatternHoldsATopicUntilItHasAMemberForIt(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	creator := &revocable{}
	held := func(topic byte) map[string]int64 {
		return maps.Collect(NewPositions(log, creator).In(meta.TopicID{topic}, 0))
	}
	pattern := &definition{Name: "p", Topics: "t.*", Table: "t_rows", Source: 1}
	changelog := map[string]string{topicconfig.StorageName: string(topicconfig.StorageChangelog)}
	require.NoError(t, log.DoAll(t.Context(), jobrecord.Put(pattern.key(), pattern),
		meta.CreateTopic{ID: meta.TopicID{1}, Name: "t1", Partitions: 1},
		meta.CreateTopic{ID: meta.TopicID{2}, Name: "other", Partitions: 1},
		meta.CreateTopic{ID: meta.TopicID{3}, Name: "t_rows", Partitions: 1, Configs: changelog}))
	require.Equal(t, map[string]int64{"p": 0}, held(1))
	require.Empty(t, held(2))
	require.Empty(t, held(3), "the changelog of its own table")

	creator.isRevoked = true
	require.Empty(t, held(1), "without the right to read")
	creator.isRevoked = false

	member := &definition{Name: "p:t1", Source: 2, TopicID: meta.TopicID{1}, Parent: &parent{Name: "p", Source: 1}}
	saved := progress{Positions: []position{{Next: 5}}}
	require.NoError(t, log.DoAll(t.Context(), jobrecord.Put(member.key(), member), jobrecord.Put(member.progressKey(), saved)))
	require.Equal(t, map[string]int64{"p:t1": 5}, held(1))
}

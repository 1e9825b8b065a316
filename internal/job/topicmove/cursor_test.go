package topicmove

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet/tablettest"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting/hostingtest"
	"github.com/tidemark-io/tidemark/kafkalog"
)

var (
	topicID = meta.TopicID{1}
	began   = time.Now().Add(-time.Hour)
)

// replica is a node that leads the only partition of a topic.
type replica struct {
	t    *testing.T
	node *hostingtest.Node
	log  *partition.Log
	sent int32
}

func newReplica(t *testing.T, settings map[string]string) *replica {
	r := &replica{t: t, node: hostingtest.Start(t, hostingtest.NodeID)}
	r.node.Place(topicID, 1, []int32{hostingtest.NodeID}, []int32{hostingtest.NodeID}, settings)
	var err error
	r.log, err = r.node.Set.Find(topicID, 0)
	require.NoError(t, err)
	return r
}

// batchOf returns the batch of producer 7 with a sequence number. Batches are a minute apart, so each has its own segment.
func batchOf(t *testing.T, sequence int32, key rune) batch.Batch {
	builder := batch.NewBuilder(batch.BuilderOptions{HasProducer: true, ProducerID: 7, BaseSequence: sequence})
	builder.Add(began.Add(time.Duration(sequence)*time.Minute).UnixMilli(), []byte{byte(key)}, []byte("v"))
	b, err := builder.Build()
	require.NoError(t, err)
	return b
}

func (r *replica) write(keys string) {
	for _, key := range keys {
		appended, err := r.log.Append(r.t.Context(), batchOf(r.t, r.sent, key), partition.AppendOptions{Acks: -1, ProduceVersion: -1})
		require.NoError(r.t, err)
		require.NoError(r.t, appended.Wait(r.t.Context()))
		r.sent++
	}
}

func (r *replica) setMove(fenced bool) movestate.Move {
	move, _ := movestate.Get(r.node.Meta.View(), topicID)
	move.Topic = topicID
	move.Fenced = fenced
	move.Version = r.node.Do(move.Save()).Version
	return move
}

func (r *replica) cursor(into *logtablet.Tablet) *cursor {
	c := newCursor(1, 0, r.log.Offsets().LeaderEpoch)
	c.attach(r.log, into)
	return c
}

func round(t *testing.T, c *cursor, move movestate.Move) error {
	if err := c.submit(t.Context(), func() bool { return true }); err != nil {
		return err
	}
	return c.finish(t.Context(), move)
}

func TestAFencedLogRefusesChangesAndItsCopyKnowsRetriesOfDeletedBatches(t *testing.T) {
	r, copied := newReplica(t, nil), tablettest.New(t)
	into := copied.Open()
	r.write("ab")
	c := r.cursor(into)
	require.NoError(t, round(t, c, r.setMove(false)))
	require.Equal(t, movestate.Partition{Copied: 2, Total: 2, Ready: true}, c.progress)
	r.write("cde")
	_, err := r.log.DeleteRecords(4)
	require.NoError(t, err)

	fence := r.setMove(true)
	_, err = r.log.Append(t.Context(), batchOf(t, 5, 'f'), partition.AppendOptions{Acks: -1, ProduceVersion: -1})
	require.ErrorIs(t, err, partition.ErrNotLeader)
	_, err = r.log.AppendMarker(t.Context(), partition.Marker{ProducerID: 7}, 0)
	require.ErrorIs(t, err, partition.ErrNotLeader)
	_, err = r.log.DeleteRecords(4)
	require.ErrorIs(t, err, partition.ErrNotLeader)
	require.NoError(t, round(t, c, fence))
	require.True(t, c.progress.Ready)

	copied.Start(1) // as after a crash
	into = copied.Open()
	require.EqualValues(t, 4, into.LogStart())
	for sequence, key := range "abcde" {
		pending, err := into.SubmitKafka(t.Context(), batchOf(t, int32(sequence), key), logtablet.KafkaOptions{})
		require.NoError(t, err)
		require.True(t, pending.Batches[0].Duplicate)
		require.EqualValues(t, sequence, pending.Batches[0].First)
	}

	r.setMove(false)
	r.write("f")
	require.NoError(t, round(t, r.cursor(into), movestate.Move{}))
	require.EqualValues(t, 6, into.HighWatermark())
}

func TestACopyIsContinuedOnlyFromALogThatHasItsLastBatch(t *testing.T) {
	for keys, continues := range map[string]bool{"abcd": true, "ab": false, "abxd": false} {
		first, next, into := newReplica(t, nil), newReplica(t, nil), tablettest.New(t).Open()
		first.write("abc")
		require.NoError(t, round(t, first.cursor(into), movestate.Move{}))
		next.write(keys)
		err := round(t, next.cursor(into), movestate.Move{})
		if continues {
			require.NoError(t, err)
			require.EqualValues(t, 4, into.HighWatermark())
		} else {
			require.ErrorAs(t, err, new(divergence), keys)
		}
	}
}

func TestACompactedLogIsCopiedInOneGoAndIsNotCompactedMeanwhile(t *testing.T) {
	r := newReplica(t, map[string]string{"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"})
	compact := func() bool {
		done, err := r.log.Compact(t.Context(), kafkalog.CompactionOptions{MapBytes: 1 << 20})
		require.NoError(t, err)
		return done.Installed
	}
	interrupted := tablettest.New(t).Open()
	r.write("a")
	require.NoError(t, round(t, r.cursor(interrupted), movestate.Move{}))
	r.write("bbbc")
	require.True(t, compact())
	require.ErrorContains(t, round(t, r.cursor(interrupted), movestate.Move{}), "compacted part")

	whole := tablettest.New(t).Open()
	move := r.setMove(false)
	require.NoError(t, round(t, r.cursor(whole), move))
	r.write("ccd")
	require.False(t, compact())
	require.NoError(t, round(t, r.cursor(whole), move), "what follows the compacted part may be resumed")
	require.EqualValues(t, 8, whole.HighWatermark())
}

package tier

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// staleMetadata is the metadata of a node that has stopped following the log.
type staleMetadata struct {
	*cluster
	view *meta.State
}

func (s staleMetadata) View() *meta.State { return s.view }

func (c *cluster) do(ctx context.Context, command meta.Command) meta.Result {
	result, err := c.Do(ctx, command)
	require.NoError(c.t, err)
	return result
}

func TestADeposedLeaderCannotReplaceTheCheckpoint(t *testing.T) {
	for name, deposed := range map[string]func(*host){
		"it has not heard": func(h *host) { h.manager.o.Meta = staleMetadata{h.cluster, h.View()} },
		"only its metadata has heard": func(h *host) {
			node := h.do(h.t.Context(), meta.RegisterNode{Node: 2, ExpectedEpoch: -1, Incarnation: [16]byte{2}, Slots: 1})
			h.do(h.t.Context(), meta.RaiseLeaderEpochs{Node: 2, NodeEpoch: int64(node.ID), Topics: []meta.TopicPartitions{{ID: topicID}}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, h *host) {
				h.write("ab|c")
				h.maintain()
				deposed(h)
				key, successors := checkpointKey(h.log), checkpoint{start: 1, end: 9}.encode()
				h.do(t.Context(), meta.PutKv{Key: key, Value: successors})

				_, err := h.manager.replica(h.log).save(t.Context(), checkpoint{end: 3})
				require.ErrorIs(t, err, partition.ErrNotLeader)
				objects := h.keys()
				h.set(map[string]string{"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
				h.maintain()
				saved, _ := h.View().Get(key)
				require.Equal(t, successors, saved.Value)
				require.Equal(t, objects, h.keys())
			})
		})
	}
}

package node_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	grouprecords "github.com/tidemark-io/tidemark/internal/engine/group/records"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/objstore/dir"
)

// savedOffsets returns the offset of each group that a recovery would find in the store.
func (n *meteredCluster) savedOffsets() map[string]int64 {
	store, err := dir.Open(n.disk, storeName)
	require.NoError(n.t, err)
	defer func() { require.NoError(n.t, store.Close()) }()
	state, damage, err := storecatalog.WithAttachments(n.t.Context(), store, "simulated", meta.Empty())
	require.NoError(n.t, err)
	require.NoError(n.t, damage)
	offsets := map[string]int64{}
	for _, attachment := range state.List("catalog/recovered/") {
		var saved struct{ Records []struct{ K, V []byte } }
		require.NoError(n.t, json.Unmarshal(attachment.Value, &saved))
		for _, r := range saved.Records {
			decoded, err := grouprecords.Decode(r.K, r.V)
			require.NoError(n.t, err)
			committed := decoded.(coordinator.OffsetRecord)
			offsets[committed.Group] = committed.Offset.Offset
		}
	}
	return offsets
}

func TestTheStoreHasTheLastOffsetsOfGroupsWhoseCoordinatorChanges(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		n := startMetered(t, 3, "disk", 1)
		defer n.stop()
		want := map[string]int64{}
		commit := func(groups int, offset int64) {
			n.u.commitInGroups(groups, offset)
			for group := range groups {
				want[fmt.Sprint("group", group)] = offset
			}
		}
		check := func() {
			<-time.After(21 * time.Second)
			synctest.Wait()
			require.Equal(t, want, n.savedOffsets())
		}
		commit(40, 7)
		check()

		commit(30, 8)
		n.nodes[2].stop()
		<-time.After(5 * time.Second) // for the others to take over
		n.u = n.nodes[0].user()       // a client does not retry a failed dial of this network
		commit(20, 3)
		check()

		for group := range 10 {
			name := fmt.Sprint("group", group)
			_, err := n.u.admin.DeleteGroup(n.u.ctx, name)
			require.NoError(t, err)
			delete(want, name)
		}
		check()
	})
}

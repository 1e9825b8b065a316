package rebuild

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (r *rig) objects() (keys []string) {
	synctest.Wait()
	objects, err := objstore.ListAll(r.ctx, r.node.Objects().List, "rebuilds/")
	require.NoError(r.t, err)
	for _, object := range objects {
		keys = append(keys, object.Key)
	}
	return keys
}

func (r *rig) requireNotInMetadata(text string) {
	require.NotContains(r.t, string(r.node.Meta.View().EncodeSnapshot()), text)
	stored, _ := r.node.Meta.View().Get(recordKey(1))
	require.NotContains(r.t, string(stored.Value), text)
}

func TestAConditionIsNeverInTheMetadataAndGoesWithItsRebuild(t *testing.T) {
	run(t, "name string", protocol.Options{}, func(t *testing.T, r *rig) {
		r.write("name string", `["Erased"] ["b"]`)
		release := r.holdBack()
		shape := protocol.Reshape{Where: "name != 'Erased'"}
		r.start(shape)
		r.start(shape) // as after a lost answer
		_, err := r.service.Start(r.ctx, protocol.RebuildTable{Named: tableT, Where: "name != 'b'"})
		require.ErrorContains(t, err, "is being rebuilt")
		r.requireNotInMetadata("Erased")
		require.NoError(t, r.service.Erase(r.ctx, 1))
		r.interrupt()
		release()
		r.done()
		require.Equal(t, `["b"]`, r.rows())
		require.Empty(t, r.objects())
	})
}

func TestARebuildWhoseConditionIsLostStops(t *testing.T) {
	run(t, "name string", protocol.Options{}, func(t *testing.T, r *rig) {
		r.write("name string", `["a"] ["b"]`)
		release := r.holdBack()
		r.start(protocol.Reshape{Where: "name != 'a'"})
		require.NoError(t, r.node.Objects().Delete(r.ctx, r.objects()...))
		r.interrupt()
		release()
		require.Contains(t, r.ended().Reason, "its condition is no longer")
		require.Equal(t, `["a"] ["b"]`, r.rows())
	})
}

func TestTheRowsThatStoppedARebuildAreNotInTheMetadataAndGoWithAPurgeOrDrop(t *testing.T) {
	run(t, "name string", protocol.Options{}, func(t *testing.T, r *rig) {
		r.write("name string", `["Erased"]`)
		stop := func() {
			r.start(protocol.Reshape{Types: columns("name int64")})
			require.Contains(t, r.ended().Findings[0], "Erased")
			r.requireNotInMetadata("Erased")
		}
		stop()
		_, err := r.tables.Purges.PurgeTable(r.ctx, tableT)
		require.NoError(t, err)
		require.Empty(t, r.objects())
		require.Empty(t, r.state().Findings)

		stop()
		require.NoError(t, r.tables.DDL.DropTable(r.ctx, tableT))
		r.pass(time.Second)
		require.Empty(t, r.objects())
	})
}

package kvtablet

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestASnapshotHasNoChangeThatOnlyAWALStoreHas(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	r.close()
	r.fixture.WAL = mem.New()
	r.fixture.Start(1)
	r.options.Log = r.fixture.Open()
	require.NoError(t, r.reopen())
	r.upsert("k n", `[1,5]`)
	require.NoError(t, r.Snapshot(t.Context()))
	r.upsert("k n", `[2,6]`)

	r.close()
	r.fixture.WAL = mem.New()
	r.fixture.Start(1)
	r.options.Log = r.fixture.Open()
	require.NoError(t, r.reopen())
	require.Equal(t, `[1,5,null]`, r.current())
}

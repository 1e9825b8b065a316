package tablecatalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestBytePlanesExcludeACompression(t *testing.T) {
	a := newAltered(t, meta.NewestLevel, "n int64")
	require.NoError(t, a.alter(protocol.Alteration{BytePlanes: new(true)}))
	require.True(t, a.current().Options.BytePlanes)
	require.ErrorContains(t, a.alter(protocol.Alteration{Compression: new("lz4")}), "both byte planes and the compression lz4")
	require.NoError(t, a.alter(protocol.Alteration{Compression: new("lz4"), BytePlanes: new(false)}))
}

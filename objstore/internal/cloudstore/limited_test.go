package cloudstore_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
)

func TestALimitedUploadNeedsNoSparePartOrCall(t *testing.T) {
	s, err := cloud.Open(t.Context(), newFakeS3(t).url(), cloud.Options{PartBytes: cloud.MinPartBytes})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	content := make([]byte, 3*cloud.MinPartBytes+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	for _, limits := range [][2]int{{1, 9}, {9, 1}, {2, 2}} {
		calls, parts := objstore.NewLimit(limits[0]), objstore.NewLimit(limits[1])
		up, err := objstore.LimitedUploads(s, calls, parts).Create(t.Context(), "k")
		require.NoError(t, err)
		_, err = up.Write(content)
		require.NoError(t, err)
		require.NoError(t, up.Finish())
		require.Zero(t, calls.UnderWay()+parts.UnderWay())
		got, err := s.Get(t.Context(), "k")
		require.NoError(t, err)
		require.True(t, bytes.Equal(content, got), limits)
		require.NoError(t, s.Delete(t.Context(), "k"))
	}
}

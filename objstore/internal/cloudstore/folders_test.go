package cloudstore_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/objstoretest"
	"github.com/tidemark-io/tidemark/objstore"
)

func TestAzureWithAHierarchicalNamespacePassesTheSuite(t *testing.T) {
	objstoretest.Run(t, func(*testing.T) objstoretest.Opener {
		f := newFakeAzure()
		return func(t *testing.T) objstore.Store { return openAzure(t, f) }
	})
}

func TestDeletesLeaveNoEmptyFolder(t *testing.T) {
	f := newFakeAzure()
	s := openAzure(t, f)
	require.NoError(t, objstore.Probe(t.Context(), s))
	for _, key := range []string{"a/b/c/1", "a/b/2", "a/kept", "d/e/3"} {
		require.NoError(t, s.Put(t.Context(), key, []byte("x")))
	}
	require.NoError(t, s.Delete(t.Context(), "a/b/c/1", "a/b/2", "d/e/3", "a/kept/missing"))
	require.Equal(t, []string{"a", "a/kept"}, slices.Sorted(maps.Keys(f.blobs)))
	require.NoError(t, s.Close())
}

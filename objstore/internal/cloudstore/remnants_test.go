package cloudstore_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"gocloud.dev/blob/memblob"

	"github.com/tidemark-io/tidemark/objstore"
)

func TestACopiedDirectoryStoreListsOnlyItsObjects(t *testing.T) {
	bucket := memblob.OpenBucket(nil)
	for _, key := range []string{".puts/0.lock", "wal/", "wal/.durable", "wal/0"} {
		require.NoError(t, bucket.WriteAll(t.Context(), key, nil, nil))
	}
	page, err := newStore(t, bucket).List(t.Context(), objstore.ListRequest{})
	require.NoError(t, err)
	require.Len(t, page.Objects, 1)
	require.Equal(t, "wal/0", page.Objects[0].Key)
}

//go:build unix

package serverstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/vfs"
)

func TestAStoreSharesTheDiskOnlyInADirectoryOfTheSameFileSystem(t *testing.T) {
	data, beside := t.TempDir(), t.TempDir()
	for store, shares := range map[string]bool{"": true, beside: true, "file://" + beside: true, "/dev": false, "s3://bucket": false} {
		require.Equal(t, shares, SharesDisk(streamhost.Config{FS: vfs.OS(), DataDir: data, Store: store}), store)
	}
}

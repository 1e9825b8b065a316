package embedded_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/embedded"
)

func TestErasingTheHistoryLeavesNoDeletedValueInTheFile(t *testing.T) {
	const secret = "0qX7vZp1LkW9"
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "meta.db")
	withLog := func(use func(*meta.Log)) {
		backend, err := embedded.Open(path, embedded.Options{ClusterID: "test"})
		require.NoError(t, err)
		log, err := meta.Open(ctx, backend, meta.Options{SnapshotEvery: 8})
		require.NoError(t, err)
		use(log)
		require.NoError(t, log.Close())
		require.NoError(t, backend.Close())
	}
	withLog(func(log *meta.Log) {
		for n := range 20 {
			_, err := log.Propose(ctx, meta.PutKv{Key: "secret", Value: fmt.Appendf(nil, "%9000s", secret)}, meta.PutKv{Key: fmt.Sprint(n), Value: []byte("kept")})
			require.NoError(t, err)
		}
		_, err := log.Do(ctx, meta.DeleteKv{Key: "secret"})
		require.NoError(t, err)
		erased, err := log.EraseHistory(ctx)
		require.NoError(t, err)
		require.True(t, erased)
		_, err = log.Do(ctx, meta.PutKv{Key: "later", Value: []byte("kept")})
		require.NoError(t, err)
	})
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NotContains(t, string(content), secret)
	withLog(func(log *meta.Log) {
		for _, key := range []string{"0", "19", "later"} {
			pair, _ := log.View().Get(key)
			require.Equal(t, "kept", string(pair.Value))
		}
	})
}

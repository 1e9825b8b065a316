package serverstore

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// storeNode opens a node over a file system, and returns it and what its metrics begin with.
func storeNode(t *testing.T, fs vfs.FS, store string) (n *streamhost.Host, families func() []string) {
	t.Helper()
	log, err := meta.Open(t.Context(), metatest.NewMemory("c").Join(), meta.Options{Node: 1})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	member, err := meta.Join(t.Context(), log, meta.MemberOptions{Node: 1})
	require.NoError(t, err)
	t.Cleanup(member.Close)
	env := service.NewEnv(1, slog.New(slog.DiscardHandler), "")
	n, err = OpenHost(t.Context(), env, log, member, streamhost.Config{DataDir: "/data", FS: fs, Store: store, MemoryLimit: 1 << 30})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close(context.Background())) })
	return n, func() (names []string) {
		gathered, err := env.Reg.Gather()
		require.NoError(t, err)
		for _, f := range gathered {
			names = append(names, f.GetName())
		}
		return names
	}
}

func TestAServerWithoutAStorePaysNothing(t *testing.T) {
	fs := memfs.New()
	n, families := storeNode(t, fs, "")
	_, err := fs.Stat("/data/" + datadir.ObjectsDir)
	require.Error(t, err)
	for _, name := range families() {
		require.NotContains(t, name, "tidemark_stream_")
		require.NotContains(t, name, "tidemark_objstore_")
	}
	_, err = n.Engine(t.Context())
	require.NoError(t, err)
	_, err = fs.Stat("/data/" + datadir.ObjectsDir)
	require.NoError(t, err)
	require.Subset(t, families(), []string{
		"tidemark_stream_streams", "tidemark_stream_appended_bytes_total", "tidemark_objstore_requests_total",
	})
}

func TestAServerThatIsGivenAStoreProbesItAtItsStart(t *testing.T) {
	fs := memfs.New()
	_, families := storeNode(t, fs, "file:///objects")
	require.Contains(t, families(), "tidemark_objstore_requests_total")
	require.NotContains(t, families(), "tidemark_stream_streams", "there is none")
}

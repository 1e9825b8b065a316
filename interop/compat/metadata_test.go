package compat

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/embedded"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/interop/server"
)

// withMetadata opens the metadata of a stopped server without etcd.
func withMetadata(t *testing.T, s *server.Server, use func(*meta.Log)) {
	backend, err := embedded.Open(filepath.Join(s.DataDir(), metastore.File), embedded.Options{MustExist: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, backend.Close()) }()
	log, err := meta.Open(deadline(t), backend, meta.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, log.Close()) }()
	use(log)
}

// storedMetadata lets a test make sure that a release has written the format that it is about.
func storedMetadata(t *testing.T, s *server.Server) (state *meta.State) {
	withMetadata(t, s, func(log *meta.Log) { state = log.View() })
	return state
}

func keysWithPrefix(state *meta.State, prefix string) (keys []string) {
	for key := range state.List(prefix) {
		keys = append(keys, key)
	}
	return keys
}

// level returns the metadata level that a single node of the version reaches.
func (v version) level(t *testing.T) meta.Level {
	s := v.serve(t, t.TempDir())
	v.script(t, s, "", "printf 'n\\n1\\n' | tidemark write numbers --create")
	require.NoError(t, s.Stop(deadline(t)))
	return storedMetadata(t, s).Level()
}

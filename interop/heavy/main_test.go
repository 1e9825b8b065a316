//go:build peers

package heavy

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

var (
	install server.Install
	binary  string
)

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "tidemark-heavy-")
	if err == nil {
		install, err = server.Installed()
	}
	if err == nil {
		binary, err = server.BuildTidemark(install, dir)
	}
	code := 1
	if err == nil {
		code = m.Run()
	} else {
		fmt.Fprintln(os.Stderr, err)
	}
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// startTidemark starts a server that is killed when the test ends.
func startTidemark(t testing.TB, args ...string) *server.Server {
	s, err := server.NewTidemark(server.TidemarkOptions{Dir: t.TempDir(), Binary: binary, Args: args})
	require.NoError(t, err)
	require.NoError(t, s.Start(t.Context()))
	t.Cleanup(func() { require.NoError(t, s.Kill()) })
	return s
}

// startPeer starts another system's program, which is killed when the test ends.
func startPeer(t testing.TB, name, ready string, args ...string) *server.Server {
	s, err := server.StartPeer(t.Context(), name, ready, args...)
	require.NoError(t, err)
	t.Cleanup(func() {
		defer func() { require.NoError(t, s.Kill()) }()
		require.NoError(t, s.Alive())
	})
	return s
}

package flights

import (
	"io/fs"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCurrentRowsAreOnDiskAndComeBackAfterAStopAndAKill(t *testing.T) {
	w := newWorkspace(t)
	shell := func(script string) string { return string(w.run(exec.Command("sh", "-c", script))) }
	shell(`printf 'id,n\n1,1\n2,1\n' | tidemark write users --create --primary-key id`)
	require.NoError(t, w.Stop(t.Context()))
	require.NoError(t, w.Start(t.Context()))
	shell(`printf 'id,n\n2,5\n' | tidemark write users`)
	require.NoError(t, w.Kill())
	require.NoError(t, w.Start(t.Context()))
	require.Equal(t, "id,n\n1,1\n2,5\n", shell(`tidemark read users --format csv`))

	var kinds []string
	require.NoError(t, filepath.WalkDir(filepath.Join(w.DataDir(), "tidemark-kv"), func(name string, _ fs.DirEntry, err error) error {
		kinds = append(kinds, filepath.Ext(name))
		return err
	}))
	require.Contains(t, kinds, ".sst")
}

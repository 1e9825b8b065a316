package command

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/cli/metacmd"
)

func TestARunningServerIsBackedUp(t *testing.T) {
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "tidemark.meta")
	server := startServerIn(t, dir)
	done(t, "", "topic", "create", "orders", "--server", server)
	require.Contains(t, done(t, "", "backup", file, "--data-dir", dir), "1 topic, 0 streams, ")
	done(t, "", "topic", "create", "payments", "--server", server)
	var taken metacmd.TakenBackup
	require.NoError(t, json.Unmarshal([]byte(done(t, "", "backup", file, "--data-dir", dir, "-o", "json")), &taken))
	require.True(t, taken.Online)
	require.Equal(t, metadataFile(dir), taken.Log)

	fresh := t.TempDir()
	done(t, "", "restore", file, "--data-dir", fresh, "--execute")
	require.Contains(t, done(t, "", "meta", "dump", "topics", "--data-dir", fresh), "payments")

	require.NoError(t, os.Remove(filepath.Join(dir, "tidemark.sock")))
	got := tidemark(t, "", "backup", file, "--data-dir", dir)
	require.Equal(t, ExitFailed, got.Code)
	require.Contains(t, got.Err, "stop the server that uses it")
	require.Contains(t, got.Err, "no server answers at "+filepath.Join(dir, "tidemark.sock"))
}

func TestABackupPassesThroughStandardOutputAndInput(t *testing.T) {
	dir, fresh := usedDir(t), t.TempDir()
	got := tidemark(t, "", "backup", "-", "--data-dir", dir)
	require.Equal(t, ExitOK, got.Code, got.Err)
	require.Contains(t, got.Err, "2 topics")

	cut := tidemark(t, got.Out[:len(got.Out)-1], "restore", "-", "--data-dir", fresh, "--execute")
	require.Equal(t, ExitFailed, cut.Code)
	require.Contains(t, cut.Err, "standard input: ")
	done(t, got.Out, "restore", "-", "--data-dir", fresh, "--skip-producer-ids", "0", "--execute")
	topics := func(dir string) string {
		_, list, _ := strings.Cut(done(t, "", "meta", "dump", "topics", "--data-dir", dir), "\n\n") // after the path and the index
		return list
	}
	require.Contains(t, topics(fresh), "topics: 2")
	require.Equal(t, topics(dir), topics(fresh))
}

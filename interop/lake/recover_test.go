package lake

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/vfs"
)

func command(t *testing.T, input string, args ...string) string {
	c := exec.CommandContext(t.Context(), binary, args...)
	var stderr strings.Builder
	c.Stdin, c.Stderr = strings.NewReader(input), &stderr
	out, err := c.Output()
	require.NoError(t, err, stderr.String())
	return string(out)
}

func TestRecoveryFromAMovedStoreBringsTheLakeBack(t *testing.T) {
	store, moved := filepath.Join(t.TempDir(), "store"), filepath.Join(t.TempDir(), "moved")
	first := startTidemark(t, "--store", "file://"+store)
	at := "--flight=" + first.FlightAddr()
	command(t, "id\n1\n2\n", "write", "log", at, "--create", "--lake", "--log-retention=1ms")
	command(t, "id,n\n1,1\n2,2\n", "write", "keyed", at, "--create", "--lake", "--primary-key=id")
	command(t, "", "table", "sync", "log", at)
	command(t, "", "table", "sync", "keyed", at)
	command(t, "id,n\n1,3\n", "write", "keyed", at)
	command(t, "", "table", "sync", "keyed", at)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		assert.Contains(c, command(t, "", "table", "describe", "log", at, "--output=json"), `"live_bytes": 0,`)
	}, time.Minute, 200*time.Millisecond, "the rows leave the log")
	command(t, "id\n3\n", "write", "log", at)
	command(t, "id,n\n2,4\n", "write", "keyed", at)
	require.NoError(t, first.Kill())
	require.NoError(t, os.Rename(store, moved))

	second, err := server.NewTidemark(server.TidemarkOptions{Dir: t.TempDir(), Binary: binary, Args: []string{"--store", "file://" + moved}})
	require.NoError(t, err)
	command(t, "", "recover", "--store", "file://"+moved, "--data-dir", second.DataDir(), "--execute")
	start(t, second)
	require.Equal(t, "id\n1\n2\n3\n", command(t, "", "read", "log", "--format=csv", "--flight", second.FlightAddr()))

	client, err := tableclient.Dial(second.FlightAddr())
	require.NoError(t, err)
	defer func() { _ = client.Close() }()
	objects, err := dir.Open(vfs.OS(), moved)
	require.NoError(t, err)
	defer func() { _ = objects.Close() }()
	for table, want := range map[string]string{"log": "[1] [2] [3]", "keyed": "[1,3] [2,4]"} {
		status, err := client.SyncTable(t.Context(), table)
		require.NoError(t, err)
		lake := laketest.Open(t, objects, strings.TrimPrefix(status.MetadataLocation, "file://"+moved+"/"))
		require.Contains(t, lake.Location, moved)
		require.ElementsMatch(t, strings.Fields(want), lake.Lines(lake.Current()))
	}
}

package integration

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/auditlog"
	"github.com/tidemark-io/tidemark/internal/node"
)

func TestConsole_ActionsAreLoggedWithDetailsWhateverTheOutcomeAndLogLevel(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, file.Close()) })
	c := openConsole(t, func(c *node.Config) {
		c.Log = slog.New(auditlog.Keep(slog.NewTextHandler(file, &slog.HandlerOptions{Level: slog.LevelError})))
	})
	c.expect(200, "POST topic?name=t", `{}`)
	c.expect(200, "PATCH topic/settings?name=t&confirm=t", `{"retention.ms":"1d","retention.bytes":null}`)
	c.expect(400, "PATCH topic/settings?name=t&confirm=t", `{"retention.ms":"secret"}`)
	c.expect(404, "DELETE topic?name=other&confirm=other", "")
	c.commit(c.kafka(), "g", "t", 0)

	log, err := os.ReadFile(file.Name())
	require.NoError(t, err)
	require.Contains(t, string(log), `name=t detail="retention.bytes unset retention.ms=86400000" user=`)
	require.Contains(t, string(log), `action="delete topic" name=other`)
	require.Contains(t, string(log), `msg="admin action" action="set offsets" name=g`)
	require.NotContains(t, string(log), "secret")
}

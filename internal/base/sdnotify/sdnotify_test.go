package sdnotify

import (
	"bytes"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestTimeIsRequestedAsLongAsRecoveryTakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent := make(chan string, 1)
		n := start(func(state string) { sent <- state })
		require.Equal(t, "EXTEND_TIMEOUT_USEC=60000000\nSTATUS=starting", <-sent)
		n.Progress("opening partitions", 17, 100)
		require.Equal(t, "EXTEND_TIMEOUT_USEC=60000000\nSTATUS=opening partitions: 17 of 100", <-sent)
		n.Ready()
		require.Equal(t, "READY=1\nSTATUS=serving", <-sent)
	})
}

func TestWithoutAServiceManagerNothingIsLogged(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "")
	var lines bytes.Buffer
	n := Start(slog.New(slog.NewTextHandler(&lines, nil)))
	n.Ready()
	n.Stopping()
	n.Close()
	require.Empty(t, lines.String())
}

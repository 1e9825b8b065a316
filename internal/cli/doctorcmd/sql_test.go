package doctorcmd

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/node/config"
)

func TestWorkersThatCannotStartFailOnlyIfTheSettingsAskForThem(t *testing.T) {
	missing := errors.New("it lacks duckdb")
	for _, c := range []struct {
		enabled, python, flight string
		start                   error
		status, detail          string
	}{
		{"auto", "python3", "127.0.0.1:9123", nil, StatusOK, "python3 starts a worker"},
		{"auto", "python3", "127.0.0.1:9123", missing, StatusWarn, "lacks duckdb"},
		{"auto", "/opt/python", "127.0.0.1:9123", missing, StatusFail, "lacks duckdb"},
		{"auto", "python3", "SASL_SSL://0.0.0.0:9123", nil, StatusWarn, "need --sql"},
		{"true", "python3", "SASL_SSL://0.0.0.0:9123", missing, StatusFail, "lacks duckdb"},
		{"false", "python3", "127.0.0.1:9123", missing, StatusOK, "turned off"},
	} {
		server := Server{StartSQLWorker: func(context.Context) (string, error) { return c.python, c.start }}
		server.Settings.SQL = config.SQL{Disabled: c.enabled == "false", Remote: c.enabled == "true", Python: c.python}
		server.Settings.Tables.Flight.Listen = c.flight
		found := examineSQL(t.Context(), server)
		require.Equal(t, c.status, found.Status, c)
		require.Contains(t, found.Detail, c.detail)
	}
}

func TestAWorkerThatStartsTooSlowlyIsNotReportedAsKilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := Server{StartSQLWorker: func(ctx context.Context) (string, error) {
			<-ctx.Done()
			return "", errors.New("signal: killed")
		}}
		server.Settings.SQL.Remote = true
		found := examineSQL(t.Context(), server)
		require.Equal(t, StatusFail, found.Status)
		require.Contains(t, found.Detail, "no SQL worker has started within 30s")
	})
}

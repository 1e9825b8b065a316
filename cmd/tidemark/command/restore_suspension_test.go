package command

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestARestoreSuspendsDeletionUntilOneCommandConfirmsTheSettings(t *testing.T) {
	const notice = "deletion is suspended"
	for name, restore := range map[string]func(data, backup string) string{
		"a backup": func(data, backup string) string {
			require.NoError(t, os.Remove(filepath.Join(data, "metadata.db")))
			return done(t, "", "restore", backup, "--data-dir", data, "--execute")
		},
		"a copy": func(data, _ string) string {
			return done(t, "", "recover", "--from-copy", "--data-dir", data, "--execute")
		},
	} {
		data, backup := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "backup.meta")
		kafka, web := unusedAddress(t), unusedAddress(t)
		flags := []string{"--data-dir", data, "--kafka-listen", kafka, "--http-listen", web, "--flight-listen", "off", "--postgres-listen", "off", "--sql=false"}
		doctor := func() string { return tidemark(t, "", append([]string{"doctor"}, flags...)...).Out }
		_, _, stop := serving(t, flags...)
		done(t, "", "topic", "create", "audit", "--server", kafka)
		done(t, "", "backup", backup, "--data-dir", data)
		require.Equal(t, ExitOK, stop())

		require.Contains(t, restore(data, backup), notice, name)
		require.Contains(t, doctor(), notice, name)
		_, _, stop = serving(t, flags...)
		require.Contains(t, readiness(t, web), notice, name)
		require.Contains(t, doctor(), notice, name)
		done(t, "", "cluster", "alter", "--unset", "tidemark.deletion.suspended", "--server", kafka)
		require.NotContains(t, readiness(t, web), notice, name)
		require.Equal(t, ExitOK, stop())
	}
}

// readiness returns the report of a server that is ready.
func readiness(t *testing.T, address string) string {
	request, err := http.NewRequestWithContext(within(t), http.MethodGet, "http://"+address+"/readyz", nil)
	require.NoError(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, http.StatusOK, response.StatusCode)
	return string(text)
}

func TestACopyIsSuspendedAlthoughItsOwnStoreIsNewerThanItsMetadata(t *testing.T) {
	data, flight := filepath.Join(t.TempDir(), "data"), unusedAddress(t)
	createTable := func(name string) {
		_, _, stop := serving(t, "--data-dir", data, "--kafka-listen", unusedAddress(t), "--flight-listen", flight,
			"--http-listen", "off", "--postgres-listen", "off", "--sql=false")
		done(t, `{"n":1}`, "write", name, "--create", "--flight", flight)
		require.Equal(t, ExitOK, stop())
	}
	createTable("first")
	metadata := filepath.Join(data, "metadata.db")
	copiedFirst, err := os.ReadFile(metadata)
	require.NoError(t, err)
	createTable("second")
	require.NoError(t, os.WriteFile(metadata, copiedFirst, 0o600))

	out := done(t, "", "recover", "--from-copy", "--data-dir", data, "--execute")
	require.Contains(t, out, "2 tables")
	require.Contains(t, out, "deletion is suspended")
}

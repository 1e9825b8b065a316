package command

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

const suspensionNotice = "deletion is suspended"

func TestARestoreSuspendsDeletionUntilOneCommandConfirmsTheSettings(t *testing.T) {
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

		require.Contains(t, restore(data, backup), suspensionNotice, name)
		require.Contains(t, doctor(), suspensionNotice, name)
		_, _, stop = serving(t, flags...)
		require.Contains(t, readiness(t, web), suspensionNotice, name)
		require.Contains(t, doctor(), suspensionNotice, name)
		done(t, "", "cluster", "alter", "--unset", "tidemark.deletion.suspended", "--server", kafka)
		require.NotContains(t, readiness(t, web), suspensionNotice, name)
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
	require.Contains(t, out, suspensionNotice)
}

func TestARetentionThatTheStoreHasMissedIsNotUndoneWithoutASuspension(t *testing.T) {
	for name, command := range map[string]func(backup string) []string{
		"recover":    func(string) []string { return []string{"recover"} },
		"restore":    func(backup string) []string { return []string{"restore", backup} },
		"wal detach": func(string) []string { return []string{"wal", "detach", "--lost"} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			data, store, wal := filepath.Join(t.TempDir(), "data"), t.TempDir(), t.TempDir()
			backup := filepath.Join(t.TempDir(), "backup.meta")
			kafka, flight, web := unusedAddress(t), unusedAddress(t), unusedAddress(t)
			places := []string{"--data-dir", data, "--store", "file://" + store}
			listeners := []string{"--kafka-listen", kafka, "--flight-listen", flight, "--http-listen", web, "--postgres-listen", "off", "--sql=false"}
			flags := slices.Concat(places, listeners)
			var walFlags []string
			if name == "wal detach" {
				walFlags = []string{"--wal-store", "file://" + wal}
			}
			_, _, stop := serving(t, slices.Concat(flags, walFlags)...)
			done(t, "", "topic", "create", "audit", "--config", "retention.ms=1111111", "--server", kafka)
			done(t, "", "backup", backup, "--data-dir", data)
			done(t, "", "table", "create", "orders", "--schema", "n int64", "--flight", flight)
			require.Equal(t, ExitOK, stop())

			endOutage := blockDirectory(t, filepath.Join(store, "tidemark-catalog"))
			_, _, stop = serving(t, slices.Concat(flags, walFlags)...)
			done(t, "", "topic", "alter", "audit", "--config", "retention.ms=9999999", "--server", kafka)
			require.Equal(t, ExitOK, stop())
			endOutage()
			require.NoError(t, os.Remove(filepath.Join(data, "metadata.db")))
			require.NoError(t, os.RemoveAll(wal))

			require.Contains(t, done(t, "", slices.Concat(command(backup), places, []string{"--execute"})...), suspensionNotice)
			_, _, stop = serving(t, flags...)
			require.Contains(t, done(t, "", "topic", "describe", "audit", "--config=all", "--server", kafka), "1111111")
			require.Contains(t, readiness(t, web), suspensionNotice)
			require.Equal(t, ExitOK, stop())
		})
	}
}

// blockDirectory puts a file in the place of a directory until the returned function is called.
func blockDirectory(t *testing.T, directory string) (unblock func()) {
	away := filepath.Join(t.TempDir(), "away")
	require.NoError(t, os.Rename(directory, away))
	require.NoError(t, os.WriteFile(directory, nil, 0o600))
	return func() {
		require.NoError(t, os.Remove(directory))
		require.NoError(t, os.Rename(away, directory))
	}
}

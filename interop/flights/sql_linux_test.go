package flights

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/interop/server"
)

func TestSQLWorkersAnswerLikeThePackageWithinTheirSandbox(t *testing.T) {
	w := newWorkspace(t, "--sql-memory", "256MiB")
	w.run(install.Python("sql/test_sql_workers.py", strconv.Itoa(w.PID())))
}

func TestSQLWorkersKeepSmallTablesOnlyWhileTheyAreCurrentAndReadable(t *testing.T) {
	const password = "alice-secret"
	postgres, err := server.FreeAddr()
	require.NoError(t, err)
	flags := append(sqlPython("venv"), "--postgres-listen", "SASL_SSL://"+postgres, "--sql-memory", "256MiB")
	s, err := server.StartSecuredTidemark(t.Context(), binary, t.TempDir(), flags...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Kill()) })
	w := workspace{s.Server, t, t.TempDir(), nil}
	for _, words := range []string{"user create alice", "acl allow alice read --table open_*", "acl allow alice read --table shop.*"} {
		command := exec.Command(binary, strings.Fields(words)...)
		command.Stdin = strings.NewReader(password + "\n")
		w.run(command)
	}
	w.run(install.Python("sql/test_sql_kept.py", strconv.Itoa(s.PID()), postgres, s.Flight, s.CA.File, s.CA.Issue("admin", authtest.Year).File, password))
}

// BenchmarkWarmSQLCommand times the whole command: with a worker, and with the server alone as the limit.
func BenchmarkWarmSQLCommand(b *testing.B) {
	w := newWorkspace(b)
	for _, query := range []string{"select 1 + 1", "select 1"} {
		b.Run(query, func(b *testing.B) {
			w.run(exec.Command(binary, "sql", query))
			for b.Loop() {
				require.NotEmpty(b, w.run(exec.Command(binary, "sql", query)))
			}
		})
	}
}

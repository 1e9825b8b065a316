package flights

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// sqlPython returns the flags that give a server's SQL workers one of the installed Python environments.
func sqlPython(environment string) []string {
	return []string{"--sql-python", install.Path(environment, "bin", "python")}
}

func TestWithoutWorkersSimpleStatementsRunAndOthersSayWhatToDo(t *testing.T) {
	for advice, flags := range map[string][]string{
		"/absent/python -m pip install": {"--sql-python", "/absent/python"},
		"version 2 or later is needed":  sqlPython("venv-lake"),
		"start it with --sql":           {"--sql=false"},
		"is off on this server":         {"--console-hosts", "tidemark.example.com"},
	} {
		w := newWorkspace(t, flags...)
		write := exec.Command(binary, "write", "numbers", "-", "--create", "--format", "csv")
		write.Stdin = strings.NewReader("n\n1\n2\n")
		w.run(write)
		require.Equal(t, "n\n2\n", string(w.run(exec.Command(binary, "sql", "select n from numbers where n > 1", "--format", "csv"))))
		require.Equal(t, "n\n2\n1\n", string(w.run(exec.Command(binary, "sql", "select n from numbers order by n desc", "--format", "csv"))))
		doubtful := exec.Command(binary, "sql", "select n from numbers where n in (2, '3')", "--format", "csv")
		require.Equal(t, "n\n2\n", string(w.run(doubtful)))
		out, err := exec.Command(binary, "sql", "select max(n) from numbers", "--flight", w.FlightAddr()).CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(out), advice)
	}
}

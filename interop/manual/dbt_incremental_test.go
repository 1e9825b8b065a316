//go:build peers

package manual

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/interop/server"
)

func TestTheDbtAdapterPassesTheTestsOfIncrementalModels(t *testing.T) {
	t.Parallel()
	runAdapterTests(t, "test_incremental.py")
}

func TestDbtRunsThatAreCutOffAtEachStatementLeaveTheRowsOfPostgreSQL(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"appended killed late overtaken within", "keyed killed late overtaken refresh", "repeated killed overtaken"} {
		t.Run(strings.Fields(args)[0], func(t *testing.T) {
			t.Parallel()
			runBesidePostgreSQL(t, "cutoff.py "+args)
		})
	}
}

// runBesidePostgreSQL runs a script of the project that has a target for each server, and restarts Tidemark when the script asks for it.
func runBesidePostgreSQL(t *testing.T, command string) {
	r, python := newDbtReader(t)
	reference, err := server.StartPostgreSQL(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, reference.Close()) })
	require.NoError(t, os.CopyFS(r.dir, os.DirFS(filepath.Join("testdata", "dbt-cutoff"))))

	script := exec.CommandContext(t.Context(), python, strings.Fields(command)...)
	script.Dir = r.dir
	script.Env = append(r.env, "REFERENCE_HOST="+reference.Host, "REFERENCE_PORT="+reference.Port, fmt.Sprint("TEST_SEED=", sweep.Seed(t)))
	var failure bytes.Buffer
	script.Stderr = &failure
	answers, err := script.StdinPipe()
	require.NoError(t, err)
	printed, err := script.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, script.Start())
	for lines := bufio.NewScanner(printed); lines.Scan(); {
		if lines.Text() != "restart" {
			t.Log(lines.Text())
			continue
		}
		require.NoError(t, r.server.Kill())
		require.NoError(t, r.server.Start(t.Context()))
		_, err := fmt.Fprintln(answers)
		require.NoError(t, err)
	}
	require.NoError(t, script.Wait(), "%s", &failure)
}

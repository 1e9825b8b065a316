package sqlpool

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/sqlpool/sqlenv"
)

// installerScript stands in for a Python whose environments run this test binary as their worker.
const installerScript = `#!/bin/sh
case "$*" in
"-m venv "*) /bin/mkdir -p "$3/bin" && /bin/cp "$0" "$3/bin/python" ;;
*"pip install"*) test -z "$PIP_FAILS" ;;
*find_spec*) exec %q "$@" ;;
esac
`

func TestARunningPoolFindsAnInstalledEnvironment(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	python := filepath.Join(t.TempDir(), "installer")
	require.NoError(t, os.WriteFile(python, fmt.Appendf(nil, installerScript, self), 0o755))
	t.Setenv("XDG_DATA_HOME", t.TempDir())
	t.Setenv("PATH", t.TempDir())
	dir, err := sqlenv.DefaultDir()
	require.NoError(t, err)
	f := newFixture(t, Options{Python: defaultPython})

	t.Setenv("PIP_FAILS", "yes")
	_, err = sqlenv.Install(t.Context(), python, dir, io.Discard)
	require.ErrorContains(t, err, "pip failed")
	left, err := os.ReadDir(filepath.Dir(dir))
	require.NoError(t, err)
	require.Empty(t, left)
	_, err = f.try("alice", "pid")
	require.ErrorContains(t, err, "python3 is not installed. Run `tidemark sql install`")

	t.Setenv("PIP_FAILS", "")
	for _, want := range []bool{true, false} {
		changed, err := sqlenv.Install(t.Context(), python, dir, io.Discard)
		require.NoError(t, err)
		require.Equal(t, want, changed)
	}
	f.ask("alice", "pid")

	_, err = sqlenv.Install(t.Context(), python, filepath.Dir(python), io.Discard)
	require.ErrorContains(t, err, "has other files")
}

func TestTheInstalledVersionsAreThoseOfTheTestsAndTheImage(t *testing.T) {
	for _, file := range []string{"interop/peers/requirements/main.txt", "Dockerfile"} {
		text, err := os.ReadFile(filepath.Join("../../..", file))
		require.NoError(t, err)
		for _, requirement := range sqlenv.Requirements() {
			require.Contains(t, string(text), requirement, file)
		}
	}
}

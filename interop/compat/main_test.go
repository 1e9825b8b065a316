package compat

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

// version is a source tree and the binary built from it.
type version struct{ tree, binary string }

var released, current version

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "tidemark-compat-")
	if err == nil {
		err = buildVersions(dir)
	}
	code := 1
	if err == nil {
		code = m.Run()
	} else {
		fmt.Fprintln(os.Stderr, err)
	}
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

func buildVersions(dir string) error {
	in, err := server.Located()
	if err != nil {
		return err
	}
	current.tree = in.Root()
	if current.binary, err = server.BuildTidemark(in, dir); err != nil {
		return err
	}
	released = version{filepath.Join(dir, "released"), filepath.Join(dir, "released", "tidemark")}
	build := exec.Command("bash", "-ec", `set -o pipefail; mkdir "$0"; git archive "$(cat scripts/released-commit)" | tar -xC "$0"
		cd "$0"; go build -o tidemark ./cmd/tidemark`, released.tree)
	build.Dir = current.tree
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("building the release: %w\n%s", err, out)
	}
	return nil
}

// run runs a program in the version's tree and returns its standard output.
func (v version) run(t *testing.T, program string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	c := exec.CommandContext(t.Context(), program, args...)
	c.Dir, c.Stderr = v.tree, &stderr
	out, err := c.Output()
	require.NoError(t, err, "%s %v: %s", program, args, &stderr)
	return string(out)
}

func (v version) serve(t *testing.T, dir string, args ...string) *server.Server {
	t.Helper()
	s, err := server.NewTidemark(server.TidemarkOptions{Dir: dir, Binary: v.binary, Args: args})
	require.NoError(t, err)
	require.NoError(t, s.Start(deadline(t)))
	t.Cleanup(func() { _ = s.Kill() })
	return s
}

func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

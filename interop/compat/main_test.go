package compat

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

// version is a source tree and the binary built from it.
type version struct{ name, tree, binary string }

var (
	releases []version // oldest first
	current  version
)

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
	built, err := server.BuildReleases(in)
	for _, r := range built {
		releases = append(releases, version{r.Version, r.Tree, r.Binary})
	}
	return err
}

// eachRelease runs a subtest for every release.
func eachRelease(t *testing.T, test func(t *testing.T, released version)) {
	for _, released := range releases {
		t.Run(released.name, func(t *testing.T) { test(t, released) })
	}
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

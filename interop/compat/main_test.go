package compat

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

// version is a source tree and the binary built from it. A release that is not built has only its name.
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
	all, err := server.Releases(in)
	if err != nil {
		return err
	}
	chosen, err := server.ChosenReleases(all)
	if err != nil {
		return err
	}
	for _, r := range all {
		released := version{name: r.Version}
		if slices.Contains(chosen, r) {
			if err := r.Build(in); err != nil {
				return err
			}
			released.tree = r.Tree
			released.binary = r.Binary
		}
		releases = append(releases, released)
	}
	return nil
}

func indexOf(name string) int {
	return slices.IndexFunc(releases, func(v version) bool { return v.name == name })
}

func (v version) isBuilt() bool { return v.binary != "" }

func (v version) isAtLeast(name string) bool { return indexOf(v.name) >= indexOf(name) }

// eachBuilt runs a parallel subtest for each release from the first on that is built.
func eachBuilt(t *testing.T, first string, test func(t *testing.T, released version)) {
	if isRecording {
		t.Skip("it has no recording")
	}
	if !slices.ContainsFunc(releases[indexOf(first):], version.isBuilt) {
		t.Skipf("COMPAT_RELEASES has no release from %s on", first)
	}
	t.Parallel()
	for _, released := range releases[indexOf(first):] {
		if released.isBuilt() {
			t.Run(released.name, func(t *testing.T) {
				t.Parallel()
				test(t, released)
			})
		}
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

// build compiles a program in testdata against the version's libraries. It consists of main.go and the other files.
func (v version) build(t *testing.T, name string, others ...string) string {
	t.Helper()
	dir, err := filepath.Abs(filepath.Join("testdata", name))
	require.NoError(t, err)
	program := filepath.Join(t.TempDir(), filepath.Base(name))
	args := []string{"build", "-ldflags", "-s -w", "-o", program, filepath.Join(dir, "main.go")}
	for _, file := range others {
		args = append(args, filepath.Join(dir, file))
	}
	v.run(t, "go", args...)
	return program
}

func (v version) serve(t *testing.T, dir string, args ...string) *server.Server {
	t.Helper()
	s, err := server.NewTidemark(server.TidemarkOptions{Dir: dir, Args: args})
	require.NoError(t, err)
	v.start(t, s)
	return s
}

func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

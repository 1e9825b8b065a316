package compat

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

// version is a source tree and the binary built from it.
type version struct{ name, tree, binary string }

var (
	// names has all releases, and releases those that are tested, each oldest first.
	names    []string
	releases []version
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
	chosen := strings.Fields(os.Getenv("COMPAT_RELEASES"))
	for _, r := range all {
		names = append(names, r.Version)
		if len(chosen) > 0 && !slices.Contains(chosen, r.Version) {
			continue
		}
		if err := r.Build(in); err != nil {
			return err
		}
		releases = append(releases, version{r.Version, r.Tree, r.Binary})
	}
	if len(releases) < len(chosen) {
		return fmt.Errorf("COMPAT_RELEASES has %v, but the releases are %v", chosen, names)
	}
	return nil
}

func (v version) isAtLeast(name string) bool {
	return slices.Index(names, v.name) >= slices.Index(names, name)
}

// isLatest reports whether a release is the last one. That is tested in every variant, and the others in fewer.
func (v version) isLatest() bool { return v.name == names[len(names)-1] }

// releasesFrom leaves out those before one.
func releasesFrom(first string) []version {
	return slices.DeleteFunc(slices.Clone(releases), func(v version) bool { return !v.isAtLeast(first) })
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

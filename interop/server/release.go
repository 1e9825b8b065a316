package server

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Release is an earlier version of tidemark: its source tree and the binary built from it.
type Release struct{ Version, Commit, Tree, Binary string }

// Releases returns those that scripts/releases names, oldest first. Their files exist after [Release.Build].
func Releases(in Install) ([]Release, error) {
	list, err := os.ReadFile(filepath.Join(in.Root(), "scripts", "releases"))
	if err != nil {
		return nil, err
	}
	var releases []Release
	for line := range strings.Lines(string(list)) {
		version, commit, _ := strings.Cut(strings.TrimSpace(line), " ")
		tree := filepath.Join(in.cache, "releases", commit)
		releases = append(releases, Release{Version: version, Commit: commit, Tree: tree, Binary: filepath.Join(tree, "tidemark")})
	}
	return releases, nil
}

// Build builds a release from the repository's history into the cache of the peers, unless it is there already.
func (r Release) Build(in Install) error {
	if _, err := os.Stat(r.Binary); err == nil {
		return nil
	}
	if err := buildRelease(in, r.Commit, r); err != nil {
		return fmt.Errorf("tidemark %s: %w", r.Version, err)
	}
	return nil
}

// buildRelease builds in a directory of its own and renames it, since the tests of several packages may do so at once.
func buildRelease(in Install, commit string, release Release) error {
	if err := os.MkdirAll(filepath.Dir(release.Tree), 0o755); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(filepath.Dir(release.Tree), "building-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	build := exec.Command("bash", "-ec", `set -o pipefail; git archive "$1" | tar -xC "$0"
		cd "$0"; go build -ldflags '-s -w' -o tidemark ./cmd/tidemark`, dir, commit)
	build.Dir = in.Root()
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	renamed := os.Rename(dir, release.Tree)
	if _, err := os.Stat(release.Binary); err != nil {
		return renamed
	}
	return nil
}

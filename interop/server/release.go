package server

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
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

// ChosenReleases returns those that tests are to build and run. COMPAT_RELEASES is a list of versions, "all" or "none".
// The default is the last release.
func ChosenReleases(all []Release) ([]Release, error) {
	choice := os.Getenv("COMPAT_RELEASES")
	switch choice {
	case "":
		return all[len(all)-1:], nil
	case "all":
		return all, nil
	case "none":
		return nil, nil
	}
	var chosen []Release
	for version := range strings.FieldsSeq(choice) {
		i := slices.IndexFunc(all, func(r Release) bool { return r.Version == version })
		if i < 0 {
			return nil, fmt.Errorf("COMPAT_RELEASES has %s, which scripts/releases lacks", version)
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

// Build builds a release from the repository's history into the cache of the peers, unless it is there already. It inherits GOFLAGS,
// whose -trimpath lets it share the compiled packages that have not changed since.
func (r Release) Build(in Install) error {
	if err := os.MkdirAll(filepath.Dir(r.Tree), 0o755); err != nil {
		return err
	}
	// The tests of several packages may ask at once, and the rename keeps an interrupted build from counting.
	const script = `set -o pipefail
		exec 9>"$0.lock"; flock 9
		test -e "$0" && exit
		rm -rf "$0.building"; mkdir "$0.building"
		git archive "$1" | tar -xC "$0.building"
		go -C "$0.building" build -buildvcs=false -ldflags '-s -w' -o tidemark ./cmd/tidemark
		mv "$0.building" "$0"`
	build := exec.Command("bash", "-ec", script, r.Tree, r.Commit)
	build.Dir = in.Root()
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("tidemark %s: %w\n%s", r.Version, err, out)
	}
	return nil
}

package compat

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	module  = "github.com/tidemark-io/tidemark"
	apidiff = "golang.org/x/exp/cmd/apidiff@v0.0.0-20261121134650-e1094eeca1b5"
)

var (
	typeChange = regexp.MustCompile(`: changed from (.+) to (.+)`)
	qualifier  = regexp.MustCompile(regexp.QuoteMeta(module) + `/[\w/]+\.`)
	movedType  = regexp.MustCompile(`^- (\./[\w/]+)\.(\w+): changed from (\w+) to (` + regexp.QuoteMeta(module) + `/[\w/]+)\.\w+`)
	subject    = regexp.MustCompile(`^- \(?\*?(\w+)`)
)

// differsOnlyInPackage recognises what apidiff reports for a type that became an alias of one in another package.
func differsOnlyInPackage(change string) bool {
	m := typeChange.FindStringSubmatch(qualifier.ReplaceAllString(change, ""))
	return m != nil && m[1] == m[2]
}

// Only releases that are built are compared here. The others are checked by their listings.
func TestExportedGoAPIIsCompatible(t *testing.T) {
	if !slices.ContainsFunc(releases, version.isBuilt) {
		t.Skip("COMPAT_RELEASES has no release")
	}
	dir := t.TempDir()
	t.Setenv("GOBIN", dir)
	current.run(t, "go", "install", apidiff)
	tool, now := filepath.Join(dir, "apidiff"), filepath.Join(dir, "current.api")
	current.run(t, tool, "-m", "-w", now, module)
	for _, released := range releases {
		if released.isBuilt() {
			t.Run(released.name, func(t *testing.T) { requireCompatibleAPI(t, tool, released, now) })
		}
	}
}

// requireCompatibleAPI compares a release with the API that apidiff wrote to the file now.
func requireCompatibleAPI(t *testing.T, tool string, released version, now string) {
	exported := filepath.Join(t.TempDir(), "released.api")
	type move struct{ from, to string }
	moved := map[move][]string{}
	released.run(t, tool, "-m", "-w", exported, module)
	for change := range strings.Lines(current.run(t, tool, "-m", "-incompatible", exported, now)) {
		if m := movedType.FindStringSubmatch(change); m != nil && m[2] == m[3] {
			moved[move{m[1], m[4]}] = append(moved[move{m[1], m[4]}], m[2])
		}
		// NewestLevel is documented as the highest level of the build, so it rises.
		if !differsOnlyInPackage(change) && !strings.HasPrefix(change, "- ./meta.NewestLevel: value changed") {
			t.Error(change)
		}
	}

	// apidiff does not follow aliases, so compare the fields and methods of moved types in their new packages.
	for m, names := range moved {
		released.run(t, tool, "-w", exported, m.from)
		changes := current.run(t, tool, "-allow-internal", "-incompatible", exported, m.to)
		require.NotEmpty(t, changes, "%s has only a part of %s", m.to, m.from)
		for change := range strings.Lines(changes) {
			if s := subject.FindStringSubmatch(change); s != nil && slices.Contains(names, s[1]) && !differsOnlyInPackage(change) {
				t.Error(m.from, change)
			}
		}
	}
}

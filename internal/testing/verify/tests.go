package main

import (
	"fmt"
	"go/build"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
)

const (
	modulePath = "github.com/tidemark-io/tidemark"
	// interop is the directory of the second module.
	interop = "interop"
	// buildTags has the tags of scripts/goflags.sh and `make test`, and those that keep tests with special needs out of a plain `go test`.
	buildTags = "disable_grpc_modules,pebblegozstd,tidemark_invariants,peers,ext4"
)

// test is a function that `go test` runs: a test, or the saved inputs of a fuzz target. Paths start at the top of the repository.
type test struct {
	dir, file, name       string
	withRace, withoutRace bool // whether its file is built then, on Linux
}

func (t test) isBuilt(race bool) bool {
	if race {
		return t.withRace
	}
	return t.withoutRace
}

func (t test) module() string {
	if strings.HasPrefix(t.file, interop+"/") {
		return interop
	}
	return "."
}

func (t test) importPath() string { return path.Join(modulePath, t.dir) }

var declaration = regexp.MustCompile(`\nfunc ((?:Test|Fuzz)\w*)\((?:\w+ )?\*testing\.[TF]\)`)

// findTests reads the source, and does not ask the go command. So it also finds a test that a build tag hides.
func findTests() ([]test, error) {
	var tests []test
	err := fs.WalkDir(os.DirFS("."), ".", func(file string, entry fs.DirEntry, err error) error {
		if err != nil || file == "." {
			return err
		}
		isIgnored := entry.Name() == "testdata" || strings.HasPrefix(entry.Name(), ".")
		if entry.IsDir() && isIgnored {
			return fs.SkipDir
		}
		if !strings.HasSuffix(file, "_test.go") {
			return nil
		}
		found, err := testsIn(file)
		tests = append(tests, found...)
		return err
	})
	return tests, err
}

func testsIn(file string) ([]test, error) {
	source, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	t := test{dir: path.Dir(file), file: file}
	t.withRace, err = isBuiltWith(file, buildTags+",race")
	if err != nil {
		return nil, err
	}
	t.withoutRace, err = isBuiltWith(file, buildTags)
	if err != nil {
		return nil, err
	}
	var tests []test
	for _, found := range declaration.FindAllSubmatch(source, -1) {
		t.name = string(found[1])
		tests = append(tests, t)
	}
	return tests, nil
}

func isBuiltWith(file, tags string) (bool, error) {
	context := build.Default
	context.GOOS = "linux"
	context.BuildTags = strings.Split(tags, ",")
	return context.MatchFile(path.Split(file))
}

// match returns the tests that any of the selectors matches. A selector that matches none is an error, so that a renamed test does
// not drop out of a step unnoticed.
func match(tests []test, selectors []string) (map[test]bool, error) {
	matched := map[test]bool{}
	for _, selector := range selectors {
		place, word, _ := strings.Cut(selector, ":")
		count := 0
		for _, t := range tests {
			if t.isIn(place) && strings.Contains(t.name, word) {
				matched[t] = true
				count++
			}
		}
		if count == 0 {
			return nil, fmt.Errorf("no test matches %s", selector)
		}
	}
	return matched, nil
}

func (t test) isIn(place string) bool {
	if place == "./..." {
		return t.module() == "."
	}
	if prefix, isTree := strings.CutSuffix(place, "..."); isTree {
		return strings.HasPrefix(t.file, prefix)
	}
	return place == t.dir || place == t.file
}

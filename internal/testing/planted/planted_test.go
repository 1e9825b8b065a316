package main

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestEveryMistakeStillAppliesAndIsInAShard(t *testing.T) {
	root := os.DirFS("../../..")
	all, err := readMistakes(root)
	require.NoError(t, err)
	require.NotEmpty(t, all)
	shards, err := fs.ReadFile(root, "scripts/shards.yaml")
	require.NoError(t, err)
	for _, m := range all {
		if subject := path.Dir(m.name); !strings.Contains(string(shards), "./internal/testing/planted "+subject+"/\n") {
			t.Errorf("no shard plants the mistakes of %s", subject)
		}
		if _, err := m.apply(root); err != nil {
			t.Errorf("%s: %v", m.name, err)
		}
	}
}

func TestAnEditNeedsATextThatOccursOnce(t *testing.T) {
	m, err := parseMistake("Wrong.\n\ntest: p TestP A=1\n-- p/f.go --\na < b\n-- becomes --\na <= b\n-- p/f.go --\nc()\n-- becomes --\n")
	require.NoError(t, err)
	require.Equal(t, []test{{dir: "p", pattern: "TestP", env: []string{"A=1"}}}, m.tests)
	changed, err := m.apply(fstest.MapFS{"p/f.go": {Data: []byte("if a < b {c()}")}})
	require.NoError(t, err)
	require.Equal(t, map[string]string{"p/f.go": "if a <= b {}"}, changed)
	for _, source := range []string{"if a > b {c()}", "if a < b {c(); c()}"} {
		_, err := m.apply(fstest.MapFS{"p/f.go": {Data: []byte(source)}})
		require.ErrorContains(t, err, "no longer applies")
	}
}

func TestOnlyAFailedTestCountsAsNoticing(t *testing.T) {
	exit := errors.New("exit status 1")
	failure, err := judge("--- FAIL: TestP (0.00s)\nFAIL\n", exit)
	require.NoError(t, err)
	require.Contains(t, failure, "TestP")
	for output, exit := range map[string]error{
		"ok  \tp\t0.1s [no tests to run]\n":                nil,
		"p/f.go:1: undefined: c\nFAIL\tp [build failed]\n": exit,
		"panic: test timed out after 15m0s\n":              exit,
	} {
		_, err := judge(output, exit)
		require.Error(t, err, output)
	}
}

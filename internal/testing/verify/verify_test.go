package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryTestOfTheRepositoryIsInAShard(t *testing.T) {
	t.Chdir("../../..")
	p, err := readPlan()
	require.NoError(t, err)
	setup, err := os.ReadFile("interop/setup.sh")
	require.NoError(t, err)
	for _, s := range p.Shards {
		for _, peer := range s.Peers {
			require.True(t, strings.Contains(string(setup), "\npeer_"+peer+"() {"), "%s: setup.sh has no peer %s", s.Name, peer)
		}
	}
}

// enterRepository makes a repository with these shards and one commit the working directory.
func enterRepository(t *testing.T, shards string) {
	timedExec, err := os.ReadFile("../../../scripts/timed-exec.sh")
	require.NoError(t, err)
	t.Chdir(t.TempDir())
	t.Setenv("TEST_SEED", "")
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	write(t, "scripts/timed-exec.sh", string(timedExec))
	write(t, planFile, shards)
	write(t, "go.mod", "module "+modulePath+"\n")
	write(t, ".gitignore", ".verify\nran\n")
	require.NoError(t, shell(t.Output(), "git init -q; git add .; git -c user.name=test -c user.email=test@example.com commit -qm first").Run())
}

func write(t *testing.T, file, text string) {
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o755))
	require.NoError(t, os.WriteFile(file, []byte(text), 0o755))
}

// verify returns the command's output, and the words that its steps have added to the file "ran".
func verify(t *testing.T, args ...string) (output, ran string, err error) {
	write(t, "ran", "")
	var out strings.Builder
	err = execute(args, &out)
	words, readErr := os.ReadFile("ran")
	require.NoError(t, readErr)
	return out.String(), strings.Join(strings.Fields(string(words)), " "), err
}

const testHeader = "package a\nimport \"testing\"\n"

func TestAPlanThatWouldLeaveTestsOutIsRefused(t *testing.T) {
	enterRepository(t, "")
	write(t, "a/a_test.go", testHeader+"func TestOne(t *testing.T) {}\nfunc TestTwo(*testing.T) {}\n")
	for fields, message := range map[string]string{
		"steps: [{tests: ['a:One']}]":                      "TestTwo is in no shard",
		"steps: [{tests: [./...], except: ['a:One']}]":     "TestOne is in no shard",
		"steps: [{tests: [a, 'a:Three']}]":                 "no test matches a:Three",
		"steps: [{tests: [a], command: 'true'}]":           "either tests or a command",
		"steps: [{tests: [a], night: X=1}]":                "field night not found",
		"steps: [{tests: [a/a_test.go]}], needs: [a-disk]": `"a-disk" is not defined`,
	} {
		write(t, planFile, "shards: [{name: s, "+fields+"}]")
		_, err := readPlan()
		require.ErrorContains(t, err, message)
	}

	write(t, planFile, "shards: [{name: s, steps: [{tests: [a]}]}]")
	write(t, "a/hidden_test.go", "//go:build other\n\n"+testHeader+"func TestHidden(t *testing.T) {}\n")
	_, err := readPlan()
	require.ErrorContains(t, err, "TestHidden is in no shard")
}

func TestARunResumesWithTheShardsThatHaveNotPassedOnThisTree(t *testing.T) {
	enterRepository(t, `shards:
- {name: a, steps: [{command: echo a >>ran}]}
- {name: a-more, steps: [{command: test -e fix}, {command: echo more >>ran}]}
- {name: ab, steps: [{command: echo ab >>ran}]}`)
	out, ran, err := verify(t, "a")
	require.ErrorContains(t, err, "1 of 2 shards have not passed")
	require.Equal(t, "a more", ran)
	require.Regexp(t, `(?m)^a +passed .* [0-9a-f]{8}\na-more +failed `, out)

	_, ran, err = verify(t)
	require.Error(t, err)
	require.Equal(t, "more ab", ran)

	write(t, "fix", "")
	_, ran, err = verify(t, "-results")
	require.ErrorContains(t, err, "3 of 3 shards have not passed")
	require.Empty(t, ran)
	_, ran, err = verify(t)
	require.NoError(t, err)
	require.Equal(t, "more a ab", ran)

	_, ran, err = verify(t, "-again", "ab")
	require.NoError(t, err)
	require.Equal(t, "ab", ran)
	_, _, err = verify(t, "b")
	require.ErrorContains(t, err, `no shard is called "b"; there are: a a-more ab`)
}

func TestAShardThatWasSkippedOrEditedDoesNotCountAsPassed(t *testing.T) {
	enterRepository(t, `
needs: {disk: {check: 'false', reason: it needs a disk}}
shards:
- {name: a, needs: [disk], steps: [{command: echo a >>ran}]}
- {name: b, steps: [{command: echo >>go.mod}]}`)
	out, ran, err := verify(t)
	require.ErrorContains(t, err, "2 of 2 shards have not passed")
	require.Empty(t, ran)
	require.Regexp(t, `a +skipped .*\n +it needs a disk\nb .*edited during the run`, out)
}

func TestTheNightHasLargerCountsAndAnotherSeed(t *testing.T) {
	enterRepository(t, "shards: [{name: a, steps: [{env: N=2 M=3, nightly: N=20, command: printenv N M TEST_SEED >ran}]}]")
	_, ran, err := verify(t)
	require.NoError(t, err)
	require.Equal(t, "2 3 1", ran)
	_, ran, err = verify(t, "-nightly")
	require.NoError(t, err)
	require.Regexp(t, `^20 3 \d{9}$`, ran)
	t.Setenv("TEST_SEED", "7")
	_, ran, err = verify(t)
	require.NoError(t, err)
	require.Equal(t, "2 3 7", ran)
}

func TestAShardPassesOnlyIfEachOfItsTestsHasAGoodResult(t *testing.T) {
	enterRepository(t, `
ci: {steps: [{tests: ['a:Bad']}]}
shards:
- {name: good, steps: [{tests: [a], except: ['a:Bad']}]}
- {name: silent, steps: [{tests: ['a:Bad'], flags: -skip Bad}]}`)
	write(t, "a/a_test.go", testHeader+
		"func TestGood(t *testing.T) {}\nfunc TestBad(t *testing.T) { t.Fail() }\nfunc TestBucket(t *testing.T) { t.Skip(`no bucket`) }\n")
	out, _, err := verify(t)
	require.Error(t, err)
	require.Regexp(t, `good +passed .*\n +a TestBucket was skipped: .*no bucket\nsilent +failed .*\n +a TestBad did not run`, out)

	out, _, err = verify(t, "-ci")
	require.ErrorContains(t, err, "a TestBad failed")
	require.Regexp(t, `Left to make verify:\n +good *\n +silent`, out)
}

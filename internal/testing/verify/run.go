package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// runner runs shards one after another.
type runner struct {
	plan    *plan
	out     io.Writer
	dir     string // holds the results and logs
	version string // of the tree at the start; see treeVersion
	seed    string
	nightly bool
}

// runShards runs the shards that have not passed on this tree, or with again all. Those that passed on another tree come last, so
// that a run that is resumed after a fix goes on where it stopped.
func (r *runner) runShards(shards []*shard, again bool) error {
	var first, last []*shard
	for _, s := range shards {
		saved := r.load(s)
		switch {
		case saved.Result != passed:
			first = append(first, s)
		case again || !r.isCurrent(saved):
			last = append(last, s)
		}
	}
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return err
	}
	for _, s := range slices.Concat(first, last) {
		if err := r.runAndSave(s); err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) runAndSave(s *shard) error {
	printf(r.out, "\n== %s, began at %s: %s\n", s.Name, time.Now().Format(time.TimeOnly), s.About)
	log, err := os.Create(r.file(s, ".log"))
	if err != nil {
		return err
	}
	o := r.runShard(s, io.MultiWriter(r.out, log))
	if err := log.Close(); err != nil {
		return err
	}
	o.Seed = r.seed
	o.Version = r.version
	after, err := treeVersion()
	if err != nil {
		return err
	}
	if after != r.version { // the binary and the tests may be of different trees
		o.Version += " (edited during the run)"
	}
	printf(r.out, "== %s %s\n", s.Name, o.Result)
	return r.save(s, o)
}

func (r *runner) runCI() error {
	printf(r.out, "Left to make verify:\n")
	for _, s := range r.plan.Shards {
		printf(r.out, "  %-22s %s\n", s.Name, s.About)
	}
	printf(r.out, "\n")
	o := r.runShard(r.plan.CI, r.out)
	if o.Result != passed {
		return fmt.Errorf("%s: %s", o.Result, strings.Join(o.Notes, "\n"))
	}
	return nil
}

// runShard runs every step, also after one has failed.
func (r *runner) runShard(s *shard, out io.Writer) outcome {
	for _, name := range s.Needs {
		need := r.plan.Needs[name]
		if shell(out, need.Check).Run() != nil {
			return outcome{Result: skipped, Notes: []string{need.Reason}}
		}
	}
	if err := installPeers(s, out); err != nil {
		return outcome{Result: failed, Notes: []string{"interop/setup.sh: " + err.Error()}}
	}
	o := outcome{Result: passed}
	began := time.Now()
	for _, step := range s.Steps {
		skips, err := r.runStep(step, out)
		o.Notes = append(o.Notes, skips...)
		if err != nil {
			o.Result = failed
			o.Notes = append(o.Notes, strings.Split(err.Error(), "\n")...)
		}
	}
	o.Minutes = time.Since(began).Minutes()
	return o
}

func installPeers(s *shard, out io.Writer) error {
	for _, peer := range s.Peers {
		if err := shell(out, `interop/setup.sh peers "$1"`, peer).Run(); err != nil {
			return err
		}
	}
	for t := range testsOf(s) {
		if t.module() == interop {
			return shell(out, "interop/setup.sh").Run()
		}
	}
	return nil
}

// runStep returns a line for each test that skipped itself.
func (r *runner) runStep(s *step, out io.Writer) (skips []string, err error) {
	script := fmt.Sprintf("set -a\nTEST_WHOLE=1 TEST_SEED=%s RAPID_SEED=$TEST_SEED %s\n", r.seed, s.Env)
	timeout := "45m" // only ends a test that hangs
	if r.nightly {
		script += s.Nightly + "\n"
		timeout = "5h"
	}
	if s.Command != "" {
		if err := shell(out, script+s.Command).Run(); err != nil {
			return nil, fmt.Errorf("%s: %w", s.Command, err)
		}
		return nil, nil
	}

	flags := s.Flags
	if s.Race {
		script += "CGO_ENABLED=1\n"
		flags += ` -race -exec "'$PWD/scripts/timed-exec.sh' '$PWD/scripts/race-exec.sh'"`
	}
	script += fmt.Sprintf(`exec go -C %s test -json -count=1 -tags %s -timeout %s -exec "'$PWD/scripts/timed-exec.sh'" %s "$@"`,
		s.selected[0].module(), buildTags, timeout, flags)
	return runTests(shell(out, script, s.selection()...), s.selected, out)
}

// selection returns the arguments that make `go test` run the step's tests. It names the shorter list, since all names together
// would exceed the limit of an argument.
func (s *step) selection() []string {
	args := []string{"-run", pattern(s.selected)}
	if len(s.others) < len(s.selected) {
		args = []string{"-skip", pattern(s.others)}
	}
	for _, t := range s.selected {
		if !slices.Contains(args, t.importPath()) {
			args = append(args, t.importPath())
		}
	}
	return args
}

func pattern(tests []test) string {
	var names []string
	for _, t := range tests {
		names = append(names, t.name)
	}
	return "^(" + strings.Join(names, "|") + ")$"
}

// runTests runs `go test -json`, and fails unless each of the tests has passed or skipped itself.
func runTests(goTest *exec.Cmd, tests []test, out io.Writer) (skips []string, err error) {
	goTest.Stdout = nil
	events, err := goTest.StdoutPipe()
	if err != nil {
		return nil, err
	}
	goTest.Stderr = goTest.Stdout
	if err := goTest.Start(); err != nil {
		return nil, err
	}
	report := newReport(out)
	readErr := report.read(events)
	exitErr := goTest.Wait()
	report.printTimes()
	if err := report.printFailures(); err != nil {
		return report.skips(), err
	}
	if err := errors.Join(readErr, exitErr); err != nil {
		return nil, fmt.Errorf("go test: %w", err)
	}
	return report.skips(), report.checkRan(tests)
}

func shell(out io.Writer, script string, args ...string) *exec.Cmd {
	command := exec.Command("bash", append([]string{"-euo", "pipefail", "-c", script, "bash"}, args...)...)
	command.Stdout = out
	command.Stderr = out
	return command
}

func (r *runner) file(s *shard, extension string) string {
	return filepath.Join(r.dir, s.Name+extension)
}

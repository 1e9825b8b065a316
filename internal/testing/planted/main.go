// Planted proves that tests can fail. It compiles each mistake into the code with `go test -overlay`, and fails unless the tests that
// the mistake names notice it. The source files are not changed. Run it at the top of the repository:
//
//	go run ./internal/testing/planted [PREFIX ...]
//
// A prefix selects the mistakes whose SUBJECT/NAME begins with it. A mistake is a file testdata/SUBJECT/NAME.txt:
//
//	What goes wrong, in a sentence.
//
//	test: DIRECTORY PATTERN [VARIABLE=VALUE ...]
//	-- FILE --
//	a text that occurs once in that file
//	-- becomes --
//	its replacement
//
// It may have several tests, each of which must fail, and several edits. The tests run with TEST_WHOLE=1. Other shards show that
// they pass without the mistake, so a variable may only narrow what a test runs.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "planted:", err)
		os.Exit(1)
	}
}

func run(prefixes []string) error {
	all, err := readMistakes(os.DirFS("."))
	if err != nil {
		return err
	}
	chosen, err := choose(all, prefixes)
	if err != nil {
		return err
	}
	var failed []string
	for _, m := range chosen {
		began := time.Now()
		evidence, err := m.plant()
		if err != nil {
			fmt.Printf("FAILED   %s: %v\n", m.name, err)
			failed = append(failed, m.name)
			continue
		}
		fmt.Printf("noticed  %s (%.0f s)\n%s", m.name, time.Since(began).Seconds(), evidence)
	}
	fmt.Printf("%d of %d mistakes were noticed\n", len(chosen)-len(failed), len(chosen))
	if len(failed) > 0 {
		return fmt.Errorf("failed: %s", strings.Join(failed, " "))
	}
	return nil
}

func choose(all []mistake, prefixes []string) ([]mistake, error) {
	if len(prefixes) == 0 {
		prefixes = []string{""}
	}
	var chosen []mistake
	for _, prefix := range prefixes {
		matching := slices.DeleteFunc(slices.Clone(all), func(m mistake) bool { return !strings.HasPrefix(m.name, prefix) })
		if len(matching) == 0 {
			return nil, fmt.Errorf("no file matches %s/%s*", mistakesDir, prefix)
		}
		chosen = append(chosen, matching...)
	}
	return chosen, nil
}

// plant runs the tests on the changed code, and returns the beginning of each failure.
func (m mistake) plant() (evidence string, err error) {
	changed, err := m.apply(os.DirFS("."))
	if err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp("", "planted")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	overlay, err := writeOverlay(dir, changed)
	if err != nil {
		return "", err
	}
	for _, t := range m.tests {
		command := exec.Command("go", "test", "-overlay", overlay, "-count=1", "-failfast", "-timeout=15m", "-run", t.pattern, "./"+t.dir)
		command.Env = slices.Concat(os.Environ(), []string{"TEST_WHOLE=1", "RAPID_NOFAILFILE=true"}, t.env)
		output, exit := command.CombinedOutput()
		failure, err := judge(string(output), exit)
		if err != nil {
			return "", fmt.Errorf("%s %s: %w", t.dir, t.pattern, err)
		}
		evidence += failure
	}
	return evidence, nil
}

// writeOverlay returns the name of a file for the flag -overlay.
func writeOverlay(dir string, changed map[string]string) (string, error) {
	replace := map[string]string{}
	for file, source := range changed {
		replace[file] = filepath.Join(dir, fmt.Sprint(len(replace), ".go"))
		if err := os.WriteFile(replace[file], []byte(source), 0o600); err != nil {
			return "", err
		}
	}
	encoded, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, encoded, 0o600)
}

// failureStart matches the first lines of a failed test or of a panic.
var failureStart = regexp.MustCompile(`(?m)^(--- FAIL: |panic: )(.*\n){1,8}`)

// judge returns the beginning of a test's failure. A change that does not compile proves nothing, nor does a timeout, which a busy
// machine can cause.
func judge(output string, exit error) (failure string, err error) {
	failure = failureStart.FindString(output)
	switch {
	case exit == nil:
		return "", fmt.Errorf("no test noticed the mistake:\n%s", output)
	case failure == "" || strings.Contains(output, "panic: test timed out"):
		return "", fmt.Errorf("the tests did not run to their end: %w\n%s", exit, output)
	}
	return failure, nil
}

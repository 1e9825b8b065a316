package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// event is a line of `go test -json`.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64 // seconds
}

// name identifies a test, or a package if test is empty.
type name struct{ pkg, test string }

func (n name) String() string {
	return strings.TrimSpace(strings.TrimPrefix(n.pkg, modulePath+"/") + " " + n.test)
}

type result struct {
	name    name
	action  string // pass, fail or skip; empty for one that never ended
	seconds float64
	cpu     float64 // seconds; only of a package
	output  []string
}

// report collects the events of a run of `go test`. It prints each package's result as it ends, and whatever the go command says.
type report struct {
	out     io.Writer
	results map[name]*result
}

func newReport(out io.Writer) *report {
	return &report{out: out, results: map[name]*result{}}
}

func (r *report) read(in io.Reader) error {
	lines := bufio.NewReader(in)
	for {
		line, err := lines.ReadBytes('\n')
		var e event
		switch {
		case json.Unmarshal(line, &e) != nil:
			printf(r.out, "%s", line)
		case e.Package == "": // the compiler's
			printf(r.out, "%s", e.Output)
		default:
			r.add(e)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func (r *report) add(e event) {
	var user, system float64
	if _, err := fmt.Sscanf(e.Output, "processor seconds: %f %f", &user, &system); err == nil {
		r.resultOf(name{pkg: e.Package}).cpu = user + system
		return
	}
	result := r.resultOf(name{e.Package, e.Test})
	switch e.Action {
	case "output":
		if strings.HasPrefix(e.Output, "ok  \t") || strings.HasPrefix(e.Output, "FAIL\t") {
			printf(r.out, "%s", e.Output)
		}
		if !strings.HasPrefix(e.Output, "=== ") {
			result.output = append(result.output, e.Output)
		}
	case "pass", "skip", "fail":
		result.seconds = e.Elapsed
		if result.action != "fail" { // with -count, a test has several results
			result.action = e.Action
		}
	}
}

func (r *report) resultOf(n name) *result {
	if r.results[n] == nil {
		r.results[n] = &result{name: n}
	}
	return r.results[n]
}

func (r *report) sorted() []*result {
	return slices.SortedFunc(maps.Values(r.results), func(a, b *result) int { return cmp.Compare(a.name.String(), b.name.String()) })
}

// printTimes lists the slow packages and tests, the slowest first.
func (r *report) printTimes() {
	const slowSeconds = 5
	results := r.sorted()
	slices.SortStableFunc(results, func(a, b *result) int { return cmp.Compare(b.seconds, a.seconds) })
	for _, result := range results {
		switch {
		case result.seconds < slowSeconds:
			return
		case result.name.test == "":
			printf(r.out, "%6.0f s  %s, with %.0f s of processor time\n", result.seconds, result.name, result.cpu)
		default:
			printf(r.out, "%6.0f s  %s\n", result.seconds, result.name)
		}
	}
}

// printFailures prints the output of the tests and packages that failed or never ended. Its error names them.
func (r *report) printFailures() error {
	var failures []error
	for _, result := range r.sorted() {
		if result.action == "fail" || result.action == "" {
			printf(r.out, "== %s\n%s", result.name, strings.Join(result.output, ""))
			failures = append(failures, fmt.Errorf("%s failed", result.name))
		}
	}
	return errors.Join(failures...)
}

// skips returns a line for each test that skipped itself.
func (r *report) skips() []string {
	var lines []string
	for _, result := range r.sorted() {
		if result.action != "skip" {
			continue
		}
		reason := ""
		if len(result.output) > 1 {
			reason = result.output[len(result.output)-2] // the last line is "--- SKIP"
		}
		lines = append(lines, fmt.Sprintf("%s was skipped: %s", result.name, strings.TrimSpace(reason)))
	}
	return lines
}

// checkRan fails for each test without a result, such as one that its TestMain leaves out.
func (r *report) checkRan(tests []test) error {
	var missing []error
	for _, t := range tests {
		n := name{t.importPath(), t.name}
		if r.results[n] == nil {
			missing = append(missing, fmt.Errorf("%s did not run", n))
		}
	}
	return errors.Join(missing...)
}

package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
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

type result struct {
	passed  bool // or skipped; false for one that never ended
	seconds float64
	cpu     float64 // seconds; only of a package
}

// report collects the events of one or more runs of `go test`.
type report struct {
	out     io.Writer
	verbose string
	results map[name]result
	output  []event
	// errors has what the compiler printed, and any line that is no event.
	errors strings.Builder
	failed bool // a build has failed, or a line was no event
}

func newReport(out io.Writer, verbose string) *report {
	return &report{out: out, verbose: verbose, results: map[name]result{}}
}

func (r *report) read(in io.Reader) error {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		var e event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			r.errors.WriteString(lines.Text() + "\n")
			r.failed = true
			continue
		}
		r.add(e)
	}
	if lines.Err() == nil && len(r.results) == 0 && !r.failed {
		return errors.New("no package was tested")
	}
	return lines.Err()
}

func (r *report) add(e event) {
	of := name{e.Package, e.Test}
	switch e.Action {
	case "build-output":
		r.errors.WriteString(e.Output)
	case "build-fail":
		r.failed = true
	case "start", "run":
		r.results[of] = result{}
	case "output":
		r.addOutput(e)
	case "pass", "skip", "fail":
		r.results[of] = result{passed: e.Action != "fail", seconds: e.Elapsed, cpu: r.results[of].cpu}
	}
}

func (r *report) addOutput(e event) {
	var user, system float64
	if _, err := fmt.Sscanf(e.Output, "processor seconds: %f %f", &user, &system); err == nil {
		r.results[name{pkg: e.Package}] = result{cpu: user + system}
		return
	}
	if strings.HasPrefix(e.Output, "=== ") {
		return
	}
	isVerdict := strings.HasPrefix(e.Output, "ok  \t") || strings.HasPrefix(e.Output, "FAIL\t")
	if isVerdict || path.Base(e.Package) == r.verbose {
		r.printf("%s", e.Output)
	}
	r.output = append(r.output, e)
}

func (r *report) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(r.out, format, args...) // the exit code does not depend on it
}

// printTimes lists the slowest tests, and all packages with the most processor time first.
func (r *report) printTimes(limit int) {
	var tests, packages []name
	for _, n := range slices.SortedFunc(maps.Keys(r.results), r.slowestFirst) {
		switch {
		case n.test == "" && r.results[n].seconds > 0:
			packages = append(packages, n)
		case n.test != "" && len(tests) < limit:
			tests = append(tests, n)
		}
	}
	r.printf("\n%8s  test\n", "seconds")
	for _, n := range tests {
		r.printf("%8.0f  %s %s\n", r.results[n].seconds, path.Base(n.pkg), n.test)
	}
	r.printf("\n%8s %8s  package\n", "seconds", "CPU")
	var cpu float64
	for _, n := range packages {
		r.printf("%8.0f %8.0f  %s\n", r.results[n].seconds, r.results[n].cpu, path.Base(n.pkg))
		cpu += r.results[n].cpu
	}
	r.printf("%17.0f  in all, without compiling and linking\n", cpu)
}

func (r *report) slowestFirst(a, b name) int {
	x, y := r.results[a], r.results[b]
	return cmp.Or(cmp.Compare(y.cpu, x.cpu), cmp.Compare(y.seconds, x.seconds), cmp.Compare(a.pkg, b.pkg), cmp.Compare(a.test, b.test))
}

// failures returns the output of the tests that failed or never ended, that of their packages, and the errors of the go command.
// It is empty if all passed.
func (r *report) failures() string {
	byName := map[name][]string{}
	for _, e := range r.output {
		of := name{e.Package, e.Test}
		byName[of] = append(byName[of], e.Output)
	}
	var text, summary strings.Builder
	for _, n := range slices.SortedFunc(maps.Keys(r.results), byPackageAndTest) {
		if r.results[n].passed {
			continue
		}
		title := strings.TrimSpace(path.Base(n.pkg) + " " + n.test)
		text.WriteString("== " + title + "\n" + strings.Join(byName[n], ""))
		summary.WriteString("FAILED: " + title + "\n")
	}
	if r.failed {
		text.WriteString(r.errors.String())
		summary.WriteString("FAILED: go test\n")
	}
	return text.String() + summary.String()
}

func byPackageAndTest(a, b name) int {
	return cmp.Or(cmp.Compare(a.pkg, b.pkg), cmp.Compare(a.test, b.test))
}

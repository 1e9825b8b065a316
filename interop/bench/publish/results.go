package main

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/interop/bench/figure"
)

// results reads the benchmarks of a directory as a template asks for them. Its exported names are for templates.
type results struct {
	// Conditions has the highest load among the benchmarks that were read so far.
	Conditions conditions

	dir     string
	figures map[string]map[figure.Key][]float64 // by benchmark
	outputs map[string]string                   // by benchmark
	charts  map[string]drawing
}

type drawing interface{ svg() string }

// load reads a benchmark, unless it has been read.
func (r *results) load(benchmark string) (err error) {
	if r.figures[benchmark] != nil {
		return nil
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s cannot be published: %w", benchmark, err)
		}
	}()
	c, err := readConditions(r.dir, benchmark)
	if err != nil {
		return fmt.Errorf("it has not run to its end: %w", err)
	}
	if err := c.check(); err != nil {
		return err
	}
	if len(r.figures) > 0 && !c.isComparableTo(r.Conditions) {
		return fmt.Errorf("it is of commit %s on %s, but others are of %s on %s", c.Commit, c.Machine, r.Conditions.Commit, r.Conditions.Machine)
	}
	c.OthersPercent = max(c.OthersPercent, r.Conditions.OthersPercent)
	c.StealPercent = max(c.StealPercent, r.Conditions.StealPercent)
	r.Conditions = c
	output, err := os.ReadFile(filepath.Join(r.dir, benchmark+".txt"))
	if err != nil {
		return err
	}
	r.outputs[benchmark] = string(output)
	r.figures[benchmark], err = figure.Parse(string(output))
	return err
}

// spread is the median of some rounds, and their range.
type spread struct{ median, least, most float64 }

// rounds takes the name of a figure as "BENCHMARK: WHAT". It returns at least one value, in the order of their measurement.
func (r *results) rounds(name, system string) ([]float64, error) {
	benchmark, what, _ := strings.Cut(name, ": ")
	if err := r.load(benchmark); err != nil {
		return nil, err
	}
	rounds := r.figures[benchmark][figure.Key{What: what, System: system}]
	if len(rounds) == 0 {
		return nil, fmt.Errorf("%s has not measured %q on %q", benchmark, what, system)
	}
	return rounds, nil
}

func (r *results) find(name, system string) (spread, error) {
	rounds, err := r.rounds(name, system)
	if err != nil {
		return spread{}, err
	}
	rounds = slices.Sorted(slices.Values(rounds))
	n := len(rounds)
	return spread{median: (rounds[n/2] + rounds[(n-1)/2]) / 2, least: rounds[0], most: rounds[n-1]}, nil
}

// Measured lists what a benchmark has measured on a system, in the order of its output.
func (r *results) Measured(benchmark, system string) ([]string, error) {
	if err := r.load(benchmark); err != nil {
		return nil, err
	}
	var measured []string
	for key := range r.figures[benchmark] {
		if key.System == system {
			measured = append(measured, key.What)
		}
	}
	if len(measured) == 0 {
		return nil, fmt.Errorf("%s has measured nothing on %q", benchmark, system)
	}
	position := func(what string) int { return strings.Index(r.outputs[benchmark], "\t"+what+"\t"+system+"\t") }
	slices.SortFunc(measured, func(a, b string) int { return position(a) - position(b) })
	return measured, nil
}

// Cells returns a cell of a Markdown table for each system: the median, and the range if the rounds differ.
func (r *results) Cells(name string, systems ...string) (string, error) {
	var cells []string
	for _, system := range systems {
		s, err := r.find(name, system)
		if err != nil {
			return "", err
		}
		cell := number(s.median)
		if number(s.least) != number(s.most) {
			cell += fmt.Sprintf(" (%s–%s)", number(s.least), number(s.most))
		}
		cells = append(cells, cell)
	}
	return strings.Join(cells, " | "), nil
}

// Ratio divides the median of one system by that of another. It is bold if it is below 1.
func (r *results) Ratio(name, dividend, divisor string) (string, error) {
	a, dividendErr := r.find(name, dividend)
	b, divisorErr := r.find(name, divisor)
	if err := errors.Join(dividendErr, divisorErr); err != nil {
		return "", err
	}
	if b.median == 0 {
		return "", fmt.Errorf("%s is 0 on %q", name, divisor)
	}
	ratio := number(a.median / b.median)
	if strings.HasPrefix(ratio, "0") {
		return "**" + ratio + "**", nil
	}
	return ratio, nil
}

// Chart begins docs/charts/FILE.svg.
func (r *results) Chart(file, title string) *chart {
	c := &chart{title: title}
	r.charts[file] = c
	return c
}

// Timeline begins docs/charts/FILE.svg.
func (r *results) Timeline(file, title string, phases ...string) *timeline {
	t := &timeline{title: title, phases: phases}
	r.charts[file] = t
	return t
}

// Line adds all rounds of a figure to a timeline, and returns no text.
func (r *results) Line(t *timeline, label, name, system string) (string, error) {
	values, err := r.rounds(name, system)
	t.lines = append(t.lines, series{label: label, values: values})
	return "", err
}

// Bar adds a median to a chart, and returns no text.
func (r *results) Bar(c *chart, group, label, name, system string) (string, error) {
	s, err := r.find(name, system)
	c.bars = append(c.bars, bar{group: group, label: label, value: s.median})
	return "", err
}

// number rounds to two significant digits, since repeated runs agree in no more.
func number(value float64) string {
	if value < 0 {
		return "-" + number(-value)
	}
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(value, 'e', 1, 64), 64) // the text is valid
	if rounded > 0 && rounded < 10 {
		return fmt.Sprintf("%#.2g", rounded)
	}
	digits := strconv.FormatFloat(math.Round(rounded), 'f', 0, 64)
	for at := len(digits) - 3; at > 0; at -= 3 {
		digits = digits[:at] + "," + digits[at:]
	}
	return digits
}

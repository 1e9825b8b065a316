package docsteps

import (
	"regexp"
	"slices"
	"strings"
)

// Kind says what a [Step] asks for.
type Kind int

// The kinds of step. Those that the reader does not see are HTML comments on a line of their own.
const (
	Shell  Kind = iota // a line of a console block that begins with "$ "
	Python             // a python block; a text block right after it is its output
	Go                 // a go block with a whole program, and its output likewise
	Setup              // <!-- run: COMMAND -->, whose output is not shown
	Stop               // <!-- stop the server -->
	Kill               // <!-- kill the server -->
	Start              // <!-- start the server -->
)

// notRun stands on the line before a block that cannot run against a single local server.
const notRun = "<!-- not run -->"

// Step is something that a page does, with the output that the page shows for it.
type Step struct {
	Kind   Kind
	Code   string
	Output []string
	// Line is the number of lines of the page before Output, or before the place where it belongs.
	Line int
}

// Steps returns the steps of a page, given as its lines.
func Steps(lines []string) []Step {
	var steps []Step
	for i := 0; i < len(lines); i++ {
		line := lines[i]
		command, isSetup := strings.CutPrefix(line, "<!-- run: ")
		switch {
		case isSetup:
			steps = append(steps, Step{Kind: Setup, Code: strings.TrimSuffix(command, " -->"), Line: i})
		case line == "<!-- stop the server -->":
			steps = append(steps, Step{Kind: Stop, Line: i})
		case line == "<!-- kill the server -->":
			steps = append(steps, Step{Kind: Kill, Line: i})
		case line == "<!-- start the server -->":
			steps = append(steps, Step{Kind: Start, Line: i})
		case strings.HasPrefix(line, "```"):
			end := until(lines, i+1, "```")
			if i == 0 || lines[i-1] != notRun {
				steps = append(steps, blockSteps(lines, i, end)...)
			}
			i = end
		}
	}
	return steps
}

// until returns the index of the first line from start on that equals text, or the number of lines.
func until(lines []string, start int, text string) int {
	found := slices.Index(lines[start:], text)
	if found < 0 {
		return len(lines)
	}
	return start + found
}

// blockSteps returns the steps of the block between the fences at open and end.
func blockSteps(lines []string, open, end int) []Step {
	switch lines[open] {
	case "```console":
		return commands(lines[:end], open+1)
	case "```python":
		return []Step{program(Python, lines, open, end)}
	case "```go":
		return []Step{program(Go, lines, open, end)}
	}
	return nil
}

// program returns the step of a block that runs whole.
func program(kind Kind, lines []string, open, end int) Step {
	step := Step{Kind: kind, Code: strings.Join(lines[open+1:end], "\n"), Line: end + 1}
	if end+2 < len(lines) && lines[end+2] == "```text" {
		step.Line = end + 3
		step.Output = lines[step.Line:until(lines, step.Line, "```")]
	}
	return step
}

// commands splits the lines from i on into commands and their output. A command goes on after \ or |, and through a here-document
// that ends with END.
func commands(lines []string, i int) []Step {
	var steps []Step
	for i < len(lines) {
		first := i
		for i+1 < len(lines) && (strings.HasSuffix(lines[i], `\`) || strings.HasSuffix(lines[i], "|")) {
			i++
		}
		if strings.Contains(lines[i], "<<'END'") {
			i = min(until(lines, i, "END"), len(lines)-1)
		}
		i++
		step := Step{Kind: Shell, Code: strings.TrimPrefix(strings.Join(lines[first:i], "\n"), "$ "), Line: i}
		for i < len(lines) && !strings.HasPrefix(lines[i], "$ ") {
			i++
		}
		step.Output = lines[step.Line:i]
		steps = append(steps, step)
	}
	return steps
}

// varying matches what differs from run to run: ids, checksums, times, durations, sizes and rates.
var varying = regexp.MustCompile(`(_kafka_)?[\w-]{22}|\b[0-9a-f]{8}\b|(entry|producer) \d+|\d{4}-\d\d-\d\d[T ]\d\d:\d\d[\d:.]*Z?|\b1\d{12}\b|` +
	`\b(\d+m)?\d[\d.,]* ?(ns|µs|ms|s|B|KiB|MiB|GiB|files?|rows/s)\b`)

// Shows reports whether shown is what a page may show for the lines that were printed. Spacing and values that differ from run
// to run are ignored, and a line "..." stands for any number of lines.
func Shows(shown, printed []string) bool {
	if len(shown) == 0 {
		return len(printed) == 0
	}
	if shown[0] == "..." {
		return Shows(shown[1:], printed) || (len(printed) > 0 && Shows(shown, printed[1:]))
	}
	return len(printed) > 0 && stable(shown[0]) == stable(printed[0]) && Shows(shown[1:], printed[1:])
}

func stable(line string) string {
	return varying.ReplaceAllString(strings.Join(strings.Fields(line), " "), "*")
}

// Package figure passes measurements from a benchmark to the command publish, as lines of the benchmark's output.
// peers/bench/rig.py prints the same lines.
package figure

import (
	"fmt"
	"math"
	"os"
	"regexp"
	"strconv"
)

// Variable is set in the environment of a benchmark whose figures are wanted.
const Variable = "BENCH_FIGURES"

// Key says what was measured, and on which system.
type Key struct{ What, System string }

// Add reports the value of one round.
func Add(what, system string, value float64) {
	if os.Getenv(Variable) != "" {
		fmt.Printf("figure\t%s\t%s\t%g\n", what, system, value)
	}
}

// line may follow the name that go test prints before a benchmark.
var line = regexp.MustCompile(`figure\t(.*)\t(.*)\t(.*)`)

// Parse returns the rounds of each figure in a benchmark's output. It fails if a value is not a finite number.
func Parse(output string) (map[Key][]float64, error) {
	rounds := map[Key][]float64{}
	for _, fields := range line.FindAllStringSubmatch(output, -1) {
		value, err := strconv.ParseFloat(fields[3], 64)
		if err != nil || math.IsNaN(value) || math.IsInf(value, 0) {
			return nil, fmt.Errorf("%q has no finite number", fields[0])
		}
		key := Key{What: fields[1], System: fields[2]}
		rounds[key] = append(rounds[key], value)
	}
	return rounds, nil
}

// Package nightly divides tests between the checks of each change and `make nightly`, which sets NIGHTLY=1.
//
// A long sweep runs whole at night. On a change it runs a random sample, which differs each time; a test that fails prints the
// SAMPLE_SEED that selects the same sample again.
package nightly

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Running reports whether this is the night's run.
func Running() bool { return os.Getenv("NIGHTLY") != "" }

// Only skips a test outside the night's run.
func Only(t testing.TB) {
	t.Helper()
	if !Running() {
		t.Skip("runs in make nightly, or with NIGHTLY=1")
	}
}

// Count returns how many rounds a test runs: whole at night, and otherwise quick.
func Count[N ~int | ~uint64](quick, whole N) N {
	if Running() {
		return whole
	}
	return quick
}

// Sample selects cases of a sweep. It is for one goroutine.
type Sample struct {
	random *rand.Rand
	oneIn  int
	asked  int
	chosen int // the position of the selected case in the current group
}

// NewSample returns a sample that selects all cases at night, and otherwise one of each oneIn consecutive cases. So a sweep with at
// least that many cases never runs empty, and each of its parts is reached.
func NewSample(t testing.TB, oneIn int) *Sample {
	t.Helper()
	seed := rand.Uint64()
	if text := os.Getenv("SAMPLE_SEED"); text != "" {
		var err error
		seed, err = strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("SAMPLE_SEED: %v", err)
		}
	}
	t.Cleanup(func() {
		if t.Failed() && !Running() {
			t.Logf("SAMPLE_SEED=%d selects the same cases again", seed)
		}
	})
	return &Sample{random: rand.New(rand.NewPCG(seed, 0)), oneIn: Count(oneIn, 1)}
}

// Omits reports whether the next case of the sweep is left out.
func (s *Sample) Omits() bool {
	position := s.asked % s.oneIn
	if position == 0 {
		s.chosen = s.random.IntN(s.oneIn)
	}
	s.asked++
	return position != s.chosen
}

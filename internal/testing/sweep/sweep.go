// Package sweep sets the size and the seed of tests that try many cases.
//
// By default a long sweep runs a sample of its cases, which is the same each time. `make verify` sets TEST_WHOLE=1, which runs all
// of them. `make nightly` also sets a new TEST_SEED.
package sweep

import (
	"iter"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Whole reports whether sweeps run all their cases.
func Whole() bool { return os.Getenv("TEST_WHOLE") != "" }

// OnlyWhole skips a test that is too long for `make test` and has no smaller form.
func OnlyWhole(t testing.TB) {
	t.Helper()
	if !Whole() {
		t.Skip("runs in make verify, or with TEST_WHOLE=1")
	}
}

// Count returns how many rounds a test runs: whole if sweeps run whole, and otherwise quick.
func Count[N ~int | ~uint64](quick, whole N) N {
	if Whole() {
		return whole
	}
	return quick
}

// Seed returns the seed for a test's random choices: TEST_SEED, or else 1. A test that fails prints it.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed := uint64(1)
	if text := os.Getenv("TEST_SEED"); text != "" {
		var err error
		seed, err = strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("TEST_SEED: %v", err)
		}
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("TEST_SEED=%d makes the same random choices again", seed)
		}
	})
	return seed
}

// Seeds yields n consecutive seeds, beginning with [Seed]. So TEST_SEED set to one of them runs its case first.
func Seeds(t testing.TB, n int) iter.Seq[uint64] {
	t.Helper()
	first := Seed(t)
	return func(yield func(uint64) bool) {
		for i := range uint64(n) {
			if !yield(first + i) {
				return
			}
		}
	}
}

// Sample selects cases of a sweep. It is for one goroutine.
type Sample struct {
	random *rand.Rand
	oneIn  int
	asked  int
	chosen int // the position of the selected case in the current group
}

// NewSample returns a sample that selects all cases if sweeps run whole, and otherwise one of each oneIn consecutive cases. So a
// sweep with at least that many cases never runs empty, and each of its parts is reached.
func NewSample(t testing.TB, oneIn int) *Sample {
	t.Helper()
	return &Sample{random: rand.New(rand.NewPCG(Seed(t), 0)), oneIn: Count(oneIn, 1)}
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

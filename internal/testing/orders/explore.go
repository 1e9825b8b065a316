package orders

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// maxSampledFaults is the number of faults at which a sample begins again.
const maxSampledFaults = 6

// Scene sets processes up, runs their steps, and checks the outcome. It runs in a bubble of package synctest, and must make the same
// steps in every run. In a simulation all runs share its bubble.
type Scene func(*World)

// Bound says which schedules of a scene are run.
type Bound struct {
	// Faults is the number up to which every schedule is run.
	Faults int
	// Samples is the number of further, random schedules, with up to six faults.
	Samples int
}

// DefaultBound is a few samples in `make test`, and every schedule with up to two faults if sweeps run whole.
func DefaultBound() Bound { return Bound{Faults: sweep.Count(0, 2), Samples: sweep.Count(10, 500)} }

// Report is the outcome of [Search].
type Report struct {
	// Enumerated and Sampled count the schedules that were run.
	Enumerated, Sampled int
	// Diverged counts the runs that did not make every request that their schedule names. Go's scheduler, select and maps can
	// change the order of a process's own requests.
	Diverged int
	// Failures are the failures of the first run that had any, and Schedule is that run's.
	Failures []string
	Schedule Schedule

	failed *World
}

// Explore fails a test if a schedule within a bound breaks a promise of the scene. If TEST_SCHEDULE is set, it runs that schedule
// alone, and prints every request. TEST_FAULTS replaces the bound's number of faults.
func Explore(t *testing.T, bound Bound, scene Scene) {
	t.Helper()
	if text := os.Getenv("TEST_SCHEDULE"); text != "" {
		repeat(t, text, scene)
		return
	}
	if faults, err := strconv.Atoi(os.Getenv("TEST_FAULTS")); err == nil {
		bound.Faults = faults
	}
	r := Search(t, bound, scene)
	t.Logf("all %d schedules with up to %d faults, and %d samples; %d runs diverged", r.Enumerated, bound.Faults, r.Sampled, r.Diverged)
	if len(r.Failures) > 0 {
		if simulation.Active() { // whole nodes do not always repeat a run
			t.Log(r.failed.formatTrace())
		}
		t.Fatalf("%s\nTEST_SCHEDULE=%s go test -run '^%s$' prints its requests", strings.Join(r.Failures, "\n"), r.Schedule, t.Name())
	}
}

func repeat(t *testing.T, text string, scene Scene) {
	schedule, err := ParseSchedule(text)
	if err != nil {
		t.Fatalf("TEST_SCHEDULE: %v", err)
	}
	defer backoff.WithoutJitter()()
	w := run(t, scene, schedule)
	t.Log(w.formatTrace())
	if w.hasDiverged() {
		t.Error("the scene did not make every request that the schedule names")
	}
	for _, failure := range w.failures {
		t.Error(failure)
	}
}

// Search runs the schedules within a bound, those with fewer faults first, until one fails. Retries have no jitter meanwhile, in
// the whole process.
func Search(t *testing.T, bound Bound, scene Scene) Report {
	defer backoff.WithoutJitter()()
	s := &search{t: t, scene: scene}
	first := s.try(nil)
	s.report.Enumerated++
	s.enumerate(first, bound.Faults)
	s.sample(first, bound.Samples, rand.New(rand.NewPCG(sweep.Seed(t), 0)))
	if s.hasFailed() {
		s.shorten()
	}
	return s.report
}

type search struct {
	t      *testing.T
	scene  Scene
	report Report
}

// outcome is what a search keeps of a run.
type outcome struct {
	schedule Schedule
	// next are the faults of the requests that followed the schedule's last.
	next []Fault
	// variants replace the last fault, if that was a late answer to a listing whose objects changed meanwhile, or can last longer.
	variants []Schedule
}

func (s *search) hasFailed() bool { return len(s.report.Failures) > 0 }

func (s *search) enumerate(first outcome, faults int) {
	level := []outcome{first}
	for count := 1; count <= faults; count++ {
		var deeper []outcome
		for _, parent := range level {
			var pending []Schedule
			for _, f := range parent.next {
				pending = append(pending, parent.schedule.with(f))
			}
			for len(pending) > 0 && !s.hasFailed() {
				o := s.try(pending[0])
				s.report.Enumerated++
				pending = append(pending[1:], o.variants...)
				if count < faults {
					deeper = append(deeper, o)
				}
			}
		}
		level = deeper
	}
}

// sample adds one random fault after the other to a schedule. It prefers early requests, which leave more for further faults.
func (s *search) sample(first outcome, samples int, random *rand.Rand) {
	current := first
	for s.report.Sampled < samples && !s.hasFailed() && len(first.next) > 0 {
		isComplete := len(current.next) == 0 || len(current.schedule) == maxSampledFaults
		switch {
		case len(current.variants) > 0 && random.IntN(3) > 0:
			current = s.try(current.variants[random.IntN(len(current.variants))])
		case isComplete:
			current = first
			continue
		default:
			chosen := min(random.IntN(len(current.next)), random.IntN(len(current.next)))
			current = s.try(current.schedule.with(current.next[chosen]))
		}
		s.report.Sampled++
	}
}

// shorten leaves out the faults that a failure does not need.
func (s *search) shorten() {
	for i := range slices.Backward(s.report.Schedule) {
		shorter := slices.Delete(slices.Clone(s.report.Schedule), i, i+1)
		if w := run(s.t, s.scene, shorter); len(w.failures) > 0 && !w.hasDiverged() {
			s.noteFailure(w)
		}
	}
}

func (s *search) noteFailure(w *World) {
	s.report.Failures = w.failures
	s.report.Schedule = w.schedule
	s.report.failed = w
}

func (s *search) try(schedule Schedule) outcome {
	w := run(s.t, s.scene, schedule)
	o := outcome{schedule: schedule}
	if len(w.failures) > 0 {
		s.noteFailure(w)
	}
	if w.hasDiverged() {
		s.report.Diverged++
		return o
	}
	later := w.named
	if len(schedule) > 0 {
		earlier, last := schedule[:len(schedule)-1], schedule[len(schedule)-1]
		i := slices.IndexFunc(w.named, func(r *request) bool { return r.name == last.Request })
		later = w.named[i+1:]
		if w.named[i].canLastLonger(len(w.steps)) {
			o.variants = append(o.variants, earlier.with(Fault{Request: last.Request, Kind: last.Kind, Until: last.Until + 1}))
		}
		if last.Kind == LateAnswer && w.named[i].hasChanged {
			for _, kind := range []Kind{Misses, Pages} {
				o.variants = append(o.variants, earlier.with(Fault{Request: last.Request, Kind: kind, Until: last.Until}))
			}
		}
	}
	for _, r := range later {
		o.next = append(o.next, r.faults(w.steps)...)
	}
	return o
}

func run(t *testing.T, scene Scene, schedule Schedule) (w *World) {
	hasEnded := false
	defer func() {
		if !hasEnded { // as when goroutines are left in the bubble
			fmt.Printf("%s has not ended with TEST_SCHEDULE=%s\n", t.Name(), schedule)
		}
	}()
	play := func(t *testing.T) {
		w = newWorld(t, schedule)
		defer w.end()
		scene(w)
	}
	if simulation.Active() {
		play(t)
	} else {
		synctest.Test(t, play)
	}
	hasEnded = true
	return w
}

func (w *World) hasDiverged() bool {
	faults := 0
	for _, r := range w.named {
		if r.fault.Kind != "" {
			faults++
		}
	}
	return faults < len(w.schedule)
}

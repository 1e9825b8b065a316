package orders

import (
	"context"
	"errors"
	"runtime"
	"runtime/metrics"
	"testing/synctest"

	"github.com/tidemark-io/tidemark/internal/testing/simulation"
)

// ErrFault is the answer to a [Request] with the fault [Fail] or [LateEffect].
var ErrFault = errors.New("the schedule fails this request")

// Request is a call whose faults its maker defines. Its functions run on the scene's goroutine, and must not block.
type Request struct {
	Process, Operation string
	// Detail is for the trace.
	Detail string
	// Kinds are its faults. The first request of a process in a step can also have [CutOff] and [Expire], if Disrupt is set.
	Kinds []Kind
	// Apply, if set, makes the request take effect, also if its caller has gone.
	Apply func()
	// Disrupt begins a fault of the whole process, and returns the function that ends it.
	Disrupt func(Kind) (end func())
	// IsMoot, if set, reports that a delayed request can no longer have an effect, so longer delays need not be tried.
	IsMoot func() bool
}

// Call waits until the schedule lets a request go on. The error is [ErrFault] or that of ctx. The caller may hold a mutex only if
// the request cannot have a [Delay].
func (w *World) Call(ctx context.Context, custom Request) error {
	r := &request{process: custom.Process, operation: custom.Operation, key: custom.Detail, unavailable: ErrFault, custom: &custom}
	r.apply = func() error {
		if custom.Apply != nil {
			custom.Apply()
		}
		return nil
	}
	return w.call(ctx, r)
}

// customFaults returns faults that end with the request's own step. The search makes them longer, one step at a time.
func (r *request) customFaults() (all []Fault) {
	for _, kind := range r.custom.Kinds {
		f := Fault{Request: r.name, Kind: kind, Until: r.step}
		if kind == Fail {
			f.Until = 0
		}
		all = append(all, f)
	}
	if r.isFirst && r.custom.Disrupt != nil {
		all = append(all, Fault{Request: r.name, Kind: CutOff, Until: r.step}, Fault{Request: r.name, Kind: Expire, Until: r.step})
	}
	return all
}

func (r *request) canLastLonger(steps int) bool {
	return r.custom != nil && !r.isMoot && r.fault.Until > 0 && r.fault.Until < steps
}

// disrupt begins a fault of the request's process, and lets the request meet it.
func (w *World) disrupt(r *request) {
	if r.fault.Kind == PowerCut || r.fault.Kind == Kill {
		w.serveUntil(nil, nil)
	}
	r.endFault = r.custom.Disrupt(r.fault.Kind)
	r.reply(r.apply())
}

// awaitBlocked returns when no other goroutine can run. Nodes sync their files under mutexes, and synctest.Wait would never return
// while a goroutine waits for one of those. So a simulation, which has a process of its own, asks the scheduler. That is exact
// enough with one processor, and an early return only changes the order of requests.
func awaitBlocked() {
	if !simulation.Active() {
		synctest.Wait()
		return
	}
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	for {
		runtime.Gosched()
		metrics.Read(runnable)
		if runnable[0].Value.Uint64() == 0 {
			return
		}
	}
}

package orders

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// request is one call of a process.
type request struct {
	process   string
	operation string
	key       string
	isWrite   bool
	// unavailable is the temporary error of a fault.
	unavailable error
	// apply makes the request take effect, and keeps its result for the caller.
	apply func() error
	// applyPart is for a request that can be [Partial], and otherwise nil.
	applyPart func()
	// listAgain is for a listing, and otherwise nil. It changes the result as a kind of fault says, and reports whether the objects
	// have changed since apply.
	listAgain func(Kind) (hasChanged bool)
	// custom is nil unless the request was made by [World.Call].
	custom *Request

	name         string // empty if it cannot have a fault
	step         int
	othersResume []int // the steps until which requests of other processes were held when it was served
	fault        Fault
	hasChanged   bool   // what listAgain has reported
	isFirst      bool   // of its process in its step
	isMoot       bool   // what custom.IsMoot has reported
	endFault     func() // what custom.Disrupt has returned
	outcome      error
	answer       chan error
}

func (r *request) String() string {
	return fmt.Sprintf("%-24s %s %s %s", r.name, r.process, r.operation, shortKey(r.key))
}

// reply does nothing if the request has had its answer.
func (r *request) reply(err error) {
	select {
	case r.answer <- err:
	default:
	}
}

// call makes a request and waits for its answer. If ctx ends first, the request can still take effect.
func (w *World) call(ctx context.Context, r *request) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	r.answer = make(chan error, 1)
	w.mu.Lock()
	isOver := w.isOver
	if !isOver {
		w.arrived = append(w.arrived, r)
	}
	w.mu.Unlock()
	if isOver {
		return r.apply()
	}
	w.signal()
	select {
	case err := <-r.answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// serve does what the schedule says with a request.
func (w *World) serve(r *request) {
	isExempt := slices.ContainsFunc(w.exempt, func(prefix string) bool { return strings.HasPrefix(r.key, prefix) })
	if w.hasFaults && !isExempt {
		w.name(r)
	}
	switch r.fault.Kind {
	case "":
		w.apply(r)
		r.reply(r.outcome)
		return
	case Fail:
		r.reply(r.unavailable)
	case Partial:
		r.applyPart()
		r.reply(r.unavailable)
	case LateEffect:
		if r.fault.Until == 0 {
			w.apply(r)
		}
		r.reply(r.unavailable)
	case LateAnswer, Misses, Pages:
		w.apply(r)
	case CutOff, Expire, PowerCut, Kill:
		w.disrupt(r)
	case Delay:
	}
	w.Logf("    %s: FAULT %s", r, r.fault)
	if r.fault.Until > 0 {
		w.held = append(w.held, r)
	}
}

// name numbers a request, and looks up its fault.
func (w *World) name(r *request) {
	group := r.process + "." + r.operation
	w.counts[group]++
	r.name = fmt.Sprintf("%s.%d", group, w.counts[group])
	r.step = len(w.steps)
	r.isFirst = !slices.ContainsFunc(w.named, func(other *request) bool { return other.step == r.step && other.process == r.process })
	for _, other := range w.held {
		if other.process != r.process {
			r.othersResume = append(r.othersResume, other.fault.Until)
		}
	}
	w.named = append(w.named, r)
	for _, f := range w.schedule {
		if f.Request == r.name && (f.Kind != Partial || r.applyPart != nil) {
			r.fault = f
		}
	}
}

func (w *World) apply(r *request) {
	r.outcome = r.apply()
	if r.outcome != nil {
		w.Logf("    %s: %v", r, r.outcome)
		return
	}
	w.Logf("    %s", r)
}

// release lets a held request go on.
func (w *World) release(r *request) {
	w.Logf("    %s goes on", r.name)
	r.isMoot = r.custom != nil && r.fault.Kind == Delay && r.custom.IsMoot != nil && r.custom.IsMoot()
	if r.endFault != nil {
		r.endFault()
		return
	}
	switch {
	case r.fault.Kind == Delay || r.fault.Kind == LateEffect:
		w.apply(r)
	case r.listAgain != nil && r.outcome == nil:
		r.hasChanged = r.listAgain(r.fault.Kind)
	}
	if r.fault.Kind != LateEffect {
		r.reply(r.outcome)
	}
}

// faults returns those that a request can have, given the process of each step. It is held only for a step in which another process
// runs, or, if its caller has given up, for any later step. [Misses] and [Pages] are left out, because they differ from
// [LateAnswer] only if the objects change.
func (r *request) faults(steps []string) (all []Fault) {
	if r.custom != nil {
		return r.customFaults()
	}
	add := func(kind Kind, until int) { all = append(all, Fault{Request: r.name, Kind: kind, Until: until}) }
	add(Fail, 0)
	if r.applyPart != nil {
		add(Partial, 0)
	}
	if r.isWrite {
		add(LateEffect, 0)
	}
	for until := r.step; until <= len(steps); until++ {
		isLater := until > r.step
		othersRun := (isLater && steps[until-1] != r.process) || slices.Contains(r.othersResume, until)
		if othersRun {
			add(LateAnswer, until)
		}
		if othersRun && r.isWrite {
			add(Delay, until)
		}
		if (othersRun || isLater) && r.isWrite {
			add(LateEffect, until)
		}
	}
	return all
}

// shortKey returns a key without its random elements, which differ from run to run, and without leading zeros.
func shortKey(key string) string {
	const minRandomLength = 10
	elements := strings.Split(key, "/")
	for i, element := range elements {
		isLong := len(element) >= minRandomLength
		isHex := len(element) >= 32 && strings.Trim(element, "0123456789abcdef") == ""
		if isHex || (isLong && strings.ContainsFunc(element, unicode.IsUpper)) {
			elements[i] = "*"
		}
	}
	return strings.ReplaceAll(strings.Join(elements, "/"), "00000000000000000", "")
}

// Package orders runs a scene of several processes in many orders of their requests, on the real code and on virtual time.
//
// A scene is a list of steps, such as "B opens the store". Its processes reach the object store and the metadata log through a
// [World], which holds each request until all goroutines are blocked, and then serves one. Without faults, requests are served in
// the order of their arrival, and a step begins when the one before it has ended.
//
// A [Schedule] is a list of faults, each of one request. Most hold the request, or its answer, until a later step has run. [Explore]
// runs the scene without faults, then with each fault that a request of that run can have, then with each fault of each later
// request of those runs, and so on up to a bound.
//
// Package nodes builds scenes of whole nodes on this one.
package orders

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Kind is what happens to a request.
type Kind string

// The kinds of fault. A read that takes effect late needs no kind, since a late answer to the request before it has that effect.
const (
	// Fail refuses the request with a temporary error.
	Fail Kind = "fail"
	// Partial is for a delete of several keys. It deletes only the last, and fails.
	Partial Kind = "partial"
	// Delay holds a write before it takes effect.
	Delay Kind = "delay"
	// LateAnswer lets the request take effect at once, and holds its answer.
	LateAnswer Kind = "late-answer"
	// LateEffect fails a write at once, and lets it take effect later. Without a step to wait for, only its answer is lost.
	LateEffect Kind = "late-effect"
	// Misses is a late answer to a listing that lacks the objects that were created or deleted meanwhile.
	Misses Kind = "misses"
	// Pages is a late answer to a listing whose first page is from its start, and whose second page is from its end.
	Pages Kind = "pages"
)

// The kinds of fault that begin at a request, and affect its whole process until they end.
const (
	// CutOff holds all messages between the process and its peers.
	CutOff Kind = "cut-off"
	// Expire takes the process's liveness key away, and keeps it from the metadata.
	Expire Kind = "expire"
	// PowerCut stops the process during a sync, after everything that does not wait for the sync. What was not synced is lost.
	PowerCut Kind = "power-cut"
	// Kill is a [PowerCut] that loses nothing, as one just after the sync.
	Kill Kind = "kill"
)

var allKinds = []Kind{Fail, Partial, Delay, LateAnswer, LateEffect, Misses, Pages, CutOff, Expire, PowerCut, Kill}

// Fault is a deviation of one request from the order without faults.
type Fault struct {
	// Request is PROCESS.OPERATION.NUMBER, such as B.list.3 for the third listing of B in steps that can have faults.
	Request string
	Kind    Kind
	// Until is the number of the step after which the request goes on, counted from 1, or 0.
	Until int
}

// String returns a text such as B.list.3=late-answer@2.
func (f Fault) String() string {
	if f.Until == 0 {
		return fmt.Sprintf("%s=%s", f.Request, f.Kind)
	}
	return fmt.Sprintf("%s=%s@%d", f.Request, f.Kind, f.Until)
}

// Schedule is the faults of one run, in the order of their requests.
type Schedule []Fault

// String returns the text that [ParseSchedule] reads.
func (s Schedule) String() string {
	if len(s) == 0 {
		return "none"
	}
	texts := make([]string, len(s))
	for i, f := range s {
		texts[i] = f.String()
	}
	return strings.Join(texts, ",")
}

// ParseSchedule is the inverse of [Schedule.String].
func ParseSchedule(text string) (s Schedule, err error) {
	if text == "none" {
		return nil, nil
	}
	for item := range strings.SplitSeq(text, ",") {
		request, rest, _ := strings.Cut(item, "=")
		kind, until, hasUntil := strings.Cut(rest, "@")
		f := Fault{Request: request, Kind: Kind(kind)}
		if hasUntil {
			f.Until, err = strconv.Atoi(until)
		}
		if err != nil || !slices.Contains(allKinds, f.Kind) {
			return nil, fmt.Errorf("%q is not a fault such as B.list.3=late-answer@2", item)
		}
		s = append(s, f)
	}
	return s, nil
}

func (s Schedule) with(f Fault) Schedule { return append(slices.Clone(s), f) }

// Package sharestate defines the durable state of share groups (KIP-932), which partition leaders send to group coordinators.
// Package sharegroup is the coordinator's state machine, sharepartition the leader's, and sharefetch runs the latter.
package sharestate

import (
	"errors"
	"slices"
)

// PageSize is the number of offsets in a page. Page n starts at offset n*PageSize.
const PageSize = 1024

// Range is the offsets from First to Last, both included, and how often each was delivered.
type Range struct {
	First, Last int64
	Deliveries  int16
	Failure     Failure // they wait for the dead-letter topic, unless it is NotFailed
}

// Len returns the number of offsets.
func (r Range) Len() int64 { return r.Last - r.First + 1 }

// State is the progress of a group in a partition, or a change to it. It lists what is unfinished rather than what is finished,
// so one record that is due next month costs one range, however many are finished behind it.
type State struct {
	// Next is the first offset that was never looked at, or -1 before the group has a position.
	Next int64
	// Pages holds the unfinished offsets below Next, in order, by page. A change has only the pages that it replaces.
	Pages map[int64][]Range
	// GivenUp, in a change, are the records that it finishes at the delivery limit without a dead letter.
	GivenUp []Range
}

// Valid reports whether every range is in order, inside its page and below Next.
func (s State) Valid() bool {
	for page, ranges := range s.Pages {
		last := int64(-1)
		for _, r := range ranges {
			if r.First <= last || r.Last < r.First || r.Last >= s.Next || r.First/PageSize != page || r.Last/PageSize != page || r.Deliveries < 0 {
				return false
			}
			if r.Failure < NotFailed || r.Failure > Rejected {
				return false
			}
			last = r.Last
		}
	}
	return s.Next >= 0 && !slices.ContainsFunc(s.GivenUp, func(r Range) bool { return r.First < 0 || r.Last < r.First })
}

// Below returns a copy in which the offsets from end on were never looked at.
func (s State) Below(end int64) State {
	below := State{Next: min(s.Next, end), Pages: make(map[int64][]Range, len(s.Pages))}
	for page, ranges := range s.Pages {
		for _, r := range ranges {
			r.Last = min(r.Last, below.Next-1)
			if r.Len() > 0 {
				below.Pages[page] = append(below.Pages[page], r)
			}
		}
	}
	return below
}

// Progress returns the first unfinished offset, and how many below Next are unfinished.
func (s State) Progress() (start, unfinished int64) {
	start = s.Next
	for _, ranges := range s.Pages {
		for _, r := range ranges {
			start, unfinished = min(start, r.First), unfinished+r.Len()
		}
	}
	return start, unfinished
}

// Failed returns how many records wait for the dead-letter topic.
func (s State) Failed() (n int64) {
	for _, ranges := range s.Pages {
		n += Count(ranges) - Count(WithFailure(ranges, NotFailed))
	}
	return n
}

// Errors that are answered with Kafka's codes.
var (
	ErrFenced          = errors.New("the share-partition was reset or loaded by a newer leader")
	ErrInvalid         = errors.New("invalid share request")
	ErrNotAcquired     = errors.New("the member does not hold the records: their lock has expired, or they were acknowledged before")
	ErrNoSession       = errors.New("the share session was not found")
	ErrSessionEpoch    = errors.New("the share session epoch is not the expected one")
	ErrTooManySessions = errors.New("the node has too many share sessions")
)

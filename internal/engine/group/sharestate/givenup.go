package sharestate

import "slices"

// Failure says why no member gets a record again, although none has accepted it.
type Failure int8

// The failures. They are stored, so their values never change.
const (
	NotFailed Failure = iota
	Exhausted         // it has reached the delivery limit
	Rejected
)

// recentRanges is how many ranges a [GivenUp] names.
const recentRanges = 32

// GivenUp describes the records of a share-partition that reached the delivery limit while the group had no dead-letter topic.
type GivenUp struct {
	Total  int64
	Recent []Range // the latest last
}

// With returns a copy that also has the given ranges.
func (g GivenUp) With(ranges []Range) GivenUp {
	recent := slices.Clone(g.Recent)
	for _, r := range ranges {
		g.Total += r.Len()
		if n := len(recent); n > 0 && recent[n-1].Last+1 == r.First {
			recent[n-1].Last = r.Last
		} else {
			recent = append(recent, Range{First: r.First, Last: r.Last})
		}
	}
	g.Recent = recent[max(len(recent)-recentRanges, 0):]
	return g
}

// WithFailure returns the ranges that have the given failure.
func WithFailure(ranges []Range, failure Failure) []Range {
	return slices.DeleteFunc(slices.Clone(ranges), func(r Range) bool { return r.Failure != failure })
}

// Count returns the number of offsets in some ranges.
func Count(ranges []Range) (n int64) {
	for _, r := range ranges {
		n += r.Len()
	}
	return n
}

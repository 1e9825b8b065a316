package kvtablet

import (
	"bytes"
	"sort"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

func endsAfter(r filter.KeyRange, key []byte) bool {
	return r.To == nil || bytes.Compare(key, r.To) < 0
}

func hasKey(r filter.KeyRange, key []byte) bool {
	return bytes.Compare(r.From, key) <= 0 && endsAfter(r, key)
}

func intersect(a, b filter.KeyRange) filter.KeyRange {
	if bytes.Compare(a.From, b.From) < 0 {
		a.From = b.From
	}
	if b.To != nil && endsAfter(a, b.To) {
		a.To = b.To
	}
	return a
}

// overlapping returns those of some ascending, disjoint ranges that overlap another.
func overlapping(ranges []filter.KeyRange, other filter.KeyRange) []filter.KeyRange {
	ranges = ranges[sort.Search(len(ranges), func(i int) bool { return endsAfter(ranges[i], other.From) }):]
	return ranges[:sort.Search(len(ranges), func(i int) bool { return !endsAfter(other, ranges[i].From) })]
}

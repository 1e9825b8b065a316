package rebuild

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// Each commit time needs a batch in each new bucket. From manyTimes on, those with fewer than fewRows on average cost much more
// than their rows.
const manyTimes, fewRows = 100, 1024

// TimeRounder lets many small writes be copied as few batches. Its zero value is ready, and it is safe for concurrent use.
type TimeRounder struct {
	// smallWrites is counted over all calls, since one has only few batches of a wide table.
	smallWrites atomic.Int64
}

// Round takes the ascending commit times of rows in ms since 1970. It may raise each to a later one among them, by at most 1% of
// its age or one minute, whichever is more. Times after nowMs stay.
//
// That bound also holds for any number of rebuilds together, so frequent statements cannot keep a row from expiring: a time never
// leaves its interval on a grid, whose width is a power of two and only grows with the age.
func (r *TimeRounder) Round(rows int, timeOf func(row int) *int64, nowMs int64) {
	times := 1
	for row := 1; row < rows; row++ {
		if *timeOf(row) != *timeOf(row - 1) {
			times++
		}
	}
	if times == 1 || rows >= times*fewRows {
		return
	}
	seen := r.smallWrites.Add(int64(times))
	if seen < manyTimes {
		return
	}
	for first := 0; first < rows; {
		firstMs := *timeOf(first)
		widthMs := int64(1) << (bits.Len64(uint64(max((nowMs-firstMs)/100, time.Minute.Milliseconds()))) - 1)
		limitMs := min(firstMs|(widthMs-1), nowMs)
		last := first
		for last+1 < rows && *timeOf(last) <= *timeOf(last + 1) && *timeOf(last + 1) <= limitMs {
			last++
		}
		for ; first <= last; first++ {
			*timeOf(first) = *timeOf(last)
		}
	}
}

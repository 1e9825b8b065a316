package sharepartition

import (
	"math"

	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
)

// A record that was rejected or has used up its deliveries has failed. No member gets it again, but it stays unfinished until the caller
// has stored it in the group's dead-letter topic, or has found that there is none.

// isFree reports whether a member may get the records, once they are due.
func (s span) isFree() bool { return s.owner == "" && s.Failure == sharestate.NotFailed }

func (s *span) fail(failure sharestate.Failure) { s.owner, s.until, s.Failure = "", Never, failure }

// HasFailed reports whether failed records wait for [Partition.FinishFailed].
func (p *Partition) HasFailed() bool { return p.failed > 0 }

// Failed returns the first failed records, in order: at least limit of them, if there are so many.
func (p *Partition) Failed(limit int64) (ranges []sharestate.Range) {
	limit = min(limit, p.failed)
	for s := range p.within(0, math.MaxInt64) {
		if limit <= 0 {
			break
		}
		if s.Failure != sharestate.NotFailed {
			ranges = appendRange(ranges, s.Range)
			limit -= s.Len()
		}
	}
	return ranges
}

// FinishFailed finishes the records of ranges that [Partition.Failed] has returned.
func (p *Partition) FinishFailed(ranges []sharestate.Range) {
	for _, r := range ranges {
		p.update(r.First, r.Last, func(s *span) bool { return s.Failure != sharestate.NotFailed })
	}
}

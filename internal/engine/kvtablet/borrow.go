package kvtablet

import "github.com/tidemark-io/tidemark/internal/base/memwatch"

// capacityPerRowByte lets all rows fit one of the row cache's two generations, with space for its slots and for more rows.
const capacityPerRowByte = 4

// borrowIdleMemory sizes the row cache for the rows of the open tablets, as far as the rest of the process leaves memory unused.
// Calls must not overlap.
func (e *Env) borrowIdleMemory(u memwatch.Usage) {
	if u.Limit == 0 { // an embedding program has not set one, so its garbage would grow by as much as the loan
		return
	}
	c := e.rows
	needed := int64(u.Needed) - c.allocated.Load() + c.share
	loan := min(e.plan.Loan(needed), int64(u.Limit)-needed, capacityPerRowByte*c.openBytes.Load()-c.share)
	c.resize(c.share + max(loan, 0))
	e.counters.BorrowedBytes.Store(max(c.allocated.Load()-c.share, 0))
}

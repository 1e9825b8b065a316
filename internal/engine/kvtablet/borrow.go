package kvtablet

import "github.com/tidemark-io/tidemark/internal/base/memwatch"

const (
	// capacityPerRowByte lets all rows fit one of the row cache's two generations, with space for its slots and for more rows.
	capacityPerRowByte = 4
	// maxBorrowingBufferBytes is the size up to which a loan grows a buffer.
	maxBorrowingBufferBytes = 16 << 20
)

// borrowIdleMemory sizes the row cache for the rows of the open tablets, and the buffers of those that write much, as far as the rest of
// the process leaves memory unused. Calls must not overlap.
//
// The row cache comes first if it can hold the rows. Otherwise it saves few reads, while larger buffers rewrite each row less often.
func (e *Env) borrowIdleMemory(u memwatch.Usage) {
	if u.Limit == 0 { // an embedding program has not set one, so its garbage would grow by as much as the loan
		return
	}
	c := e.rows
	needed := int64(u.Needed) - c.allocated.Load() + c.share - e.bufferedOnLoan.Load()
	loan := max(min(e.plan.Loan(needed), int64(u.Limit)-needed), 0)
	rowBytes := c.openBytes.Load()
	forRows := min(max(capacityPerRowByte*rowBytes-c.share, 0), loan)
	forBuffers := loan
	if rowBytes <= c.share+loan {
		forBuffers -= forRows
	}
	forRows = min(forRows, loan-e.lendToBuffers(forBuffers))
	c.resize(c.share + forRows)
	e.counters.BorrowedBytes.Store(max(c.allocated.Load()-c.share, 0) + e.bufferedOnLoan.Load())
}

// lendToBuffers divides at most so many bytes among the tablets that fill their buffers, and returns how many it has lent. That replaces
// their earlier loans.
func (e *Env) lendToBuffers(bytes int64) (lent int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var borrowers int64
	for r := range e.tablets {
		if r.fillsBuffers.Load() {
			borrowers++
		}
	}
	for r := range e.tablets {
		var loan int64
		if r.fillsBuffers.Load() {
			loan = min(bufferLoan(r.bufferBytes, bytes/max(borrowers, 1)), (bytes-lent)/buffersPerTablet)
		}
		lent += loan * buffersPerTablet
		if r.bufferLoan.Swap(loan) > loan {
			select {
			case r.loanReduced <- struct{}{}:
			default:
			}
		}
	}
	return lent
}

// bufferLoan returns by how much a tablet's buffers of a size grow if it may borrow so many bytes.
func bufferLoan(size, available int64) int64 {
	return max(min(maxBorrowingBufferBytes-size, available/buffersPerTablet), 0)
}

// usualBufferBytes estimates the size of a tablet's buffers with their loan, if half of the largest loan is idle.
func (r *rowStore) usualBufferBytes() int64 {
	return r.bufferBytes + bufferLoan(r.bufferBytes, r.o.Env.plan.Loan(0)/2/int64(max(r.o.Tablets, 1)))
}

// accountForBuffer notes that one of the tablet's buffers has changed its size.
func (r *rowStore) accountForBuffer(before, after int64) {
	own := min(after, r.bufferBytes) - min(before, r.bufferBytes)
	r.o.Env.buffered.Add(own)
	r.o.Env.bufferedOnLoan.Add(after - before - own)
}

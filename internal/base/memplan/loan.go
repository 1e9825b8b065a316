package memplan

// Of the memory limit, a loan takes at most maxLoanEighths/8, and only as much as keeps the process below lendingPercent. The rest
// is for garbage, and for what other parts allocate before the borrower has noticed them.
const maxLoanEighths, lendingPercent = 3, 66

// Loan returns how many bytes the row cache and buffers of primary-key buckets may hold beyond their shares, while the process needs so many
// without that loan. It is 0 without a limit.
func (p Plan) Loan(needed int64) int64 {
	if p.limit == 0 {
		return 0
	}
	limit := p.limit - p.withheld.Load()
	return max(min(limit/100*lendingPercent-needed, limit/8*maxLoanEighths), 0)
}

// Withhold excludes bytes of the limit from loans, in all copies of the plan. It is for other processes that share the limit.
func (p Plan) Withhold(bytes int64) {
	if p.limit > 0 {
		p.withheld.Add(bytes)
	}
}

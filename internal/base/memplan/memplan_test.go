package memplan

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheSharesAndThePoolFitIntoTheLimit(t *testing.T) {
	for limit := int64(512 * mib); limit <= 1024*gib; limit += limit / 7 {
		sum := poolBytes(limit)
		for _, s := range fixedShares {
			sum += s.Of(limit) * max(s.copies, 1)
		}
		require.Less(t, sum, limit)
		require.LessOrEqual(t, Requests.Of(limit)+Unsynced.Of(limit), poolBytes(limit)+8, "they do not wait for the pool; 8 is for rounding")
	}
}

func TestAShareKeepsItsBounds(t *testing.T) {
	s := Share{divisor: 8, least: 10, most: 100, unlimited: 7}
	for limit, want := range map[int64]int64{0: 7, 8: 10, 400: 50, 8000: 100} {
		require.Equal(t, want, s.Of(limit), "limit %d", limit)
	}
}

func TestALoanIsWhatTheProcessAndItsWorkersLeave(t *testing.T) {
	plan := New(800)
	for needed, want := range map[int64]int64{0: 300, 428: 100, 528: 0, 900: 0} {
		require.Equal(t, want, plan.Loan(needed), "%d bytes are needed", needed)
	}
	copied := plan
	plan.Withhold(400)
	require.EqualValues(t, 64, copied.Loan(200))

	New(0).Withhold(400)
	require.Zero(t, New(0).Loan(0))
}

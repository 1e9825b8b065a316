package quota

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func limiterOf(t Table) *Limiter {
	return NewLimiter(func() Table { return t }, func(Kind, time.Duration) {})
}

func TestTheMostSpecificQuotaApplies(t *testing.T) {
	user, id, each, none := Name{Value: "u"}, Name{Value: "c"}, Name{Default: true}, Name{}
	order := []Entity{{user, id}, {user, each}, {user, none}, {each, id}, {each, each}, {each, none}, {none, id}, {none, each}}
	table := Table{}
	for i, e := range order {
		table[e] = Limits{Fetch: float64(i + 1)}
	}
	for i, e := range order {
		require.EqualValues(t, i+1, limiterOf(table).Limit(Fetch, Client{"u", "c"}))
		require.Zero(t, limiterOf(table).Limit(Produce, Client{"u", "c"}))
		delete(table, e)
	}
}

func TestAUserQuotaIsSharedByClientIDsAndNotByUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := limiterOf(Table{{User: Name{Default: true}}: {Produce: 100}})
		require.Zero(t, l.Charge(Produce, Client{"a", "1"}, 100))
		require.Equal(t, 2*time.Second, l.Charge(Produce, Client{"a", "2"}, 200))
		require.Zero(t, l.Charge(Produce, Client{"b", "1"}, 100))
	})
}

func TestIdleAccountsAreDroppedAndDebtsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := limiterOf(Table{{ClientID: Name{Default: true}}: {Produce: 100}})
		l.Charge(Produce, Client{ID: "debtor"}, 1e6)
		for i := range 5000 {
			l.Charge(Produce, Client{ID: strconv.Itoa(i)}, 1)
			<-time.After(time.Millisecond)
		}
		require.LessOrEqual(t, len(l.accounts), minSweep)
		require.Equal(t, MaxPause, l.Charge(Produce, Client{ID: "debtor"}, 0))
	})
}

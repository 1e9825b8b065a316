package clock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const year = 365 * 24 * time.Hour

// dial is a clock that a test sets.
type dial struct {
	lead  atomic.Int64
	err   atomic.Pointer[error]
	reads atomic.Int64
}

func ahead(lead time.Duration) *dial {
	d := &dial{}
	d.set(lead)
	return d
}

func failing(err error) *dial {
	d := &dial{}
	d.fail(err)
	return d
}

func (d *dial) set(lead time.Duration) { d.lead.Store(int64(lead)) }
func (d *dial) fail(err error)         { d.err.Store(&err) }
func (d *dial) now() time.Time         { return time.Now().Add(time.Duration(d.lead.Load())) }

func (d *dial) read(context.Context) (time.Time, error) {
	d.reads.Add(1)
	if err := d.err.Load(); err != nil && *err != nil {
		return time.Time{}, *err
	}
	return d.now(), nil
}

// watched returns a clock that has compared once, and goes on comparing. store may be nil.
func watched(t *testing.T, machine, store *dial, peers ...*dial) *Clock {
	var sources []Source
	if store != nil {
		sources = append(sources, Source{Name: "the store", IsStore: true, Read: store.read})
	}
	for i, peer := range peers {
		sources = append(sources, Source{Name: fmt.Sprint("node ", i+2), Read: peer.read})
	}
	c := New(machine.now)
	c.CompareWith(func() []Source { return sources })
	c.Check(t.Context())
	var watching sync.WaitGroup
	watching.Go(func() { c.Watch(t.Context(), slog.New(slog.DiscardHandler), func(context.Context) {}) })
	t.Cleanup(watching.Wait)
	return c
}

func pass(t *testing.T, d time.Duration) {
	select {
	case <-time.After(d):
	case <-t.Context().Done():
	}
	synctest.Wait()
}

var errSilent = errors.New("no answer")

func TestTheMajorityOfClocksDecides(t *testing.T) {
	for name, c := range map[string]struct {
		machine   time.Duration
		store     *dial
		peers     []*dial
		lead      time.Duration // of Now
		mayExpire bool
		warning   string
	}{
		"alone":                    {machine: year, lead: year, mayExpire: true},
		"within the tolerance":     {machine: 20 * time.Second, store: ahead(0), lead: 20 * time.Second, mayExpire: true},
		"ahead of the store":       {machine: 15 * time.Minute, store: ahead(0), warning: "15m0s ahead of"},
		"behind the store":         {machine: -year, store: ahead(0), warning: "8760h0m0s behind"},
		"ahead of two nodes":       {machine: year, peers: []*dial{ahead(0), ahead(0)}, warning: "ahead of"},
		"one other node is wrong":  {peers: []*dial{ahead(year), ahead(0)}, mayExpire: true},
		"the store is wrong":       {store: ahead(time.Hour), peers: []*dial{ahead(0)}, mayExpire: true, warning: "store's clock is 1h0m0s ahead"},
		"the store breaks a tie":   {machine: year, store: ahead(0), peers: []*dial{ahead(year), ahead(0)}, warning: "ahead of"},
		"two nodes differ":         {peers: []*dial{ahead(year)}, warning: "no majority says which is right (node 2 is 8760h0m0s ahead"},
		"only the store answers":   {machine: year, store: ahead(0), peers: []*dial{failing(ErrDown), failing(errSilent)}, warning: "ahead of"},
		"the others are older":     {machine: year, peers: []*dial{failing(ErrNoClock)}, lead: year, mayExpire: true},
		"all who answer agree":     {peers: []*dial{ahead(0), failing(ErrDown), failing(ErrDown), failing(ErrDown)}, mayExpire: true},
		"nobody has answered, yet": {machine: year, store: failing(errSilent), lead: year, warning: "not checked yet"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				clock := watched(t, ahead(c.machine), c.store, c.peers...)
				require.Equal(t, c.lead, time.Until(clock.Now()))
				require.Equal(t, c.mayExpire, clock.MayExpire())
				pass(t, 2*time.Minute)
				require.Equal(t, c.lead, time.Until(clock.Now()))
				require.Equal(t, c.mayExpire, clock.MayExpire())
				require.Contains(t, clock.State().Warning(), c.warning)
				require.Equal(t, c.warning == "", clock.State().Warning() == "")
			})
		})
	}
}

func TestAJumpIsNoticedAtOnceAndSoIsTheReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		machine, store := ahead(0), ahead(0)
		c := watched(t, machine, store)
		store.fail(errSilent)
		for _, lead := range []time.Duration{year, 0, -time.Minute, time.Hour, 0} {
			machine.set(lead)
			for range 2 {
				require.Zero(t, time.Until(c.Now()))
				require.Equal(t, State{MayExpire: lead == 0, Lead: lead}, c.State())
				pass(t, time.Hour)
			}
		}
	})
}

func TestOfTwoNodesTheOneThatJumpedIsWrong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := ahead(0), ahead(0)
		ofA, ofB := watched(t, a, nil, b), watched(t, b, nil, a)
		b.set(year)
		pass(t, time.Hour)
		require.Equal(t, State{MayExpire: true}, ofA.State())
		require.Equal(t, State{Lead: year}, ofB.State())
		a.set(year) // so it was a correction
		pass(t, time.Minute)
		for _, c := range []*Clock{ofA, ofB} {
			require.Equal(t, year, time.Until(c.Now()))
			require.True(t, c.MayExpire())
		}
	})
}

func TestAnOutvotedClockStaysWrongWhenTheOthersAreGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peers := []*dial{ahead(0), ahead(0)}
		c := watched(t, ahead(year), nil, peers...)
		for _, peer := range peers {
			peer.fail(ErrDown)
		}
		pass(t, time.Hour)
		require.Equal(t, State{Lead: year}, c.State())
	})
}

func TestTheLastNodeGoesByItsMachineAfterTenMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		machine, peer := ahead(0), ahead(0)
		c := watched(t, machine, nil, peer)
		peer.fail(ErrDown)
		pass(t, time.Hour)
		require.True(t, c.MayExpire())
		machine.set(time.Hour)
		pass(t, 9*time.Minute)
		require.Equal(t, time.Hour, time.Until(c.Now()))
		require.False(t, c.MayExpire())
		pass(t, 2*time.Minute)
		require.True(t, c.MayExpire())
	})
}

func TestAReadingThatWasHeldUpDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		paused := func(context.Context) (time.Time, error) {
			defer pass(t, time.Hour)
			return time.Now(), nil
		}
		c := New(time.Now)
		c.CompareWith(func() []Source { return []Source{{IsStore: true, Read: paused}} })
		c.Check(t.Context())
		require.Zero(t, time.Until(c.Now()))
	})
}

func TestASilentNodeDoesNotDelayAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent := func(ctx context.Context) (time.Time, error) {
			<-ctx.Done()
			return time.Time{}, ctx.Err()
		}
		began := time.Now()
		c := New(time.Now)
		c.CompareWith(func() []Source { return []Source{{Read: silent}, {Read: ahead(0).read}} })
		c.Check(t.Context())
		require.True(t, c.MayExpire())
		require.Zero(t, time.Since(began))
	})
}

func TestAStoreThatAgreesIsAskedSixTimesAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := ahead(0)
		watched(t, ahead(0), store)
		pass(t, time.Hour)
		require.EqualValues(t, 1+6, store.reads.Load())
	})
}

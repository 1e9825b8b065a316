package meta_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
)

func TestTheClockIsRewoundOnlyOnceAllNodesKnowTheCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lead atomic.Int64
		lead.Store(int64(time.Hour))
		now := func() time.Time { return time.Now().Add(time.Duration(lead.Load())) }
		log := raised(t, open(t, metatest.NewMemory("c").Join(), meta.Options{Now: now}))
		lead.Store(0)
		for i, level := range []meta.Level{meta.LevelRelease080, meta.LevelRelease090} {
			raised, err := log.Do(t.Context(), meta.RaiseLevel{Level: level, Nodes: []int32{1000}})
			require.NoError(t, err)
			require.EqualValues(t, level, raised.ID)
			require.Equal(t, time.Hour, log.ClockLead())
			step, err := log.RewindClock(t.Context())
			require.NoError(t, err)
			require.Equal(t, time.Duration(i)*time.Hour, step)
		}
		require.Zero(t, log.ClockLead())
	})
}

func TestAProcessThatDoesNotKnowTheTimeOnlyContinuesTheClock(t *testing.T) {
	for _, lead := range []time.Duration{time.Hour, -time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			store := metatest.NewMemory("c")
			raised(t, open(t, store.Join(), meta.Options{}))
			wrong := func() time.Time { return time.Now().Add(lead) }
			log := open(t, store.Join(), meta.Options{Node: 2, Now: wrong, KnowsTime: func() bool { return false }})
			for range 3 {
				_, err := log.Do(t.Context(), meta.PutKv{Key: "k"})
				require.NoError(t, err)
				require.Equal(t, time.Now().UnixMilli(), log.View().ClockMs())
				require.Zero(t, log.ClockLead())
				<-time.After(time.Minute)
			}
		})
	}
}

package tablet_test

import (
	"bytes"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tablet"
)

const year = 365 * 24 * time.Hour

// remote has a clock of its own, unlike a directory or memory.
type remote struct{ objstore.Store }

func (remote) String() string { return "s3://bucket" }

func TestAProcessWhoseClockDiffersFromTheBucketsUsesThatTimeAndExpiresNothing(t *testing.T) {
	for _, lead := range []time.Duration{15 * time.Minute, year, -year} {
		synctest.Test(t, func(t *testing.T) {
			var storeLead atomic.Int64
			storeLead.Store(int64(-lead))
			storeTime := func() time.Time { return time.Now().Add(time.Duration(storeLead.Load())) }
			b := bucket{T: t, objects: mem.NewBucket(storeTime).Open()}
			var logged bytes.Buffer
			store, err := tablet.Open(t.Context(), "", tablet.Options{Objects: remote{b.objects}, Logger: slog.New(slog.NewTextHandler(&logged, nil))})
			require.NoError(t, err)
			p := process{Store: store, b: b}
			defer p.close()
			log := p.log("trips", tablet.Config{Schema: tripSchema, Retention: 5 * time.Minute})
			appended, err := log.Append(t.Context(), trip("Oslo"), tablet.AppendOptions{})
			require.NoError(t, err)
			require.WithinDuration(t, storeTime(), appended.Committed, time.Second)
			<-time.After(10 * time.Minute)
			require.NoError(t, p.Maintain(t.Context()))
			require.Equal(t, []string{"Oslo"}, b.cities(log))
			synctest.Wait()
			require.Contains(t, logged.String(), "nothing is removed by age here")

			storeLead.Store(0)
			<-time.After(10 * time.Minute)
			require.Empty(t, b.cities(log))
		})
	}
}

func TestShortLivedProgramsExpireAndDeleteRowsThatAClockInTheFutureHasWritten(t *testing.T) {
	objects := mem.NewBucket(time.Now)
	config := tablet.Config{Schema: tripSchema, Retention: 3 * time.Hour}
	synctest.Test(t, func(t *testing.T) {
		<-time.After(year) // each bubble begins at the same time
		p := bucket{T: t, objects: objects.Open()}.open()
		p.log("trips", config, "Oslo")
		p.close()
	})
	synctest.Test(t, func(t *testing.T) {
		b := bucket{T: t, objects: objects.Open()}
		runEachHour := func(hours int, cities ...string) (kept []string) {
			for range hours {
				p := b.open()
				log := p.log("trips", config, cities...)
				<-time.After(5 * time.Second)
				kept = b.cities(log)
				p.close()
				<-time.After(time.Hour)
			}
			return kept
		}
		require.Equal(t, []string{"Oslo"}, runEachHour(2))
		require.Equal(t, []string{"Oslo", "Rome"}, runEachHour(1, "Rome"))
		require.Equal(t, []string{"Rome"}, runEachHour(2))
		require.Empty(t, runEachHour(4))
		require.Empty(t, b.keysWith("Oslo"))
	})
}

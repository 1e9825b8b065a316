package observe

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/stretchr/testify/require"
)

func scrapeOf(gatherer prometheus.Gatherer) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	promhttp.HandlerFor(gatherer, promhttp.HandlerOpts{}).ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return answer
}

func TestAScrapeNamesThePartsThatHangAndHasAllOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := NewRegistry()
		released := make(chan struct{})
		var calls atomic.Int32
		Lakes(registry, func() []LakeState {
			calls.Add(1)
			<-released
			return []LakeState{{Table: "a", Files: 3}, {Table: "b", Files: 4}}
		})
		Postgres(registry, func() int {
			<-released
			return 2
		})
		TableUsage(registry, func() (live, stored int64) { return 5, 6 })
		LakeLoads(registry)(false)

		for range 2 {
			answer := scrapeOf(registry)
			require.Equal(t, http.StatusOK, answer.Code)
			text := answer.Body.String()
			require.Contains(t, text, `tidemark_metrics_omitted{metric="tidemark_lake_lag_seconds"} 1`)
			require.Contains(t, text, `tidemark_metrics_omitted{metric="tidemark_sql_postgres_sessions"} 1`)
			require.Contains(t, text, "tidemark_tablet_stored_bytes 6")
			require.Contains(t, text, "tidemark_lake_loads_total 1")
			require.NotContains(t, text, "tidemark_lake_files")
		}
		require.EqualValues(t, 1, calls.Load(), "the second scrape waits for the call of the first")

		close(released)
		synctest.Wait()
		text := scrapeOf(registry).Body.String()
		require.NotContains(t, text, "tidemark_metrics_omitted")
		require.Contains(t, text, `tidemark_lake_files{table="a"} 3`)
		require.Contains(t, text, `tidemark_lake_files{table="b"} 4`)
		require.EqualValues(t, 2, calls.Load(), "no scrape gets values from before it began")
	})
}

func TestACollectorThatPanicsFailsOnlyTheScrape(t *testing.T) {
	registry := NewRegistry()
	Lakes(registry, func() []LakeState { panic("broken") })
	_, err := registry.Gather()
	require.ErrorContains(t, err, "collecting tidemark_lake_lag_seconds: panic: broken")
}

func BenchmarkScrapeOfManyLakes(b *testing.B) {
	states := make([]LakeState, 10_000)
	for i := range states {
		states[i].Table = fmt.Sprint("shop.t", i*7919%len(states))
	}
	registry := NewRegistry()
	Lakes(registry, func() []LakeState { return states })
	b.ReportAllocs()
	for b.Loop() {
		require.Equal(b, http.StatusOK, scrapeOf(registry).Code)
	}
}

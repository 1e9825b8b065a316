package sqlpool

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/warning"
)

const testCacheBytes = 32 << 10

// newCacheFixture also returns the fingerprint that the tables have now.
func newCacheFixture(t *testing.T) (fixture, *string) {
	current := "first"
	areUnchanged := func(_ context.Context, names []string, fingerprint string) bool {
		require.Equal(t, []string{"t"}, names)
		return fingerprint == current
	}
	return newFixture(t, Options{CacheBytes: testCacheBytes, AreUnchanged: areUnchanged}), &current
}

func (f fixture) isHit(user, session string) bool {
	before := f.CacheStats().Hits
	ctx, warnings := warning.Collect(f.as(user))
	var rows []string
	require.NoError(f.t, f.Run(ctx, Statement{Query: "cacheable", Postgres: []byte(session)}, onText(func(text string) error {
		rows = append(rows, text)
		return nil
	})))
	require.Equal(f.t, []string{"rows"}, rows)
	require.Equal(f.t, []string{"a warning"}, warnings.Take())
	return f.CacheStats().Hits > before
}

func TestAResultIsRepeatedOnlyForTheSameUserSettingsAndTables(t *testing.T) {
	f, fingerprint := newCacheFixture(t)
	require.False(t, f.isHit("ana", `{"id": 1}`))
	require.True(t, f.isHit("ana", `{"id": 2}`))
	require.False(t, f.isHit("bo", `{"id": 1}`))
	require.False(t, f.isHit("ana", `{"id": 1, "schemas": ["shop"]}`))
	*fingerprint = "second"
	require.False(t, f.isHit("ana", `{"id": 1}`))
}

func TestAFullCacheDropsTheLeastRecentlyUsedResults(t *testing.T) {
	f, _ := newCacheFixture(t)
	f.isHit("ana", "{}")
	for n := range 100 {
		f.isHit("ana", fmt.Sprintf(`{"n": %d}`, n))
		require.True(t, f.isHit("ana", "{}"))
		require.LessOrEqual(t, f.CacheStats().Bytes, int64(testCacheBytes))
	}
	require.False(t, f.isHit("ana", `{"n": 0}`))
}

func TestRetiringTheWorkersErasesResultsIncludingThoseUnderWay(t *testing.T) {
	f, _ := newCacheFixture(t)
	f.isHit("ana", "{}")
	require.Positive(t, f.CacheStats().Bytes)
	require.NoError(t, f.Run(f.as("ana"), Statement{Query: "cacheable"}, onText(func(string) error {
		f.RetireWorkers()
		return nil
	})))
	require.Zero(t, f.CacheStats().Bytes)
}

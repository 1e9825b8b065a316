package tablecatalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestASortOrderAndBloomFiltersNeedColumnsThatStay(t *testing.T) {
	a := newAltered(t, meta.NewestLevel, "n int64, x float64, l list<int64>, s string, b binary")
	sorted := protocol.Alteration{Lake: new(true), SortBy: []string{"x", "n"}, BloomFilter: []string{"s"}}
	require.ErrorContains(t, a.alter(protocol.Alteration{SortBy: []string{"n"}}), "need the option lake")
	require.NoError(t, a.alter(sorted))
	for want, refused := range map[string]protocol.Alteration{
		`there is no column "m" for the sort order`:        {SortBy: []string{"m"}},
		"named twice for the sort order":                   {SortBy: []string{"n", "n"}},
		"cannot be used for the sort order":                {SortBy: []string{"l"}},
		"cannot be used for a Bloom filter":                {BloomFilter: []string{"x"}},
		"DuckDB 1.5 would then miss its rows":              {BloomFilter: []string{"b"}},
		"at most 8 columns":                                {BloomFilter: make([]string, 9)},
		`the lake is sorted by column "n"; to drop`:        {Drop: []string{"n"}},
		`column "s" has a Bloom filter; to drop or rename`: {Rename: map[string]string{"s": "text"}},
	} {
		require.ErrorContains(t, a.alter(refused), want)
	}
	require.NoError(t, a.alter(protocol.Alteration{Rename: map[string]string{"n": "m"}, SortBy: []string{"m"}}))
	require.Equal(t, []string{"m"}, a.current().Options.SortBy)
	require.Equal(t, []string{"s"}, a.current().Options.BloomFilter)
	require.NoError(t, a.alter(protocol.Alteration{BloomFilter: []string{}}))
	require.Empty(t, a.current().Options.BloomFilter)
	require.NoError(t, a.alter(protocol.Alteration{Lake: new(false), Drop: []string{"m"}}))
	require.Empty(t, a.current().Options.SortBy)
}

func TestTheHistoryEndsWithTheLake(t *testing.T) {
	a := newAltered(t, meta.NewestLevel, "n int64")
	history := protocol.Alteration{Lake: new(true), LakeHistoryMs: new(int64(1000))}

	require.NoError(t, a.alter(history))
	require.EqualValues(t, 1000, a.current().Options.LakeHistoryMs)
	require.NoError(t, a.alter(protocol.Alteration{Lake: new(false)}))
	require.Zero(t, a.current().Options.LakeHistoryMs)
}

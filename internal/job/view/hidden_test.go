package view

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnEarlierViewWithAStarOverHiddenColumnsWarnsUntilAReviewClearsIt(t *testing.T) {
	hidden := func(string) []string { return []string{"_key", "_copy"} }
	for query, warns := range map[string]bool{
		"select distinct * from staged":           true,
		"SELECT s.* FROM staged s":                true,
		"select sum(n) from (from staged)":        true,
		"select count(*), sum(n * 2) from staged": false,
	} {
		d := &definition{Query: query}
		d.Planned.Sources = []string{"default.staged"}
		d.Planned.Columns = map[string][]string{"default.staged": {"n", "_key", "_copy"}}
		require.Equal(t, warns, d.starNote("v", hidden) != "", query)
		require.Empty(t, d.starNote("v", func(string) []string { return nil }), "its source is a table")
		d.Planned.Lineage = &columnLineage{ReadsHidden: !warns}
		require.Equal(t, !warns, d.starNote("v", hidden) != "", "the review decides")
	}
}

package view

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// withSource returns the definitions of a node whose only table is default.source.
func withSource(t *testing.T, options protocol.Options) *definitions {
	log := logAtLevel(t, meta.NewestLevel)
	tables := tablecatalog.New(log, tablecatalog.Options{})
	_, err := tables.Create(t.Context(), "default.source", arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}}, nil), options)
	require.NoError(t, err)
	return &definitions{o: &Options{Meta: log, Catalog: tables}}
}

func totalsOf(source string) *definition {
	return &definition{Planned: planned{ViewPlan: protocol.ViewPlan{Kind: protocol.PlanAdd, Sources: []string{source}}}}
}

func TestTotalsOfExpiredRowsAreGuardedAfterTheSourceHasGotAKey(t *testing.T) {
	ds := withSource(t, protocol.Options{PrimaryKey: []string{"n"}})
	settle := func(body protocol.AlterView, outlives bool) error {
		return ds.settleExpiry("v", totalsOf("default.source"), totalsOf("default.source"), body, outlives)
	}
	require.ErrorContains(t, settle(protocol.AlterView{}, true), "--allow-loss")
	require.NoError(t, settle(protocol.AlterView{AllowLoss: true}, true))
	require.NoError(t, settle(protocol.AlterView{}, false))
}

func TestAViewPassesOnKeepingAfterItsLogWasDropped(t *testing.T) {
	ds := withSource(t, protocol.Options{})
	old, next := totalsOf("default.dropped"), totalsOf("default.source")
	next.DropsExpired = true
	require.NoError(t, ds.inheritExpiry("v", old, next))
	require.True(t, ds.keepsExpired(next))
}

package tablecatalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const sessionColumns = "id int64, seen timestamp, born date, n int64"

// newSessions returns a table "t" with a primary key, and without a row TTL.
func newSessions(t *testing.T, level meta.Level) altered {
	a := newAltered(t, level, sessionColumns)
	require.NoError(t, a.Drop(t.Context(), a.current()))
	_, err := a.Create(t.Context(), "t", arrowtest.Schema(sessionColumns), protocol.Options{PrimaryKey: []string{"id"}})
	require.NoError(t, err)
	return a
}

func TestARowTTLNeedsAKeyATimeAndAnUpgradedCluster(t *testing.T) {
	a := newSessions(t, meta.LevelRelease0110)
	key := []string{"id"}
	for want, options := range map[string]protocol.Options{
		"needs a primary key":      {RowTTLMs: 1000},
		"needs a row TTL too":      {PrimaryKey: key, RowTTLColumn: "seen"},
		"at least 1s, not 30 ms":   {PrimaryKey: key, RowTTLMs: 30},
		"at least 1s, not -1 ms":   {PrimaryKey: key, RowTTLMs: -1},
		`no column "gone"`:         {PrimaryKey: key, RowTTLMs: 1000, RowTTLColumn: "gone"},
		`"n" of type int64 cannot`: {PrimaryKey: key, RowTTLMs: 1000, RowTTLColumn: "n"},
		"finish the upgrade first": {PrimaryKey: key, RowTTLMs: 1000},
	} {
		_, err := a.Create(t.Context(), "u", arrowtest.Schema(sessionColumns), options)
		require.ErrorIs(t, err, ErrInvalid)
		require.ErrorContains(t, err, want)
	}
	change := protocol.Alteration{RowTTLMs: new(int64(1000))}
	require.ErrorContains(t, a.alter(change), "finish the upgrade first")
	a.raise(meta.LevelRelease0120)
	require.NoError(t, a.alter(change))
}

func TestARowTTLFollowsItsColumnAndKeepsItFromGoing(t *testing.T) {
	a := newSessions(t, meta.NewestLevel)
	require.NoError(t, a.alter(protocol.Alteration{RowTTLMs: new(int64(1000)), RowTTLColumn: new("seen")}))
	field, _ := a.current().RowTTLField()
	requireColumn := func(name string) {
		t.Helper()
		now, _ := a.current().RowTTLField()
		require.Equal(t, field, now)
		require.Equal(t, name, a.current().Options.RowTTLColumn)
	}
	swap := map[string]string{"seen": "born", "born": "seen"}
	require.NoError(t, a.alter(protocol.Alteration{Rename: swap}))
	requireColumn("born")
	require.NoError(t, a.NoteEdit(t.Context(), a.current().ID, Written)) // which stores the options again
	requireColumn("born")
	require.NoError(t, a.alter(protocol.Alteration{Rename: swap, RowTTLMs: new(int64(2000))}))
	requireColumn("seen")

	drop := protocol.Alteration{Drop: []string{"seen"}, Add: protocol.Schema{Schema: arrowtest.Schema("seen timestamp")}}
	require.ErrorContains(t, a.alter(drop), `rows expire by column "seen"`)
	require.ErrorContains(t, a.alter(widen("seen string")), "needs a timestamp or date")
	requireColumn("seen")

	next, err := a.nextSchema(a.current(), drop) // as an alteration does that has not seen the row TTL
	require.NoError(t, err)
	require.NoError(t, a.addSchema(t.Context(), a.current(), next))
	require.Zero(t, a.current().Options.RowTTLMs)

	require.NoError(t, a.alter(protocol.Alteration{RowTTLMs: new(int64(1000)), RowTTLColumn: new("seen")}))
	require.NoError(t, a.alter(protocol.Alteration{RowTTLMs: new(int64), Drop: drop.Drop}))
	require.Empty(t, a.current().Options.RowTTLColumn)
}

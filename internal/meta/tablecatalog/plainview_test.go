package tablecatalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (a altered) putPlainView(name string) error {
	if err := a.PreparePlainView(a.t.Context(), name); err != nil {
		return err
	}
	var change Change
	view := PlainView{Name: name, Query: "select 1 as n", Schema: protocol.Schema{Schema: arrowtest.Schema("n int32")}}
	require.NoError(a.t, change.PutPlainView(view, a.PlainViews()[name]))
	return a.Commit(a.t.Context(), &change)
}

func TestAPlainViewIsStoredAndAnnounced(t *testing.T) {
	a := newAltered(t, meta.NewestLevel, "n int32")
	var announcedAt uint64
	a.Catalog = New(a.log, Options{Announce: func() { announcedAt = a.log.View().Index() }})
	require.NoError(t, a.putPlainView("marts.v"))
	require.Equal(t, a.log.View().Index(), announcedAt)
	require.ErrorContains(t, a.DropDatabase(t.Context(), "marts"), "not empty")
}

func TestATableAndAPlainViewCannotGetOneNameAtTheSameTime(t *testing.T) {
	a := newAltered(t, meta.NewestLevel, "n int32")
	require.ErrorIs(t, a.putPlainView("default.t"), ErrExists)

	creation, _, err := a.planCreate("v", arrowtest.Schema("n int32"), protocol.Options{})
	require.NoError(t, err)
	var rename Change
	rename.Set(a.current(), "default.v", Lifecycle{})
	require.NoError(t, a.putPlainView("default.v"))
	_, err = a.create(t.Context(), creation)
	require.ErrorIs(t, err, ErrExists)
	require.ErrorIs(t, a.Commit(t.Context(), &rename), ErrExists)

	rename.DropPlainView(a.PlainViews()["default.v"])
	require.NoError(t, a.Commit(t.Context(), &rename))
	require.Empty(t, a.PlainViews())
}

func TestAnUnreadablePlainViewCanBeReplaced(t *testing.T) {
	a := newAltered(t, meta.NewestLevel, "n int32")
	_, err := a.log.Do(t.Context(), meta.PutKv{Key: meta.PlainViewPrefix + "default.v", Value: []byte(`{"v":2,"query":"newer"}`)})
	require.NoError(t, err)
	require.Empty(t, a.PlainViews()["default.v"].Query)
	require.NoError(t, a.putPlainView("default.v"))
	require.Equal(t, "select 1 as n", a.PlainViews()["default.v"].Query)
}

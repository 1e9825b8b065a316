package tablecatalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
)

func TestChangesOfATableAreAnnouncedWhereTheyAreMadeAndWhereTheyAreSeen(t *testing.T) {
	a := newAltered(t, meta.NewestLevel, "n int32")
	var madeAt, seenAt uint64
	a.Catalog = New(a.log, Options{Announce: func() { madeAt = a.log.View().Index() }})
	other := New(a.log, Options{Announce: func() { seenAt = a.log.View().Index() }})
	other.AnnounceChanges()

	table := a.current()
	rename := func(name string) error {
		current, err := a.ByID(table.ID)
		require.NoError(t, err)
		return a.Rename(t.Context(), map[*Table]string{current: name})
	}
	for _, change := range []func() error{
		func() error { return a.alter(widen("n int64")) },
		func() error { return rename("default.u") },
		func() error { return rename("default.t") },
		func() error { return a.Drop(t.Context(), a.current()) },
	} {
		require.NoError(t, change())
		other.AnnounceChanges()
		index := a.log.View().Index()
		require.Equal(t, []uint64{index, index}, []uint64{madeAt, seenAt})

		_, err := a.log.Do(t.Context(), meta.PutKv{Key: "unrelated", Value: []byte("v")})
		require.NoError(t, err)
		other.AnnounceChanges()
		require.Equal(t, index, seenAt)
	}
}

package ingest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/placement/jobrecord"
	"github.com/tidemark-io/tidemark/internal/placement/jobs"
	"github.com/tidemark-io/tidemark/internal/schema/registry/registrytest"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablejob"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestOnlyTheIngestionsThatAChangeTouchesAreAssignedAgain(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	s := New(Options{Env: tablejob.Env{Meta: log}})
	earlier := log.View()
	changed := func(commands ...meta.Command) map[string]jobs.Assignment {
		for _, c := range commands {
			_, err := log.Do(t.Context(), c)
			require.NoError(t, err)
		}
		assigned, err := s.assignChanged(earlier, log.View())
		require.NoError(t, err)
		earlier = log.View()
		return assigned
	}
	define := func(name string, table meta.TableID) meta.Command {
		d := &definition{IngestionSpec: protocol.IngestionSpec{Name: name, Table: "db." + name}, TableID: table}
		return jobrecord.Put(d.key(), d)
	}
	require.Len(t, changed(define("a", 0), define("b", 0)), 2)
	require.Empty(t, changed(meta.PutKv{Key: "unrelated"}))

	catalog := tablecatalog.New(log, func(context.Context) error { return nil })
	table, err := catalog.Create(t.Context(), "db.a", arrowtest.Schema("n int64"), protocol.Options{})
	require.NoError(t, err)
	byName := changed()
	require.Len(t, byName, 1)
	require.Contains(t, byName, "a")

	require.Len(t, changed(define("b", table.ID)), 1)
	require.Len(t, changed(meta.DropTable{Table: table.ID}), 2)
	require.True(t, changed(meta.DeleteKv{Key: definitionPrefix + "a"})["a"].Idle)
}

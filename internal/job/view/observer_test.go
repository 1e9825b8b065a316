package view

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestARoundEndsBetweenStatements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		n := hosttest.Start(t, meta.NewestLevel)
		tables := tableservice.New(tableservice.Options{
			NodeID: hosttest.NodeID, Meta: n.Meta, Catalog: n.Catalog, Tablets: n.Host, LookupBytes: 1 << 26, Now: n.Now,
			Address: func(int32) string { return "" },
		})
		table, err := n.Catalog.Create(ctx, "default.t", arrowtest.Schema("day int64, n int64"), protocol.Options{PartitionBy: []string{"day"}})
		require.NoError(t, err)
		write := func(text string) {
			rows := arrowtest.Rows(t, table.Newest().Schema, text)
			put := flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}}
			w, err := tables.Writes.OpenWriter(ctx, put, rows.Schema(), tableservice.WriterOptions{})
			require.NoError(t, err)
			require.NoError(t, w.Write(ctx, tableservice.Input{Rows: rows}))
			require.NoError(t, w.Close())
		}
		beginStatement := func(name string) {
			load := tablecatalog.Load{Staged: table.Name + tablecatalog.LoadMark + name, Target: table.ID, Rows: 2}
			var change tablecatalog.Change
			change.PutLoad(load)
			change.NoteCommit(load)
			require.NoError(t, n.Catalog.Commit(ctx, &change))
		}
		endStatement := func(name string) {
			load, _ := tablecatalog.FindLoad(n.Meta.View(), table.Name+tablecatalog.LoadMark+name)
			require.NoError(t, n.Catalog.DropLoad(ctx, load))
		}

		beginStatement("1")
		write("[1,1]")
		ob := &observer{o: &Options{Env: tablejob.Env{Meta: n.Meta, Catalog: n.Catalog, Tables: tables}}}
		d := &definition{}
		d.Planned.Sources = []string{table.Name}
		var sources map[string]observed
		observedErr := make(chan error, 1)
		go func() {
			var err error
			sources, _, err = ob.observeWholeSources(ctx, d, nil)
			observedErr <- err
		}()
		synctest.Wait()
		write("[2,2]")
		beginStatement("2") // the observer does not wait for this one, but must notice it
		write("[2,3]")
		endStatement("1")
		synctest.Wait()
		write("[3,4]")
		endStatement("2")

		require.NoError(t, <-observedErr)
		require.EqualValues(t, 4, sources[table.Name].since(position{}))
		require.Equal(t, tablecatalog.LastCommit(n.Meta.View(), table.ID), sources[table.Name].LastCommit)
	})
}

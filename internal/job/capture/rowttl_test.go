package capture

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/service/table/logstats"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestATableHasEitherACaptureOrARowTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.Start(t, meta.NewestLevel)
		tables := tableservice.New(tableservice.Options{
			NodeID: hosttest.NodeID, Meta: n.Meta, Catalog: n.Catalog, Tablets: n.Host, Now: n.Now,
			Address: func(int32) string { return "" }, Statistics: logstats.Options{Log: slog.New(slog.DiscardHandler)},
		})
		t.Cleanup(tables.Close)
		s := &Service{o: Options{Env: tablejob.Env{Meta: n.Meta, Catalog: n.Catalog, Tables: tables}}}
		tables.Hooks.Feeders.Add(s.Feeds)
		stored, err := n.Catalog.Create(t.Context(), "shop.orders", arrow.NewSchema(orders().fields(false), nil), protocol.Options{PrimaryKey: []string{"id"}})
		require.NoError(t, err)
		setTTL := func(age time.Duration) error {
			change := protocol.Alteration{RowTTLMs: new(age.Milliseconds())}
			_, err := tables.DDL.AlterForClient(t.Context(), flightrpc.AlterTable{Name: stored.Name, Alteration: change})
			return err
		}
		d := &definition{CaptureSpec: protocol.CaptureSpec{Name: "shop"}}
		state := &tableState{Name: stored.Name, Shape: orders(), TableID: stored.ID}
		save := func() {
			_, err := n.Meta.Propose(t.Context(), jobrecord.Put(d.key(), d), jobrecord.Put(tablesPrefix(d.Name)+state.Name, state))
			require.NoError(t, err)
		}

		require.NoError(t, setTTL(time.Hour))
		_, err = (&aligner{o: &s.o, def: d}).alignTable(t.Context(), &table{tableState: state}, orders())
		require.ErrorContains(t, err, "'tidemark table alter shop.orders --row-ttl 0'")

		save()
		require.NoError(t, setTTL(0), "as that message advises")
		require.ErrorContains(t, setTTL(time.Hour), "cannot have a row TTL")

		state.IsRemoved = true
		save()
		require.NoError(t, setTTL(time.Hour))
	})
}

package view

import (
	"fmt"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestOnlyViewsThatHaveSeenLostRowsStartAgain(t *testing.T) {
	log := logAtLevel(t, meta.NewestLevel)
	tables := tablecatalog.New(log, tablecatalog.Options{})
	create := func(name string) meta.TableID {
		table, err := tables.Create(t.Context(), name, arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}}, nil), protocol.Options{})
		require.NoError(t, err)
		return table.ID
	}
	at := func(table meta.TableID, end int64) position {
		return position{Table: table, Buckets: map[bucket]span{{partition: meta.NoPartition}: {End: end}}}
	}
	source := create("default.source")
	for i, c := range []struct{ read, written, repairs int64 }{{0, 0, 0}, {1, 0, 1}, {0, 1, 1}} {
		id := create(fmt.Sprint("default.view", i))
		require.NoError(t, jobrecord.Save(t.Context(), log, tablecatalog.ViewKey(id), &definition{}, nil))
		last := checkpoint{View: at(id, c.written), Sources: moment{"source": at(source, c.read)}}
		require.NoError(t, saveRecord(t.Context(), log, checkpointKey(id), 0, last))
		require.NoError(t, RestartAfterLoss(t.Context(), log))
		def, err := loadDefinition(log.View(), id)
		require.NoError(t, err)
		require.EqualValues(t, c.repairs, def.Repairs)
	}
}

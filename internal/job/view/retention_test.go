package view

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestAViewsChangelogIsKeptMuchShorterThanTheRowsOfItsSources(t *testing.T) {
	const day = 24 * time.Hour
	log := logAtLevel(t, meta.NewestLevel)
	tables := tablecatalog.New(log, tablecatalog.Options{})
	create := func(name string, options protocol.Options) meta.TableID {
		table, err := tables.Create(t.Context(), "default."+name, arrowtest.Schema("n int64"), options)
		require.NoError(t, err)
		return table.ID
	}
	view := func(name string, dropsExpired bool, sources ...string) meta.TableID {
		id := create(name, protocol.Options{PrimaryKey: []string{"n"}})
		d := &definition{DropsExpired: dropsExpired}
		d.Planned.Kind = protocol.PlanAdd
		for _, source := range sources {
			d.Planned.Sources = append(d.Planned.Sources, "default."+source)
		}
		require.NoError(t, jobrecord.Save(t.Context(), log, tablecatalog.ViewKey(id), d, nil))
		return id
	}
	table := create("forever", protocol.Options{PrimaryKey: []string{"n"}})
	create("days", protocol.Options{RetentionMs: (16 * day).Milliseconds()})
	create("hours", protocol.Options{RetentionMs: (2 * time.Hour).Milliseconds()})
	create("seconds", protocol.Options{RetentionMs: 6000})
	create("small", protocol.Options{RetentionBytes: 1 << 20})

	retentions := NewChangelogRetentions(log, tables)
	for id, want := range map[meta.TableID]logtablet.Retention{
		table:                                    {},
		view("of_forever", true, "forever"):      {},
		view("of_days", true, "days", "forever"): {Age: 2 * day},
		view("of_view", true, "of_days"):         {Age: 2 * day},
		view("of_hours", true, "days", "hours"):  {Age: time.Hour},
		view("of_seconds", true, "seconds"):      {Age: 6 * time.Second},
		view("of_small", true, "small", "gone"):  {Bytes: 1 << 20},
		view("keeping", false, "days"):           {},
		view("of_keeping", true, "keeping"):      {},
		view("cycle", true, "cycle"):             {},
	} {
		of, err := tables.ByID(id)
		require.NoError(t, err)
		require.Equal(t, want, retentions.Of(id), of.Name)
	}
}

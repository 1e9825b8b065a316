package lakehost

import (
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// definitionOf leaves out how new files are sorted and filtered; [Host.definition] is for writing.
func definitionOf(t *tablecatalog.Table) laketable.Definition {
	d := laketable.Definition{Versions: t.Versions, PrimaryKey: t.Options.PrimaryKey, Incomplete: t.Lifecycle.Phase == tablecatalog.Staged}
	d.History = time.Duration(t.Options.LakeHistoryMs) * time.Millisecond
	for _, text := range t.Options.PartitionBy {
		d.PartitionBy = append(d.PartitionBy, laketable.PartitionField(routing.ParsePartitionField(text, t.Versions[0].Schema)))
	}
	return d
}

func (h *Host) definition(t *tablecatalog.Table) laketable.Definition {
	d := definitionOf(t)
	d.Expires = !t.Keyed() && (t.Options.RetentionMs > 0 || t.Options.RetentionBytes > 0)
	d.BloomFilter = t.Options.BloomFilter
	switch {
	case len(t.Options.SortBy) == 0:
		d.SortBy = t.Options.PrimaryKey
	case !tablecatalog.IsUnsorted(t.Options.SortBy):
		d.SortBy = t.Options.SortBy
	}
	return d
}

// Rules are what lakes require of the catalog of tables.
type Rules struct{ Meta *meta.Log }

// CheckTable is a [tablecatalog.LakeCheck]. It also holds for a lake that is switched off but still has rows of the table.
func (r Rules) CheckTable(before, after *tablecatalog.Table) error {
	var state lakestate.State
	if before != nil {
		state, _ = lakestate.Get(r.Meta.View(), before.ID) // its rounds report the error
	}
	hasLake := state.Version != 0 && !state.Dropped
	changed := before != nil && after.Newest().ID != before.Newest().ID
	if !after.Options.Lake && (!hasLake || !changed) {
		return nil
	}
	if changed && (hasLake || before.Options.Lake) {
		err := laketable.CheckChange(before.Newest(), after.Newest())
		if err != nil && !before.Options.Lake {
			return fmt.Errorf("the lake is off, but stays while it has the only copy of some rows: %w", err)
		}
		if err != nil {
			return err
		}
	}
	return laketable.Check(definitionOf(after))
}

// Unpromotable implements [tablecatalog.LakeRenumbering].
func (Rules) Unpromotable(from, to arrowcast.Version) []int32 {
	return laketypes.Unpromotable(from, to)
}

// Unportable implements [tablecatalog.LakeRenumbering].
func (Rules) Unportable(v arrowcast.Version) []int32 {
	return laketypes.Unportable(v)
}

// CheckRows returns an error for values that a lake cannot hold.
func (h *Host) CheckRows(rows arrow.RecordBatch) error { return laketable.CheckRows(rows) }

// LimitsValues reports whether a type has values that [Host.CheckRows] refuses.
func (h *Host) LimitsValues(t arrow.DataType) bool { return laketypes.HasLimitedRange(t) }

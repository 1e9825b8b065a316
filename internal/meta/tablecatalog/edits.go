package tablecatalog

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// Edit is a kind of change of a table's rows that filling it again from a topic would undo. The texts are stored.
type Edit string

// The kinds of edit.
const (
	// Written is a client's write or delete. Its bucket remembers that, so that a write needs no change of the metadata. It is
	// noted for the table only when the bucket is removed or copied.
	Written          Edit = "written"
	Trimmed          Edit = "trimmed"
	PartitionDropped Edit = "partition_dropped"
	// LeftOut is a rebuild that has not copied all rows.
	LeftOut Edit = "left_out"
	// OtherSource means that the table has rows from before one of its ingestions, or from one that was deleted.
	OtherSource Edit = "other_source"
	// SourceLost means that the topic of an ingestion has lost records whose rows the table has.
	SourceLost Edit = "source_lost"
)

// NoteEdit durably sets [Lifecycle.Edit], unless the table has one. Call it before the change.
func (c *Catalog) NoteEdit(ctx context.Context, id meta.TableID, edit Edit) error {
	for {
		t, err := c.ByID(id)
		if err != nil || t.Lifecycle.Edit != "" {
			return err
		}
		lifecycle := t.Lifecycle
		lifecycle.Edit = edit
		var change Change
		change.Set(t, t.Name, lifecycle)
		if err := c.Commit(ctx, &change); !errors.Is(err, meta.ConfigConflict) {
			return err
		}
	}
}

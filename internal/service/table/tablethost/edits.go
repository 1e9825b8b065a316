package tablethost

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// noteClientWrites makes a primary-key table remember that clients have written to partitions, before some commands remove them.
func (ss *storedState) noteClientWrites(ctx context.Context, view *meta.State, table *meta.Table, removals []meta.Command) error {
	if table.Kind != meta.PrimaryKeyTable {
		return nil
	}
	for _, removal := range removals {
		p, _ := table.Partition(removal.(meta.DropEmptyPartition).Partition)
		for n, b := range p.Buckets() {
			s, _ := view.Stream(b.Stream)
			id := meta.BucketID{Table: table.ID, Partition: p.ID, Bucket: n}
			// The trim that emptied the log has saved its snapshot.
			final, _ := logtablet.StoredFinal(tablecatalog.Snapshots{Log: ss.o.Meta}, id.WriterSnapshotKey(), s.End)
			if final.UnsourcedEnd > 0 {
				return ss.o.Catalog.NoteEdit(ctx, table.ID, tablecatalog.Written)
			}
		}
	}
	return nil
}

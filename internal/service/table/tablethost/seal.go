package tablethost

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/changelogmap"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/meta/topicseal"
)

// sealed is true during a rebuild's swap, and for a table whose changelog topic is sealed for its drop.
func (op *opener) sealed(id meta.TableID) bool {
	t, err := op.o.Catalog.ByID(id)
	switch {
	case err != nil:
		return false
	case t.Lifecycle.Phase.IsSealed() || !t.Keyed():
		return t.Lifecycle.Phase.IsSealed()
	}
	view := op.o.Meta.View()
	changelog, exists := changelogmap.Find(view, t.Name, id)
	return exists && topicseal.Has(view, changelog.Topic())
}

// Final describes a bucket that this node leads, once all its batches are durable. Unless it is sealed, more may follow. With keyed,
// rows counts its current rows. It opens an idle bucket only if the metadata cannot tell.
func (h *Host) Final(ctx context.Context, id meta.BucketID, keyed bool) (final logtablet.Final, rows int64, err error) {
	if summary, _, idle := h.Idle(id); idle {
		final, known := logtablet.StoredFinal(tablecatalog.Snapshots{Log: h.o.Meta}, id.WriterSnapshotKey(), summary.HighWatermark)
		if known && keyed && final.End > 0 {
			rows, known = h.StoredRows(id, final.End)
		}
		if known {
			return final, rows, nil
		}
	}
	open, err := h.Bucket(ctx, id)
	if err != nil {
		return final, 0, err
	}
	defer open.Release()
	final, err = open.Log.Final(ctx)
	if err == nil && keyed {
		rows, err = open.KV.CountSubmitted(ctx)
	}
	return final, rows, err
}

package tablecatalog

import (
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// HasPackedColumns reports whether batches may have the codec [arrowbatch.Packed].
func HasPackedColumns(view *meta.State) bool { return view.Level() >= meta.LevelRelease0120 }

// DefaultCodec returns how a node compresses the batches of a table that has no option compression. A changelog gets byte planes,
// whose zstd profits from the values that the two rows of an update share.
func (t *Table) DefaultCodec(view *meta.State) arrowbatch.Codec {
	if t.Keyed() || !HasPackedColumns(view) {
		return arrowbatch.Planes
	}
	return arrowbatch.Packed
}

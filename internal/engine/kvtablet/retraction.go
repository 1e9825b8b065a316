package kvtablet

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// Retraction returns the range that makes a write a retraction, if its source has it. That logs a delete for each of its keys that has
// no row, and changes neither rows nor tombstones. A rebuild thus tells the changelog's consumers of the rows that it has left out.
// The range moves no position.
func Retraction() arrowbatch.SourceRange { return arrowbatch.SourceRange{Partition: -2, Last: -1} }

// IsRetraction reports whether a batch with a source, which may be nil, is a [Retraction].
func IsRetraction(source *arrowbatch.Source) bool {
	return source != nil && slices.Contains(source.Ranges, Retraction())
}

// retract is merge for a retraction.
func (m *merger) retract(old []byte, row int) ([]byte, error) {
	if rowsIn(old) > 0 {
		return old, nil
	}
	return old, m.emitDelete(m.keyOnly(row))
}

func (m *merger) emitDelete(cells [][]byte) error {
	m.scratch = startValue(m.scratch[:0], m.stored.newest.ID)
	for _, cell := range cells {
		m.scratch = rowcodec.AppendCell(m.scratch, cell)
	}
	return m.emit(arrowbatch.Delete, m.stored.copy(m.scratch))
}

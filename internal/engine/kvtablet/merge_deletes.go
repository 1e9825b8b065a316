package kvtablet

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// versionedDeletes is the merge rule of a table with that option.
type versionedDeletes struct {
	merger            *merger
	versionAt         int             // among the columns
	deletedMs, expiry int64           // tombstones from before expiry do not count
	blocked           *blockedUpserts // may be nil
}

// merge is merger.merge for values that may be tombstones. A delete wins a tie in either order, because it often carries the
// version of the row that it deletes. One without a version always applies.
func (d *versionedDeletes) merge(old []byte, row int) ([]byte, error) {
	stored, deleted := old, isTombstone(old)
	if deleted {
		stored = old[tombstoneHeaderSize:]
		if deletedAt(old) < d.expiry {
			stored = nil
		}
	}
	var cells [][]byte
	if stored != nil {
		upgraded, err := d.merger.stored.upgrade(stored)
		if err != nil {
			return nil, err
		}
		cells = splitCells(upgraded, len(d.merger.columns))
	}
	column := &d.merger.columns[d.versionAt]
	version := d.merger.given(column, row)
	order := 1 // of the written version against the stored one
	if cells != nil && cells[d.versionAt] != nil {
		order = -1
		if version != nil {
			order = rowcodec.Compare(column.Type, version, cells[d.versionAt])
		}
	}
	change := d.merger.change(row)
	if d.blocked != nil {
		d.blocked.note(row, change, deleted && order <= 0, order == 0)
	}
	switch {
	case change != arrowbatch.Delete && !deleted:
		return d.merger.merge(old, row)
	case d.merger.verbatim && change == arrowbatch.Insert, d.blocked != nil && change == FollowsDelete:
		return d.merger.merge(nil, row)
	case change == arrowbatch.UpdateBefore, deleted && order <= 0 && (change == arrowbatch.Delete || d.merger.has(column, row)):
		return old, nil
	case change != arrowbatch.Delete:
		return d.merger.merge(nil, row)
	case version == nil && (deleted || old == nil), version != nil && order < 0:
		return old, nil
	case deleted || old == nil:
		cells = d.merger.keyOnly(row)
	}
	// The changelog restores the tombstone, so its row has the version of the delete.
	if version != nil {
		cells[d.versionAt] = version
	}
	tombstone := newTombstone(d.deletedMs, d.merger.stored.newest.ID, len(cells), d.versionAt, cells[d.versionAt])
	return tombstone, d.merger.emitDelete(cells)
}

func splitCells(value []byte, columns int) [][]byte {
	cells, rest := make([][]byte, columns), value[schemaIDSize:]
	for i := range cells {
		cells[i], rest = rowcodec.NextCell(rest)
	}
	return cells
}

// keyOnly returns the cells that the changelog gets for the delete of a key without a row.
func (m *merger) keyOnly(row int) [][]byte {
	if m.placeholders == nil {
		for _, c := range m.columns {
			m.placeholders = append(m.placeholders, placeholder(c.Field))
		}
	}
	cells := slices.Clone(m.placeholders)
	for i, c := range m.columns {
		if slices.Contains(m.key, c.Name) {
			cells[i] = c.value(row)
		}
	}
	return cells
}

// placeholder returns null, or the zero value of a column that takes no null.
func placeholder(f arrow.Field) []byte {
	if f.Nullable {
		return nil
	}
	b := array.NewBuilder(memory.NewGoAllocator(), f.Type)
	b.AppendEmptyValue()
	return rowcodec.Values(b.NewArray())(0)
}

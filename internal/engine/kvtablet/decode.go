package kvtablet

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// decode returns the rows of a changelog batch.
func (o *Options) decode(b arrowbatch.Batch) (arrow.RecordBatch, error) {
	id := b.Header().SchemaID
	versions := o.Versions()
	if int(id) >= len(versions) {
		return nil, fmt.Errorf("unknown schema id %d", id)
	}
	return b.Decode(versions[id].Schema)
}

func (o *Options) updateOf(b arrowbatch.Batch) (*update, error) {
	rows, err := o.decode(b)
	if err != nil {
		return nil, err
	}
	if IsRetraction(b.Source()) {
		u := newUpdate(nil)
		u.end = b.Header().End()
		u.replacing = b.Header().BaseOffset
		return u, nil
	}
	h := b.Header()
	h.Timestamp = deleteTimeOf(b.Source(), h.Timestamp)
	u := o.updateOfRows(rows, b.Changes(), h)
	u.writtenMs = WriteTimeOf(b.Source(), b.Header().Timestamp)
	u.keepsExpired = hasDeleteTime(b.Source())
	return u, nil
}

func (o *Options) updateOfRows(rows arrow.RecordBatch, changes []byte, h arrowbatch.Header) *update {
	var (
		columns []func(int) []byte
		memory  arena
		value   []byte
		added   int64
	)
	for _, column := range rows.Columns() {
		columns = append(columns, rowcodec.Values(column))
	}
	entries, entryOf := distinctKeys(rows, o.Table.PrimaryKey)
	for row, change := range changes {
		e := &entries[entryOf[row]]
		if change == arrowbatch.Delete || change == arrowbatch.UpdateBefore {
			e.value = nil
			added--
			if change == arrowbatch.Delete && o.Table.VersionedDeletes {
				at := rows.Schema().FieldIndices(o.Table.VersionColumn)[0]
				e.value = newTombstone(h.Timestamp, h.SchemaID, len(columns), at, columns[at](row))
			}
			continue
		}
		value = startValue(value[:0], h.SchemaID)
		for _, column := range columns {
			value = rowcodec.AppendCell(value, column(row))
		}
		e.value = memory.copy(value)
		added++
	}
	u := newUpdate(entries)
	u.end, u.replacing = h.End(), firstReplacing(h.BaseOffset, changes)
	u.added, u.replayCost = added, replayCost(rows)
	u.uncounted = o.Table.VersionedDeletes && slices.Contains(changes, arrowbatch.Delete)
	return u
}

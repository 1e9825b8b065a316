package laketable

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// A query can do without the index, so it waits only so long for another user, and has only so many rows and files read for it.
const (
	queryIndexWait  = 20 * time.Millisecond
	queryIndexRows  = 1 << 17
	queryIndexFiles = 8
)

// ErrNotIndexed says that the [Index] is busy, or too far from a version of a table to answer at once.
var ErrNotIndexed = errors.New("the keys of these files are not indexed yet")

// Positions has rows by the name of their data file.
type Positions map[string][]int64

// Replaced returns the rows of a primary-key bucket's files that a range of its changelog updates or deletes. It writes no file.
// It returns [ErrNotIndexed] rather than wait for the index, which the next round brings up to date.
func (t *Table) Replaced(ctx context.Context, def Definition, b Bucket, changes Range, source Source, index *Index) (Positions, error) {
	keys, err := replacedKeys(ctx, def, changes, source)
	if err != nil || len(keys) == 0 {
		return nil, err
	}
	if t.Shares(b) {
		b = b.Shared()
	}
	byID, err := index.locate(ctx, t, def, b, keys, forQuery)
	if err != nil {
		return nil, err
	}
	positions := Positions{}
	for _, f := range t.files[b] {
		if found := byID[f.entry.dataID]; len(found) > 0 {
			positions[f.entry.name] = found
		}
	}
	return positions, nil
}

// replacedKeys returns the keys that a range of a changelog updates or deletes, sorted and each once.
func replacedKeys(ctx context.Context, def Definition, changes Range, source Source) ([]string, error) {
	var replaced []string
	var rows int64
	end, err := readLog(ctx, source, changes.From, changelogBytes, func(batch Batch) error {
		rows += batch.Rows.NumRows()
		keys := rowcodec.NewKeys(batch.Rows, def.PrimaryKey)
		for row, kind := range batch.Changes {
			if kind == arrowbatch.UpdateAfter || kind == arrowbatch.Delete {
				replaced = append(replaced, string(keys.Append(nil, row)))
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if end != changes.To || rows != changes.To-changes.From {
		return nil, fmt.Errorf("the changes from offset %d to %d are too large, or were trimmed", changes.From, changes.To)
	}
	slices.Sort(replaced)
	return slices.Compact(replaced), nil
}

// isNear reports whether a query may bring b to a version of a bucket's files.
func (b *bucketIndex) isNear(version int64, files []*dataFile) bool {
	if version < b.version { // a round needs the newer one
		return false
	}
	indexed := b.files
	if b.isWasteful(files) {
		indexed = nil
	}
	var rows, unread int64
	for _, f := range files {
		if known := indexed[f.entry.dataID]; known == nil || !known.keysRead {
			rows += f.entry.rows
			unread++
		}
	}
	return rows <= queryIndexRows && unread <= queryIndexFiles
}

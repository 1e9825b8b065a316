package tableservice

import (
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// keysPerLookup bounds the result of one lookup, which has whole rows.
const keysPerLookup = 256

// EachStored visits the rows that have any number of primary keys, or begin with them. The rows are valid only during the visit.
func (s *Lookups) EachStored(ctx context.Context, table *tablecatalog.Table, keys arrow.RecordBatch, visit func(arrow.RecordBatch)) error {
	lookup, err := s.OpenLookup(ctx, flightrpc.Lookup{Op: flightrpc.OpLookup, Path: []string{table.Name}})
	if err != nil {
		return err
	}
	if !lookup.Schema().Equal(table.Newest().Schema) {
		return Errorf(Aborted, "table %q was altered at the same time", table.Name)
	}
	return lookup.each(ctx, keys, keysPerLookup, 0, func(rows arrow.RecordBatch) error {
		visit(rows)
		return nil
	})
}

// EachStoredIn is [Lookups.EachStored] for a statement that has checked its rights. Each visit gets at most 1 MiB of rows, or a single
// row, and its error ends the call. It fails with [ErrSchemaChanged] if the table has other columns or another name by now.
func (s *Lookups) EachStoredIn(ctx context.Context, table *tablecatalog.Table, keys arrow.RecordBatch, visit func(arrow.RecordBatch) error) error {
	lookup := &Lookup{lookups: s, table: table}
	return lookup.each(ctx, keys, 16*keysPerLookup, smallLookupBytes, visit)
}

// each looks up step keys at a time, or fewer if their rows are too large. maxBytes, unless it is 0, bounds the rows of several keys.
func (l *Lookup) each(ctx context.Context, keys arrow.RecordBatch, step int64, maxBytes int, visit func(arrow.RecordBatch) error) error {
	if err := l.MatchKeys(keys.Schema()); err != nil {
		return err
	}
	for from := int64(0); from < keys.NumRows(); {
		count := min(step, keys.NumRows()-from)
		limit := maxBytes
		if count == 1 {
			limit = 0
		}
		call, cancel := context.WithTimeout(ctx, CallTimeout)
		found, err := l.Find(call, keys.NewSlice(from, from+count), limit)
		cancel()
		isTooLarge := errors.Is(err, kvtablet.ErrResultTooLarge) || KindOf(err) == Invalid
		if isTooLarge && count > 1 {
			step = max(count/4, 1)
			continue
		}
		if err != nil {
			return err
		}
		err = visit(found.Rows)
		if found.Release != nil {
			found.Release()
		}
		if err != nil {
			return err
		}
		from += count
	}
	return nil
}

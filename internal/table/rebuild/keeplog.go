package rebuild

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// lookupRows is how many keys are looked up at once.
const lookupRows = 1024

// withoutDuplicates returns those of a log's converted rows that replace the row before them with the same new key. The rows come in
// the order of their commit times.
//
// It also returns rows that a later one of the same call replaces. An attempt that repeats only some of the rows could otherwise store
// such a row over its equal.
func (a *attempt) withoutDuplicates(ctx context.Context, all numberedRows) (numberedRows, error) {
	rule := a.plan.keepRule
	if rule.isLast && rule.column == nil {
		return all, nil
	}
	kept, err := a.storedRanks(ctx, all.rows)
	if err != nil {
		return all, err
	}
	keys := rowcodec.NewKeys(all.rows, a.staged.Options.PrimaryKey)
	appendRank := rule.ranks(all.rows)
	return all.filter(func(row int) bool {
		key := string(keys.Append(nil, row))
		rank := appendRank(nil, row)
		if other, isTaken := kept[key]; isTaken && !rule.replaces(rank, other) {
			return false
		}
		kept[key] = rank
		return true
	})
}

// storedRanks returns the ranks of the staged table's rows with the keys of some others, by encoded key.
func (a *attempt) storedRanks(ctx context.Context, rows arrow.RecordBatch) (map[string][]byte, error) {
	names := a.staged.Options.PrimaryKey
	var fields []arrow.Field
	var columns []arrow.Array
	for _, name := range names {
		at := rows.Schema().FieldIndices(name)[0]
		fields = append(fields, rows.Schema().Field(at))
		columns = append(columns, rows.Column(at))
	}
	keys := array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows())
	lookup, err := a.o.Tables.Lookups.OpenLookup(ctx, protocol.Lookup{Op: protocol.OpLookup, Path: []string{a.staged.Name}})
	if err == nil {
		err = lookup.MatchKeys(keys.Schema())
	}
	if err != nil {
		return nil, err
	}
	stored := map[string][]byte{}
	for from, step := int64(0), int64(lookupRows); from < keys.NumRows(); {
		to := min(from+step, keys.NumRows())
		found, err := lookup.Find(ctx, keys.NewSlice(from, to), 0)
		if tableservice.KindOf(err) == tableservice.Invalid && step > 1 { // the rows are too large for one result
			step /= 2
			continue
		}
		if err != nil {
			return nil, err
		}
		encoded := rowcodec.NewKeys(found.Rows, names)
		appendRank := a.plan.keepRule.ranks(found.Rows)
		for row := range int(found.Rows.NumRows()) {
			stored[string(encoded.Append(nil, row))] = appendRank(nil, row)
		}
		if found.Release != nil {
			found.Release()
		}
		from = to
	}
	return stored, nil
}

package rebuild

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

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
	stored := map[string][]byte{}
	err := a.o.Tables.Lookups.EachStored(ctx, a.staged, keys, func(found arrow.RecordBatch) {
		encoded := rowcodec.NewKeys(found, names)
		appendRank := a.plan.keepRule.ranks(found)
		for row := range int(found.NumRows()) {
			stored[string(encoded.Append(nil, row))] = appendRank(nil, row)
		}
	})
	return stored, err
}

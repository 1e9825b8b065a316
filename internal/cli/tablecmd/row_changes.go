package tablecmd

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// inputSchema returns the columns that an input may have: the table's, and a change type if it has a primary key.
func (w *writing) inputSchema(table *protocol.Table) *arrow.Schema {
	o, fields := table.Options, table.Schema().Fields()
	switch {
	case w.delete:
		fields = slices.DeleteFunc(fields, func(f arrow.Field) bool {
			return !slices.Contains(o.PrimaryKey, f.Name) && (!o.VersionedDeletes || f.Name != o.VersionColumn)
		})
	case len(o.PrimaryKey) > 0:
		fields = append(fields, arrow.Field{Name: protocol.ChangeColumn, Type: arrow.BinaryTypes.String, Nullable: true})
	}
	return arrow.NewSchema(fields, nil)
}

// checkSums refuses the updates of a changelog for a table that sums: each +U has a total, which would be added to the one before.
func checkSums(o protocol.Options, rows arrow.RecordBatch) error {
	at := rows.Schema().FieldIndices(protocol.ChangeColumn)
	for column, function := range o.Aggregates {
		if function != "sum" || len(at) == 0 || !rows.Schema().HasField(column) {
			continue
		}
		types := rows.Column(at[0]).(*array.String)
		for i := range types.Len() {
			if types.Value(i) == "-U" {
				return fmt.Errorf("the table sums column %q and cannot take back a row of the type -U; apply the changelog to a table without --aggregate", column)
			}
		}
	}
	return nil
}

package rowcmd

import (
	"bytes"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/table/routing"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// checkFirstRows returns the error that a table without rows would give for them. It runs before the table is created, because
// dropping it afterwards could take the rows of another writer with it. The table's options must be resolved.
func checkFirstRows(table *protocol.Table, rows arrow.RecordBatch) error {
	o, schema := table.Options, rows.Schema()
	for _, name := range o.PrimaryKey {
		if !schema.HasField(name) {
			return fmt.Errorf("the input lacks the key column %q", name)
		}
	}
	converter, err := arrowcast.ByName(schema, arrowcast.PlainSchema(schema))
	if err != nil {
		return err
	}
	router := routing.New(o)
	return converter.Each(rows, func(part arrow.RecordBatch) error {
		groups, err := router.Route(part)
		if err != nil {
			return err
		}
		for _, group := range groups {
			if len(group.Partition) > meta.MaxKeyBytes {
				return fmt.Errorf("the key of partition %.40q... has %d bytes, and the limit is %d", group.Partition, len(group.Partition), meta.MaxKeyBytes)
			}
			if _, err := router.Split(group.Rows, table.Schema()); err != nil {
				return err
			}
		}
		return checkOverflow(o, part)
	})
}

// checkOverflow adds up the summed columns of each key. Changes are left to the server, since a delete starts a sum again.
func checkOverflow(o protocol.Options, rows arrow.RecordBatch) error {
	schema := rows.Schema()
	for name, function := range o.Aggregates {
		if function != "sum" || !schema.HasField(name) || schema.HasField(protocol.ChangeColumn) {
			continue
		}
		column := rows.Column(schema.FieldIndices(name)[0])
		keys, values, sums := rowcodec.NewKeys(rows, o.PrimaryKey), rowcodec.Values(column), map[string][]byte{}
		for row := range column.Len() {
			key, value, fits := string(keys.Append(nil, row)), values(row), true
			if value == nil {
				continue
			}
			if sums[key] != nil {
				value, fits = rowcodec.Sum(column.DataType(), sums[key], value)
			}
			if !fits {
				return fmt.Errorf("row %d overflows the sum in column %q of type %s", row+1, name, column.DataType())
			}
			sums[key] = bytes.Clone(value)
		}
	}
	return nil
}

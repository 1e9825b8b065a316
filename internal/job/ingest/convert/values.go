package convert

import (
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var errNoObject = errors.New("not a JSON object")

// Decode reads the values of records. JSON without a schema gets the types of the table's columns; table may be nil. An error is
// [ErrSplit], or says that a schema could not be looked up.
func (c *Converter) Decode(ctx context.Context, records []Record, table *arrow.Schema) (*Changes, error) {
	if err := c.nameTypes(ctx, records); err != nil {
		return nil, err
	}
	return c.decodeChosen(ctx, records, table, decode.Restraint{})
}

func (c *Converter) decode(ctx context.Context, records []Record, table *arrow.Schema, restraint decode.Restraint) (*Changes, error) {
	if c.spec.Format == protocol.FormatRaw {
		changes := rawChanges(records, table)
		return changes, c.addKeyColumns(ctx, records, table, changes)
	}
	if c.spec.Format == protocol.FormatOTLP {
		changes, err := c.otlpChanges(records)
		if err != nil {
			return nil, err
		}
		return changes, c.addKeyColumns(ctx, records, table, changes)
	}
	c.values.decoder.Forget()
	changes := &Changes{types: c.logicalTypes(table), restraint: restraint}
	events := c.newEventReader(records, changes)
	all := groups{expected: len(records)}
	var objects schemaless
	for i, record := range records {
		value, index := decode.Record{Data: record.Value, Headers: record.Headers}, int32(i)
		var schema []byte
		if c.values.takesText() {
			schema, value.Data = unwrap(value.Data)
		}
		var text []byte
		if c.flexible != nil && schema == nil {
			text = c.values.decoder.Schemaless(ctx, value)
		}
		switch {
		case text != nil:
			objects.add(index, text, len(records))
		case value.Data == nil || (schema != nil && isNull(value.Data)):
			changes.Tombstones = append(changes.Tombstones, index)
		case c.debezium() && c.values.takesText() && isObject(value.Data):
			if err := events.addJSON(ctx, &all, index, schema, value.Data); err != nil {
				return nil, err
			}
		default:
			all.add(index, value, schema, "")
		}
	}
	size, err := c.readFlexible(c.flexible, records, objects, c.valueColumns(table), changes)
	if err != nil {
		return nil, err
	}
	if c.flexible == nil || len(all.all) > 0 {
		c.values.decoder.Expect(events.expected(c.asWritten(c.valueColumns(table)))) // this forgets what was inferred for records that failed
		c.values.decoder.SetDestination(c.withFormerNames(c.valueDestination(c.valueColumns(table))))
	}
	allowance := c.maxBytes - size
	for _, g := range all.all {
		result, err := c.values.read(ctx, g, &allowance)
		if err != nil {
			return nil, err
		}
		changes.Tombstones = append(changes.Tombstones, result.nulls...)
		changes.Failures = append(changes.Failures, result.failures...)
		changes.cut = append(changes.cut, result.cut...)
		for _, part := range result.parts {
			if !c.debezium() || g.member != "" {
				changes.add(part, g.member == memberBefore)
			} else if err := events.addDecoded(ctx, part); err != nil {
				return nil, err
			}
		}
	}
	if err := events.finish(ctx, table, &allowance); err != nil {
		return nil, err
	}
	return changes, c.addKeyColumns(ctx, records, table, changes)
}

func isObject(data []byte) bool {
	_, is := cutByte(data, '{')
	return is
}

// valueColumns returns the columns of a table that values fill.
func (c *Converter) valueColumns(table *arrow.Schema) []arrow.Field {
	if table == nil {
		return nil
	}
	return slices.DeleteFunc(table.Fields(), c.isIncluded)
}

// asWritten returns the types in which JSON without a schema has the values of columns.
func (c *Converter) asWritten(columns []arrow.Field) []arrow.Field {
	for i := range columns {
		columns[i].Nullable = true
		if c.debezium() {
			columns[i] = untypedField(columns[i])
		}
	}
	return columns
}

// add gives decoded rows their logical types.
func (c *Changes) add(part Part, deletes bool) {
	if deletes {
		part.Rows = c.types.withoutNullable(part.Rows, c.versionOf(part.Index...))
	}
	if c.Events != nil && !deletes && !part.Inferred {
		columns := sourceColumnsOf(part.Rows.Schema())
		for _, index := range part.Index {
			c.Events[index].Columns = columns
			c.Events[index].written = part.Rows
		}
		var err error
		part, err = withoutPlaceholders(part, c.Events)
		if err != nil {
			c.Failures = append(c.Failures, part.Fail(err)...)
			return
		}
	}
	parts, failures := part.salvage(c.types.rows)
	c.Failures = append(c.Failures, failures...)
	if deletes {
		c.Deletes = append(c.Deletes, parts...)
	} else {
		c.Rows = append(c.Rows, parts...)
	}
}

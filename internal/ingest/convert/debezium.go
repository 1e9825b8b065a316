package convert

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/schema/decode"
)

// The members of a change event.
const memberOp, memberBefore, memberAfter, memberSource = "op", "before", "after", "source"

var errNoEvent = errors.New(`not a Debezium change event: it has no "op"`)

// classify returns the member that has an event's row, or notes an event that needs none and returns "".
func (c *Changes) classify(index int32, op string, has func(member string) bool, order func() Order) string {
	switch {
	case op == "t":
		c.Truncates = append(c.Truncates, Truncate{index, order()})
	case c.skipBefore != Order{} && op != "" && order().Before(c.skipBefore):
		// A truncation has voided it.
	case op == "d" && has(memberBefore):
		return memberBefore
	case op == "d": // the record's key has to do
		c.Tombstones = append(c.Tombstones, index)
	case op == "":
		c.Failures = append(c.Failures, Failure{index, errNoEvent})
	case op != "r" && op != "c" && op != "u":
		c.Failures = append(c.Failures, Failure{index, fmt.Errorf("unknown Debezium op %.20q", op)})
	case has(memberAfter):
		return memberAfter
	default:
		c.Failures = append(c.Failures, Failure{index, fmt.Errorf(`the Debezium event with op %q has no row in "after"`, op)})
	}
	return ""
}

// addEvent takes the row out of an event in JSON, so that nothing else of it is decoded.
func (c *Changes) addEvent(all *groups, index int32, schema, event []byte) {
	var op, before, after, source []byte
	complete := members(event, func(name, value []byte) bool {
		switch string(name) {
		case memberOp:
			op = bytes.Trim(value, `"`)
		case memberBefore:
			before = value
		case memberAfter:
			after = value
		case memberSource:
			source = value
		}
		return true
	})
	if !complete {
		c.Failures = append(c.Failures, Failure{index, errNoObject})
		return
	}
	row := func(member string) []byte {
		if member == memberBefore {
			return before
		}
		return after
	}
	has := func(member string) bool { return isObject(row(member)) }
	if member := c.classify(index, string(op), has, func() Order { return orderOfJSON(source) }); member != "" {
		all.add(index, decode.Record{Data: row(member)}, schema, member)
	}
}

// addEvents takes the rows out of events that were decoded whole.
func (c *Changes) addEvents(events Part) {
	ops, ok := column(events.Rows, memberOp).(*array.String)
	if !ok {
		c.Failures = append(c.Failures, events.Fail(errNoEvent)...)
		return
	}
	rows, positions := map[string]*array.Struct{}, map[string][]int32{}
	for _, member := range []string{memberAfter, memberBefore} {
		rows[member], _ = column(events.Rows, member).(*array.Struct)
	}
	sources := column(events.Rows, memberSource)
	for at, index := range events.Index {
		has := func(member string) bool { return rows[member] != nil && rows[member].IsValid(at) }
		member := c.classify(index, ops.Value(at), has, func() Order { return orderOfRow(sources, at) })
		positions[member] = append(positions[member], int32(at))
	}
	for _, member := range []string{memberAfter, memberBefore} {
		if len(positions[member]) == 0 {
			continue
		}
		part, err := Part{array.RecordFromStructArray(rows[member], nil), events.Index, events.Inferred}.take(positions[member])
		if err != nil {
			c.Failures = append(c.Failures, part.Fail(err)...)
			continue
		}
		c.add(part, member == memberBefore)
	}
}

// column returns nil if the rows have none of the name.
func column(rows arrow.RecordBatch, name string) arrow.Array {
	if at := rows.Schema().FieldIndices(name); len(at) > 0 {
		return rows.Column(at[0])
	}
	return nil
}

// IsDebezium reports whether the first record that has a value is a change event.
func (c *Converter) IsDebezium(ctx context.Context, records []Record) (bool, error) {
	for _, record := range records {
		if record.Value == nil {
			continue
		}
		names := map[string]bool{}
		_, payload := unwrap(record.Value)
		if !members(payload, func(name, _ []byte) bool { names[string(name)] = true; return true }) {
			run, err := c.values.decoder.Next(ctx, []decode.Record{{Data: record.Value, Headers: record.Headers}})
			if run.Rows == nil {
				return false, err
			}
			for _, f := range run.Rows.Schema().Fields() {
				names[f.Name] = true
			}
		}
		return names[memberOp] && names[memberSource] && names[memberBefore] && names[memberAfter], nil
	}
	return false, nil
}

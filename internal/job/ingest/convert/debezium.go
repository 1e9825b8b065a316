package convert

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// The members of a change event.
const memberOp, memberBefore, memberAfter, memberSource = "op", "before", "after", "source"

// envelopeMembers are all that the connectors put into an envelope.
var envelopeMembers = []string{
	memberOp, memberBefore, memberAfter, memberSource, "ts_ms", "ts_us", "ts_ns", "transaction", "updateDescription", "patch", "filter",
}

var errNoOp = errors.New(`the Debezium event has no "op"`)

// eventReader sorts the Debezium events of one call of [Converter.Decode] into changes.
type eventReader struct {
	converter *Converter
	records   []Record
	changes   *Changes
	// MongoDB's documents are text within an event, and are decoded last: by the strict rules, or as JSON of any shape.
	documents         groups
	flexibleDocuments schemaless

	// recentColumns are the columns of the latest row without a schema. empty has a field for each column in which such a row has an
	// empty array or object.
	recentColumns []SourceColumn
	empty         []arrow.Field
}

func (c *Converter) newEventReader(records []Record, changes *Changes) *eventReader {
	if c.debezium() {
		changes.Events = make([]Event, len(records))
	}
	if c.debezium() && c.tableOptions.VersionedDeletes {
		changes.deleteVersion = c.tableOptions.VersionColumn
	}
	return &eventReader{converter: c, records: records, changes: changes}
}

// finish follows the last event. It takes the size of the documents' rows from an allowance.
func (r *eventReader) finish(ctx context.Context, table *arrow.Schema, allowance *int64) error {
	r.changes.enveloped = r.converter.sawEnvelope
	if !r.changes.hasDocuments {
		return nil
	}
	return r.readDocuments(ctx, table, allowance)
}

func (r *eventReader) fail(index int32, err error) {
	r.changes.Failures = append(r.changes.Failures, Failure{index, err})
}

// classify returns the members that have an event's rows. An event that needs none is noted in the changes.
func (r *eventReader) classify(index int32) []string {
	c := r.changes
	e := &c.Events[index]
	r.converter.sawEnvelope = true
	isTruncated := false
	if truncation := r.converter.skipBefore; truncation != (Order{}) {
		order := e.Order()
		isTruncated = order.Before(truncation)
		if !e.IsSnapshot() && order.contradicts(truncation) { // a snapshot's time is when it was read
			c.ContradictsTruncation = true
		}
	}
	switch {
	case e.op == "":
		r.fail(index, errNoOp)
	case e.op == opTruncate:
		c.Truncates = append(c.Truncates, Truncate{index, e.Order()})
	case isTruncated:
		e.Voided = true
	case e.op == opDelete && e.before.isRow():
		e.HasVersion = e.hasRealVersion(c.deleteVersion)
		return onlyBefore
	case e.op == opDelete: // the record's key has to do
		c.Tombstones = append(c.Tombstones, index)
	case e.op != opRead && e.op != opCreate && e.op != opUpdate:
		r.fail(index, fmt.Errorf("unknown Debezium op %.20q", e.op))
	case !e.after.isRow():
		r.fail(index, fmt.Errorf(`the Debezium event with op %q has no row in "after"`, e.op))
	case r.changesKey(index):
		e.changesKey = true
		return bothRows
	default:
		return onlyAfter
	}
	return nil
}

var onlyBefore, onlyAfter, bothRows = []string{memberBefore}, []string{memberAfter}, []string{memberBefore, memberAfter}

// changesKey reports whether an event gives a row another primary key. That must be another than the record's key, since Debezium
// turns an update of that one into a delete and a create.
func (r *eventReader) changesKey(index int32) bool {
	e := &r.changes.Events[index]
	if !e.before.isRow() || (len(r.converter.spec.Options.PrimaryKey) == 0 && r.records[index].Key != nil) {
		return false
	}
	return slices.ContainsFunc(r.converter.tableOptions.PrimaryKey, func(name string) bool { return e.before.field(name) != e.after.field(name) })
}

// hasEnvelope is [isEnvelope] for events that were decoded whole.
func hasEnvelope(events arrow.RecordBatch) bool {
	schema := events.Schema()
	_, hasOp := column(events, memberOp).(*array.String)
	_, hasSource := column(events, memberSource).(*array.Struct)
	hasOthers := slices.ContainsFunc(arrowcast.Names(schema), func(name string) bool { return !slices.Contains(envelopeMembers, name) })
	return isEnvelope(hasOp, schema.HasField(memberBefore) || schema.HasField(memberAfter), hasSource, hasOthers, schema.HasField(deletedField))
}

// isEnvelope tells change events from flattened ones, whose table may have columns that are named like the members of an envelope.
func isEnvelope(hasOp, hasRow, hasSourceObject, hasOthers, hasDeleted bool) bool {
	return hasOp && !hasDeleted && (hasSourceObject || (hasRow && !hasOthers))
}

// eventKind is the form of an event in JSON.
type eventKind uint8

const (
	malformed eventKind = iota
	flattened
	enveloped
)

// cutEnvelope returns the members of an event in JSON, if it has an envelope.
func cutEnvelope(text []byte) (Event, eventKind) {
	var e Event
	var hasOp, hasOthers, hasDeleted bool
	complete := members(text, func(name, value []byte) bool {
		switch string(name) {
		case memberOp:
			e.op = string(bytes.Trim(value, `"`))
			hasOp = true
		case memberBefore:
			e.before.text = value
		case memberAfter:
			e.after.text = value
		case memberSource:
			e.source.text = value
		case deletedField:
			hasDeleted = true
		default:
			hasOthers = hasOthers || !slices.Contains(envelopeMembers, string(name))
		}
		return true
	})
	switch {
	case !complete:
		return Event{}, malformed
	case !isEnvelope(hasOp, e.before.text != nil || e.after.text != nil, isObject(e.source.text), hasOthers, hasDeleted):
		if hasDeleted {
			return Event{rewritten: eventPart{text: text}}, flattened
		}
		return Event{}, flattened
	}
	return e, enveloped
}

// addJSON takes the row out of an event in JSON, so that nothing else of it is decoded. A flattened event is its own row.
func (r *eventReader) addJSON(ctx context.Context, all *groups, index int32, schema, text []byte) error {
	e, kind := cutEnvelope(text)
	switch kind {
	case malformed:
		r.fail(index, errNoObject)
		return nil
	case flattened:
		r.changes.Events[index].rewritten = e.rewritten
		r.addRow(all, index, schema, text, "")
		return nil
	}
	r.changes.Events[index] = e
	for _, member := range r.classify(index) {
		row := e.after.text
		if member == memberBefore {
			row = e.before.text
		}
		if isObject(row) {
			r.addRow(all, index, schema, row, member)
			continue
		}
		document, _ := unquote(string(row))
		if err := r.addDocument(ctx, index, document, member); err != nil {
			return err
		}
	}
	return nil
}

// addRow takes a JSON object, which is a member of an envelope unless that is empty.
func (r *eventReader) addRow(all *groups, index int32, schema, row []byte, member string) {
	switch {
	case schema != nil:
	case member == memberBefore:
		row = r.withKeyOnly(index, row)
	default:
		row = r.inspect(index, row)
	}
	all.add(index, decode.Record{Data: row}, schema, member)
}

// withKeyOnly returns a deleted row without the values that the delete does not need, so that those cannot fail it.
func (r *eventReader) withKeyOnly(index int32, row []byte) []byte {
	primaryKey := r.converter.tableOptions.PrimaryKey
	version := r.changes.versionOf(index)
	var others []string
	members(row, func(name, _ []byte) bool {
		if text := memberName(name); len(primaryKey) > 0 && !slices.Contains(primaryKey, text) && text != version && r.changes.types.isNullable(text) {
			others = append(others, text)
		}
		return true
	})
	return withNulls(row, others)
}

// addDecoded takes the rows out of events that were decoded whole.
func (r *eventReader) addDecoded(ctx context.Context, events Part) error {
	if events.Inferred || !hasEnvelope(events.Rows) { // without a schema, only flattened events are decoded whole
		r.addFlattened(events)
		return nil
	}
	ops := column(events.Rows, memberOp).(*array.String)
	sources, hasSource := column(events.Rows, memberSource).(*array.Struct)
	rows := map[string]arrow.Array{memberBefore: column(events.Rows, memberBefore), memberAfter: column(events.Rows, memberAfter)}
	positions := map[string][]int32{}
	for at, index := range events.Index {
		e := &r.changes.Events[index]
		*e = Event{op: ops.Value(at), before: eventPart{values: rows[memberBefore], at: at}, after: eventPart{values: rows[memberAfter], at: at}}
		if hasSource {
			e.source = eventPart{values: sources, at: at}
		}
		for _, member := range r.classify(index) {
			documents, isDocument := rows[member].(*array.String)
			if !isDocument {
				positions[member] = append(positions[member], int32(at))
			} else if err := r.addDocument(ctx, index, documents.Value(at), member); err != nil {
				return err
			}
		}
	}
	for _, member := range []string{memberAfter, memberBefore} {
		if len(positions[member]) > 0 {
			all := events
			all.Rows = array.RecordFromStructArray(rows[member].(*array.Struct), nil)
			r.addSome(all, positions[member], member == memberBefore)
		}
	}
	return nil
}

// addSome adds the rows at some positions of a part.
func (r *eventReader) addSome(part Part, positions []int32, deletes bool) {
	some, err := part.take(positions)
	if err != nil {
		r.changes.Failures = append(r.changes.Failures, some.Fail(err)...)
		return
	}
	r.changes.add(some, deletes)
}

// column returns nil if the rows have none of the name.
func column(rows arrow.RecordBatch, name string) arrow.Array {
	if at := rows.Schema().FieldIndices(name); len(at) > 0 {
		return rows.Column(at[0])
	}
	return nil
}

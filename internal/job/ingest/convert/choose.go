package convert

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// parseChoices reads the settings that choose what is stored. The condition is nil without a filter.
func parseChoices(spec protocol.IngestionSpec) (*reshaping, *condition, error) {
	return parseChoicesFor(spec, nil)
}

// parseChoicesFor is [parseChoices] for a table that has renamed or dropped columns.
func parseChoicesFor(spec protocol.IngestionSpec, former formernames.Names) (*reshaping, *condition, error) {
	r, err := parseReshaping(spec, former)
	if err != nil {
		return nil, nil, err
	}
	where, err := parseCondition(spec, r)
	if where != nil && err == nil {
		where.keepExcluded(r, spec)
		where.followRenames(r.renamed)
	}
	return r, where, err
}

// CheckTable returns an error if a definition that passes [CheckSpec] excludes a column of a table's key, or has a filter that does
// not go with its columns.
func CheckTable(spec protocol.IngestionSpec, table *arrow.Schema, options protocol.Options) error {
	r, where, err := parseChoices(spec)
	if err == nil {
		err = r.checkKept(spec, options)
	}
	if err == nil && where != nil {
		err = where.checkTable(table)
	}
	return err
}

// CheckUnmatched returns an error if the filter of a definition that passes [CheckSpec] could leave out an update of a stored row,
// unless the definition allows that. options are the options of its table.
func CheckUnmatched(spec protocol.IngestionSpec, options protocol.Options) error {
	replacesRows := len(options.PrimaryKey) > 0 && len(options.Aggregates) == 0 && options.Merge != protocol.MergeFirst
	if spec.Where == "" || spec.SkipUnmatched || spec.Format == protocol.FormatDebezium || !replacesRows {
		return nil
	}
	_, where, err := parseChoices(spec)
	if err != nil {
		return err
	}
	for _, f := range where.fields {
		if !slices.Contains(options.PrimaryKey, f.inTable[0]) {
			return fmt.Errorf("the filter reads %.100s, which is not in the primary key, so an update that does not match would leave an outdated row; "+
				"filter in a view instead, give --skip-unmatched if such records are no updates, or --format debezium for its events", f.name)
		}
	}
	return nil
}

// Excludes reports whether the definition leaves out a whole column.
func (c *Converter) Excludes(column string) bool {
	_, excluded := c.reshaping.excluded.field(column)
	return excluded
}

// decodeChosen is [Converter.decode] for the rows and fields that the definition chooses.
func (c *Converter) decodeChosen(ctx context.Context, records []Record, table *arrow.Schema, restraint decode.Restraint) (*Changes, error) {
	records = c.withAttributes(records, table)
	if c.where == nil && c.reshaping.isEmpty() {
		return c.decode(ctx, records, table, restraint)
	}
	texts := textChoice{converter: c, records: slices.Clone(records), removed: make([]bool, len(records))}
	if err := texts.choose(ctx, table); err != nil {
		return nil, err
	}
	changes, err := c.decode(ctx, texts.records, table, restraint)
	if err != nil {
		return nil, err
	}
	changes.Tombstones = slices.DeleteFunc(changes.Tombstones, func(index int32) bool { return texts.removed[index] })
	changes.Failures = append(changes.Failures, texts.failures...)
	changes.Filtered = texts.filtered
	changes.excludesFromAllKeys = c.reshaping.excludesFromAllKeys
	return changes, c.filterRows(ctx, records, table, changes)
}

// reshapeDecoded reshapes a part of records with a schema. member names the member of its group.
func (c *Converter) reshapeDecoded(part Part, member string) ([]Part, []Failure) {
	switch {
	case part.Inferred: // reshaped as text
		return []Part{part}, nil
	case c.debezium() && member == "":
		return part.salvage(c.reshaping.events)
	}
	return part.salvage(c.reshaping.rows)
}

// textChoice filters and reshapes the records of one call that are JSON without a schema.
type textChoice struct {
	converter *Converter
	// records is a copy, which gets the new values. One that is removed has none, so the others keep their indexes.
	records  []Record
	removed  []bool
	filtered []int32
	failures []Failure
}

func (t *textChoice) remove(index int32) {
	t.records[index].Value = nil
	t.removed[index] = true
}

func (t *textChoice) fail(f Failure) {
	if !t.removed[f.Index] {
		t.failures = append(t.failures, f)
		t.remove(f.Index)
	}
}

func (t *textChoice) choose(ctx context.Context, table *arrow.Schema) error {
	c := t.converter
	if !c.values.takesText() || hasOwnDecoder(c.spec) {
		return nil
	}
	c.values.decoder.Forget()
	rows := make([]jsonRows, len(t.records))
	for i, record := range t.records {
		schema, payload := unwrap(record.Value)
		if schema == nil {
			payload = c.values.decoder.Schemaless(ctx, decode.Record{Data: payload, Headers: record.Headers})
		}
		switch {
		case payload == nil:
		case c.debezium():
			t.reshapeEvent(int32(i), schema, payload)
		case schema == nil:
			rows[i] = splitRows(payload)
		}
	}
	if c.where != nil && !c.debezium() {
		if err := t.filter(ctx, rows, table); err != nil {
			return err
		}
	}
	for i := range rows {
		if len(rows[i].objects) > 0 && !t.removed[i] {
			t.reshapeRows(int32(i), rows[i])
		}
	}
	return nil
}

// filter leaves the objects that match. It passes over a record that the decoder will refuse, which is an error whatever its fields.
func (t *textChoice) filter(ctx context.Context, rows []jsonRows, table *arrow.Schema) error {
	c := t.converter
	test := newObjectTest(c.where, table, epochUnits[c.spec.Epoch])
	isInvalid := func(object []byte) bool { return !json.Valid(object) || !utf8.Valid(object) }
	var tested []int32
	for i, r := range rows {
		isSeveral := r.isArray || len(r.objects) > 1
		if len(r.objects) == 0 || (isSeveral && c.flexible == nil) || slices.ContainsFunc(r.objects, isInvalid) {
			continue
		}
		tested = append(tested, int32(i))
		for _, object := range r.objects {
			test.add(renameJSON(c.reshaping.renamed, object, 0), int32(i))
		}
	}
	matches, failures, err := test.run(ctx, func(index []int32) arrow.RecordBatch {
		return c.withIncluded(withoutColumns(index), t.records, table).Rows
	})
	if err != nil {
		return err
	}
	for _, f := range failures {
		t.fail(f)
	}
	for _, index := range tested {
		objects := rows[index].objects
		kept := objects[:0]
		for at, object := range objects {
			if matches[at] {
				kept = append(kept, object)
			}
		}
		matches = matches[len(objects):]
		rows[index].objects = kept
		if len(kept) == 0 && !t.removed[index] {
			t.filtered = append(t.filtered, index)
			t.remove(index)
		}
	}
	return nil
}

func (t *textChoice) reshapeRows(index int32, rows jsonRows) {
	for at, object := range rows.objects {
		var err error
		rows.objects[at], err = t.converter.reshaping.object(object)
		if err != nil {
			t.fail(Failure{Index: index, Err: err})
			return
		}
	}
	t.setValue(index, nil, rows.text())
}

func (t *textChoice) reshapeEvent(index int32, schema, payload []byte) {
	if t.converter.reshaping.isEmpty() {
		return
	}
	event, err := t.converter.reshaping.event(bytes.TrimPrefix(payload, byteOrderMark), schema != nil)
	if err != nil {
		t.fail(Failure{Index: index, Err: err})
		return
	}
	t.setValue(index, schema, event)
}

// setValue takes the schema of Connect's wrapper, or nil. An object that now looks like that wrapper needs one around it.
func (t *textChoice) setValue(index int32, schema, payload []byte) {
	if _, inner := unwrap(payload); schema == nil && len(inner) != len(payload) {
		schema = []byte("null")
	}
	if schema != nil {
		payload = fmt.Appendf(nil, `{"schema":%s,"payload":%s}`, schema, payload)
	}
	t.records[index].Value = payload
}

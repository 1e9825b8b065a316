package convert

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
)

// oldKeyHeader is on the create that Debezium sends, after a delete, for an update of the key.
const oldKeyHeader = "__debezium.oldkey"

// keyCheck finds the Debezium events that would merge rows, leave one behind or lose a value, because a key has changed.
type keyCheck struct {
	converter  *Converter
	changes    *Changes
	records    []Record
	primaryKey []string
	// sourceKey is the part of primaryKey that the source has.
	sourceKey []string
	// bySchema has the fields of keys that begin with a schema id.
	bySchema map[[5]byte][]string
	// recentFields are the field names of the latest key in JSON, and recentWrapper its text up to the end of its schema, if it has one.
	recentFields  []string
	recentWrapper []byte
}

func (c *Converter) newKeyCheck(primaryKey []string) *keyCheck {
	return &keyCheck{converter: c, primaryKey: primaryKey, sourceKey: c.sourceKey(primaryKey), bySchema: map[[5]byte][]string{}}
}

// checkKeys turns such events into failures. The first parts, up to upserts, are those that do not delete. deleted says for each
// record whether it has a row in one of the others, and is corrected for the updates that have both.
func (a *assembly) checkKeys(ctx context.Context, changes *Changes, primaryKey []string, upserts int, deleted []bool) error {
	check := a.newKeyCheck(primaryKey)
	check.changes = changes
	check.records = a.records
	newKeys := map[int32]string{}
	var passed []Part
	for i, part := range a.parts {
		deletes := i >= upserts
		positions := make([]int32, 0, len(part.Index))
		for at, index := range part.Index {
			fields, err := check.keyFields(ctx, a.records[index])
			if err != nil {
				return err
			}
			if err := check.row(part.Rows, at, index, fields, deletes); err != nil {
				a.failures = append(a.failures, Failure{index, err})
				continue
			}
			switch e := &changes.Events[index]; {
			case !e.changesKey:
			case !deletes:
				newKeys[index] = KeyText(part.Rows, primaryKey, at)
				deleted[index] = false
			case newKeys[index] == KeyText(part.Rows, primaryKey, at): // only the spelling differs
				continue
			default:
				e.OldKey = KeyText(part.Rows, primaryKey, at)
			}
			positions = append(positions, int32(at))
		}
		if len(positions) == len(part.Index) {
			passed = append(passed, part)
		} else if len(positions) > 0 {
			some, err := part.take(positions)
			if err != nil {
				return err
			}
			passed = append(passed, some)
		}
	}
	a.parts = passed
	return nil
}

// KeyChange is consecutive Debezium events whose key has other fields than the table's primary key.
type KeyChange struct {
	// Index is the position of the first such record.
	Index, Count int32
	Fields       []string
	// Kept are the columns of the primary key that do not come from the source, such as the topic.
	Kept []string
}

// FirstKeyChange returns nil if decoded records have none, or if the definition names the primary key. It returns the errors of
// [Converter.Decode].
func (c *Converter) FirstKeyChange(ctx context.Context, records []Record, changes *Changes, primaryKey []string) (*KeyChange, error) {
	if !c.debezium() || len(c.spec.Options.PrimaryKey) > 0 {
		return nil, nil
	}
	check := c.newKeyCheck(primaryKey)
	var change *KeyChange
	for i, record := range records {
		fields, err := check.keyFields(ctx, record)
		if err != nil {
			return nil, err
		}
		switch isVoided := changes.Events[i].Voided; {
		case change != nil && (isVoided || !slices.Equal(fields, change.Fields)):
			return change, nil
		case change != nil:
			change.Count++
		case !isVoided && !check.isTablesKey(fields):
			kept := slices.DeleteFunc(slices.Clone(primaryKey), func(name string) bool { return slices.Contains(check.sourceKey, name) })
			change = &KeyChange{Index: int32(i), Count: 1, Fields: fields, Kept: kept}
		}
	}
	return change, nil
}

// OtherKeyError is why an event does not fit whose key has some fields.
func OtherKeyError(fields, primaryKey []string) error {
	return fmt.Errorf("the record's key has the fields %q, but the table's primary key is %q; ingest the topic into a table with the new key, "+
		"or name the table's with --primary-key if it is still unique", fields, primaryKey)
}

// isTablesKey reports whether a record's key has no fields, or stands for the primary key.
func (k *keyCheck) isTablesKey(fields []string) bool {
	return fields == nil || isSameKey(fields, k.sourceKey) || slices.Equal(k.sourceKey, []string{includedPrefix + "key"})
}

// KeyValues returns a text that is equal for the keys of one row, also after their fields have got other names or types. It is nil
// for a record without a key. It returns the errors of [Converter.Decode].
func (c *Converter) KeyValues(ctx context.Context, record Record) ([]byte, error) {
	key, err := c.keys.asJSON(ctx, decode.Record{Data: record.Key, Headers: record.Headers})
	var values []byte
	isObject := members(key, func(_, value []byte) bool {
		values = append(append(values, bytes.Trim(value, `"`)...), 0)
		return true
	})
	if !isObject {
		return record.Key, err
	}
	return values, nil
}

// FollowsKeyUpdate reports whether a record is the create that Debezium sends for an update of the key.
func FollowsKeyUpdate(record Record) bool { return hasHeader(record, oldKeyHeader) }

// keyFields returns nil for a record whose key has no fields.
func (k *keyCheck) keyFields(ctx context.Context, record Record) ([]string, error) {
	key := decode.Record{Data: record.Key, Headers: record.Headers}
	if key.Data == nil {
		return nil, nil
	}
	if len(key.Data) < 5 || key.Data[0] != 0 {
		return k.textKeyFields(ctx, key)
	}
	id := [5]byte(key.Data)
	if fields := k.bySchema[id]; fields != nil {
		return fields, nil
	}
	fields, err := k.converter.keys.fieldNames(ctx, key)
	k.bySchema[id] = fields
	return fields, err
}

// textKeyFields takes a key without a schema id in front. Nearly all have the fields of the one before.
func (k *keyCheck) textKeyFields(ctx context.Context, key decode.Record) ([]string, error) {
	if len(k.recentWrapper) > 0 && bytes.HasPrefix(key.Data, k.recentWrapper) {
		return k.recentFields, nil
	}
	count := 0
	same := members(key.Data, func(name, _ []byte) bool {
		count++
		return count <= len(k.recentFields) && string(name) == k.recentFields[count-1]
	})
	if same && count == len(k.recentFields) {
		return k.recentFields, nil
	}
	fields, err := k.converter.keys.fieldNames(ctx, key)
	k.recentFields = fields
	k.recentWrapper = nil
	if schema, _ := unwrap(key.Data); schema != nil && bytes.HasPrefix(key.Data, []byte(`{"schema":`)) {
		k.recentWrapper = key.Data[:len(`{"schema":`)+len(schema)]
	}
	return fields, err
}

// KeyUpdateError is why an update does not fit that changes a primary key other than the record's key, if the old row cannot be deleted.
func KeyUpdateError(primaryKey []string) error {
	return fmt.Errorf("the update changes the primary key %q, so the row with the old key would stay; "+
		"make those columns the record's key with message.key.columns", primaryKey)
}

// ErrAggregatedChanges is why a table with aggregates takes no change events. The new row of an update would count beside the old one,
// and a delete would remove the total of all rows with its key.
var ErrAggregatedChanges = errors.New("an aggregate cannot take back the values that change events update or delete; " +
	"ingest them into a table without --aggregate, and group its rows in a query")

// row returns why a row cannot be applied. fields are the field names of its record's key.
func (k *keyCheck) row(rows arrow.RecordBatch, at int, index int32, fields []string, deletes bool) error {
	if op := k.changes.Events[index].op; len(k.converter.tableOptions.Aggregates) > 0 && op != opCreate && op != opRead {
		return ErrAggregatedChanges
	}
	if !deletes {
		if err := k.checkPlaceholders(rows.Schema(), index); err != nil {
			return err
		}
	}
	if err := k.checkIntegers(rows, at, k.records[index].Key); err != nil {
		return err
	}
	named := len(k.converter.spec.Options.PrimaryKey) > 0
	switch {
	case k.isTablesKey(fields):
		return nil
	case !named:
		return OtherKeyError(fields, k.primaryKey)
	case !deletes:
		return nil
	}
	for _, name := range k.primaryKey {
		// PostgreSQL logs only the replica identity of a deleted row.
		if text := column(rows, name).ValueStr(at); !slices.Contains(fields, name) && isFiller(text) {
			return fmt.Errorf("the delete may lack the value of the key column %q; use REPLICA IDENTITY FULL and message.key.columns", name)
		}
	}
	return nil
}

// checkPlaceholders refuses an event that lacks a value which its row cannot have in the table.
func (k *keyCheck) checkPlaceholders(table *arrow.Schema, index int32) error {
	for _, name := range k.changes.Events[index].Lacks {
		switch {
		case !table.HasField(name) && !k.converter.spec.IgnoreExtra:
			return reason.Newf(reason.UnknownValue, "the event has a placeholder for the large value of %q, and the table has no such column", name)
		case table.HasField(name) && FollowsKeyUpdate(k.records[index]):
			return reason.Newf(reason.UnknownValue,
				"the key has changed, and the event lacks the large value of %q, which the old row had; use REPLICA IDENTITY FULL", name)
		}
	}
	return nil
}

// checkIntegers refuses a key that has become text, if its integer column would make "7.0" the same as "7".
func (k *keyCheck) checkIntegers(rows arrow.RecordBatch, at int, key []byte) error {
	if !isObject(key) || k.recentWrapper != nil { // with a schema, text never fits
		return nil
	}
	for _, name := range k.primaryKey {
		values := column(rows, name)
		if !arrow.IsInteger(values.DataType().ID()) {
			continue
		}
		if value := memberOf(key, name); len(value) > 0 && value[0] == '"' && string(value) != strconv.Quote(values.ValueStr(at)) {
			return fmt.Errorf("the key has the text %.100s for the integer column %q", value, name)
		}
	}
	return nil
}

// isFiller reports whether a text may be Debezium's value for a column that takes no null and is not in the log.
func isFiller(text string) bool {
	return text == "" || text == "0" || strings.HasPrefix(text, "1970-01-01")
}

// isSameKey reports whether a record's key has the columns of a primary key, in any order.
func isSameKey(fields, primaryKey []string) bool {
	lacks := func(name string) bool { return !slices.Contains(fields, name) }
	return isDocumentKey(fields, primaryKey) || (len(fields) == len(primaryKey) && !slices.ContainsFunc(primaryKey, lacks))
}

// NamesRecordKey reports whether the definition's primary key is just what the key of the first Debezium event would give.
func (c *Converter) NamesRecordKey(ctx context.Context, records []Record) (bool, error) {
	if !c.debezium() || len(records) == 0 || len(c.spec.Options.PrimaryKey) == 0 {
		return false, nil
	}
	fields, err := c.keys.fieldNames(ctx, decode.Record{Data: records[0].Key, Headers: records[0].Headers})
	return slices.Equal(c.keyWithTopic(fields), c.spec.Options.PrimaryKey), err
}

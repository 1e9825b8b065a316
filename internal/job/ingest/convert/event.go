package convert

import (
	"bytes"
	"hash/crc32"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// The operations of change events.
const (
	opRead     = "r"
	opCreate   = "c"
	opUpdate   = "u"
	opDelete   = "d"
	opTruncate = "t"
)

// Event is what a Debezium record says beside the values of its row. It is zero for a tombstone, and shares the record's memory.
type Event struct {
	// Lacks names the columns for which the event has a placeholder. They are null or empty in its row.
	Lacks []string
	// Columns are those that the source's table had. They are nil for a delete and for a document. Events share the slice.
	Columns []SourceColumn
	// OldKey is set if the event changes the table's primary key. The record then has a second row, which deletes, with this [KeyText].
	OldKey string
	// Voided means that a truncation has made the event obsolete, so that it has no row.
	Voided bool
	// HasVersion means that the event is a delete whose row has the table's version column besides the key.
	HasVersion bool
	// FollowsDelete is for the caller to set, if the event is known to be later than the last delete of its key.
	FollowsDelete bool

	op                    string // empty if the event is flattened
	before, after, source eventPart
	// rewritten is the row of a flattened event that has the field __deleted.
	rewritten eventPart
	// written has the rows that were decoded with this one, in the types of their schema. It is nil if they have none.
	written arrow.RecordBatch
	// schemaless means that after is JSON without a schema.
	schemaless bool
	// changesKey means that before has another primary key than after.
	changesKey bool
}

// SourceColumn is a column of the table that Debezium captures.
type SourceColumn struct {
	Name string `json:"n"`
	// Type is a checksum of its schema, or zero without one.
	Type uint32 `json:"t,omitempty"`
	// IsDecimal means that its schema calls it a decimal, or a list of them.
	IsDecimal bool `json:"d,omitempty"`
}

// IsDelete reports whether the event is a delete that is not flattened.
func (e *Event) IsDelete() bool { return e.op == opDelete }

// IsCreate reports whether the event is a create that is not flattened.
func (e *Event) IsCreate() bool { return e.op == opCreate }

// IsSnapshot reports whether the event is a snapshot's read that is not flattened.
func (e *Event) IsSnapshot() bool { return e.op == opRead }

// IsFlattened reports whether the event is a row without an envelope.
func (e *Event) IsFlattened() bool { return e.op == "" && e.Columns != nil }

// Order returns the event's place among the changes of its database.
func (e *Event) Order() Order {
	if e.source.values != nil {
		return orderOfRow(e.source.values, e.source.at)
	}
	return orderOfJSON(e.source.text)
}

// Transaction returns PostgreSQL's id of the event's transaction, or "".
func (e *Event) Transaction() string { return e.source.field("txId") }

// MayBeFromPostgreSQL reports whether the event names that connector, or none.
func (e *Event) MayBeFromPostgreSQL() bool {
	name, _ := unquote(e.source.field("connector"))
	return name == "postgresql" || name == ""
}

// RowSum returns a checksum of the row that the event writes or deletes, as the connector sent it.
func (e *Event) RowSum() uint32 {
	row := e.after
	if e.IsDelete() {
		row = e.before
	}
	if row.values != nil {
		return crc32.ChecksumIEEE(arrowtext.AppendJSON(nil, row.values, row.at))
	}
	return crc32.ChecksumIEEE(row.text)
}

// eventPart is a member of an envelope: JSON text, or an element of an array. The zero value is an absent one.
type eventPart struct {
	text   []byte
	values arrow.Array
	at     int
}

// isRow reports whether the part is a row, or the text of a document.
func (p eventPart) isRow() bool {
	switch p.values.(type) {
	case *array.Struct, *array.String:
		return p.values.IsValid(p.at)
	}
	return isObject(p.text) || bytes.HasPrefix(p.text, []byte(`"{`))
}

// field returns a text for comparisons of the part's field, or "" if it has none.
func (p eventPart) field(name string) string {
	switch values := p.values.(type) {
	case nil:
		return string(memberOf(p.text, name))
	case *array.String:
		return string(memberOf([]byte(values.Value(p.at)), name))
	case *array.Struct:
		if i, ok := values.DataType().(*arrow.StructType).FieldIdx(name); ok {
			return values.Field(i).ValueStr(p.at)
		}
	}
	return ""
}

// memberOf returns the text of a member of a row, or nil. The row is a JSON object, or a string with one.
func memberOf(row []byte, name string) (found []byte) {
	if !isObject(row) {
		document, _ := unquote(string(row))
		row = []byte(document)
	}
	members(row, func(have, value []byte) bool {
		if string(have) == name {
			found = value
		}
		return found == nil
	})
	return found
}

// sourceColumnsOf takes rows with the types in which they were written.
func sourceColumnsOf(rows *arrow.Schema) []SourceColumn {
	columns := make([]SourceColumn, rows.NumFields())
	for i, f := range rows.Fields() {
		columns[i] = SourceColumn{Name: f.Name, Type: crc32.ChecksumIEEE(appendSchemaText(nil, f)), IsDecimal: isSourceDecimal(f)}
	}
	return columns
}

func appendSchemaText(text []byte, f arrow.Field) []byte {
	for _, key := range []string{decode.MetaConnectName, decode.MetaConnectParameters} {
		value, _ := f.Metadata.GetValue(key)
		text = append(text, value...)
	}
	text = append(text, f.Type.String()...)
	for _, child := range arrowcast.Children(f.Type) {
		text = appendSchemaText(text, child)
	}
	return text
}

// Skipped returns the number of records that give neither a change nor a failure, other than tombstones.
func (c *Changes) Skipped() int64 {
	skipped := c.empty
	for i := range c.Events {
		if c.Events[i].Voided {
			skipped++
		}
	}
	return skipped
}

// Deletes reports whether a row deletes its key. rows are some of the batch's, and index is the row's record.
func (b *Batch) Deletes(rows arrow.RecordBatch, row int, index int32) bool {
	if b.Deleted[index] {
		return true
	}
	return b.Events != nil && b.Events[index].OldKey != "" && KeyText(rows, b.primaryKey, row) == b.Events[index].OldKey
}

// HasDeletes reports whether any row deletes its key.
func (b *Batch) HasDeletes() bool {
	return slices.Contains(b.Deleted, true) || slices.ContainsFunc(b.Events, func(e Event) bool { return e.OldKey != "" })
}

// HasDocuments reports whether the rows are MongoDB's, flattened or not.
func (b *Batch) HasDocuments() bool { return IsDocumentKey(b.primaryKey) }

// IsDocumentKey reports whether a primary key is the key of MongoDB's documents, of which each has its own fields.
func IsDocumentKey(primaryKey []string) bool { return slices.Contains(primaryKey, documentIDField) }

// Lacks returns the positions of the batch's columns for which a record has a placeholder.
func (b *Batch) Lacks(index int32) (columns []int) {
	if b.Events == nil || len(b.Events[index].Lacks) == 0 || b.Deleted[index] {
		return nil
	}
	for _, name := range b.Events[index].Lacks {
		if !slices.Contains(b.primaryKey, name) {
			columns = append(columns, b.Rows.Schema().FieldIndices(name)...)
		}
	}
	return columns
}

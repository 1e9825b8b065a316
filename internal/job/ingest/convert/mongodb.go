package convert

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A MongoDB document's key is its documentIDField. The record's key has it as JSON text, under another name.
const documentIDField, documentKeyField = "_id", "id"

// isDocumentKey reports whether the fields of a record's key stand for a primary key that is a document's id.
func isDocumentKey(fields, primaryKey []string) bool {
	return slices.Equal(fields, []string{documentKeyField}) && slices.Equal(primaryKey, []string{documentIDField})
}

// addDocument adds the document that is in a member of an event. Its id comes from the record's key, which is all that a delete has.
func (r *eventReader) addDocument(ctx context.Context, index int32, document, member string) error {
	id, err := r.converter.documentID(ctx, r.records[index])
	if err != nil {
		return err
	}
	row, err := documentRow([]byte(document), id)
	if err != nil {
		r.fail(index, fmt.Errorf("the MongoDB document in %q: %w", member, err))
		return nil
	}
	r.changes.hasDocuments = true
	if r.converter.documents != nil && member == memberAfter {
		r.flexibleDocuments.add(index, row, len(r.records))
	} else {
		r.documents.add(index, decode.Record{Data: row}, nil, member)
	}
	return nil
}

// newDocumentDecoder returns nil unless a definition may read documents, and not by the strict rules.
func newDocumentDecoder(spec protocol.IngestionSpec, maxBytes int64) *decode.Flexible {
	if spec.Format != protocol.FormatDebezium {
		return nil
	}
	spec.Format = string(decode.JSON)
	spec.Subject = ""
	return newFlexibleWith(spec, decode.FlexibleOptions{MaxBytes: int(maxBytes), NonFinite: true})
}

// readDocuments types documents as any JSON is, because their numbers stand for nothing else.
func (r *eventReader) readDocuments(ctx context.Context, table *arrow.Schema, allowance *int64) error {
	c := r.converter
	columns := c.valueColumns(table)
	if !slices.ContainsFunc(columns, func(f arrow.Field) bool { return f.Name == documentIDField }) {
		columns = slices.Insert(columns, 0, arrow.Field{Name: documentIDField, Type: arrow.BinaryTypes.String}) // even if the first is like a date
	}
	size, err := c.readFlexible(c.documents, r.records, r.flexibleDocuments, c.withTestedColumns(columns), r.changes)
	if err != nil {
		return err
	}
	*allowance -= size
	for _, g := range r.documents.all {
		c.values.decoder.Expect(columns)
		result, err := c.values.read(ctx, g, allowance)
		if err != nil {
			return err
		}
		r.changes.Failures = append(r.changes.Failures, result.failures...)
		for _, part := range result.parts {
			r.changes.add(part, g.member == memberBefore)
		}
	}
	return nil
}

// documentRow returns a document as plain JSON. If id is nil, the document's own is used.
func documentRow(document, id []byte) ([]byte, error) {
	if own := memberOf(document, documentIDField); id == nil && own != nil {
		id = idText(string(own))
	}
	if id == nil {
		return nil, fmt.Errorf("it has no %q", documentIDField)
	}
	row := fmt.Appendf(nil, `{%q:%s`, documentIDField, id)
	var err error
	complete := members(document, func(name, value []byte) bool {
		if string(name) != documentIDField {
			row = fmt.Appendf(row, `,"%s":`, name)
			row, err = appendPlain(row, value, 0)
		}
		return err == nil
	})
	if err == nil && !complete {
		err = errNoObject
	}
	return append(row, '}'), err
}

// documentID returns the JSON of the id in a record's key, or nil if that is not a key of the MongoDB connector.
func (c *Converter) documentID(ctx context.Context, record Record) ([]byte, error) {
	_, key := unwrap(record.Key)
	if !isObject(key) {
		var err error
		key, err = c.keys.decoder.AppendJSON(ctx, nil, decode.Record{Data: record.Key, Headers: record.Headers})
		if errors.Is(err, decode.ErrRegistry) {
			return nil, err
		}
	}
	var id []byte
	only := members(key, func(name, value []byte) bool {
		id = value
		return string(name) == documentKeyField
	})
	if !only || id == nil {
		return nil, nil
	}
	text, quoted := unquote(string(id))
	if !quoted { // ExtractNewDocumentState has given it a type
		return bytes.Clone(id), nil
	}
	return idText(text), nil
}

// idText returns the JSON string under which a document is stored, for its id in Extended JSON. A collection may mix ids of all types,
// and no two may get the same text. So a string stands for itself only if it cannot be read as an ObjectId, which is its hex digits, or
// as any other id, which is its JSON.
func idText(id string) []byte {
	if text, quoted := unquote(id); quoted && json.Valid([]byte(id)) && !isObjectID(text) && !json.Valid([]byte(text)) {
		return arrowtext.AppendJSONString(nil, text)
	}
	if hex, _ := unquote(string(memberOf([]byte(id), "$oid"))); isObject([]byte(id)) && isObjectID(hex) {
		return arrowtext.AppendJSONString(nil, hex) // no number of MongoDB's is written with these 24 characters
	}
	var compact bytes.Buffer
	if json.Compact(&compact, []byte(id)) == nil {
		id = compact.String()
	}
	return arrowtext.AppendJSONString(nil, id)
}

func isObjectID(text string) bool {
	return len(text) == 24 && strings.Trim(text, "0123456789abcdef") == ""
}

// withTestedColumns adds the columns that only the filter reads, if the decoder would leave them out as extra.
func (c *Converter) withTestedColumns(columns []arrow.Field) []arrow.Field {
	if !c.spec.IgnoreExtra || c.where == nil {
		return columns
	}
	for _, copied := range c.reshaping.copies {
		if copied.isTested {
			untyped := arrow.Field{Name: copied.name, Type: arrow.Null, Nullable: true}
			columns = append(slices.Clip(columns), arrowcast.WithInferred(untyped, true))
		}
	}
	return columns
}

package convert

import (
	"context"
	"errors"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// IsDebezium reports whether the first record that has a value is a change event. A flattened event counts too,
// but only if the definition names a primary key, since its topic also makes a good log.
//
// A wrong guess would delete rows and drop fields. An audit log can have the members of an envelope too, so they are not enough.
func (c *Converter) IsDebezium(ctx context.Context, records []Record) (bool, error) {
	at := slices.IndexFunc(records, func(r Record) bool { return r.Value != nil })
	if at < 0 {
		return false, nil
	}
	value, err := c.values.asJSON(ctx, decode.Record{Data: records[at].Value, Headers: records[at].Headers})
	if err != nil || !isObject(value) {
		return false, err
	}
	fromConnector := hasHeader(records[at], connectorHeader)
	if hasEnvelopeMembers(value) && (fromConnector || isConnectorSource(memberOf(value, memberSource))) {
		return true, nil
	}
	return len(c.spec.Options.PrimaryKey) > 0 && (fromConnector || hasDeletedMark(value)), nil
}

func hasEnvelopeMembers(value []byte) bool {
	op, _ := unquote(string(memberOf(value, memberOp)))
	isChange := slices.Contains([]string{opRead, opCreate, opUpdate, opDelete}, op) && memberOf(value, memberAfter) != nil
	return (isChange || op == opTruncate) && isObject(memberOf(value, memberSource))
}

// isConnectorSource reports whether an event's source has the members that all of Debezium's connectors give it.
func isConnectorSource(source []byte) bool {
	_, isNamed := unquote(string(memberOf(source, "connector")))
	return isNamed && isDigits(string(memberOf(source, "ts_ms")))
}

// hasDeletedMark reports whether a row has the field of the flattening transforms. It is text, except in MongoDB's documents.
func hasDeletedMark(row []byte) bool {
	mark, isText := unquote(string(memberOf(row, deletedField)))
	return (mark == "true" || mark == "false") && (isText || memberOf(row, documentIDField) != nil)
}

// asJSON returns a key or value in JSON, without Connect's wrapper, or nil if it cannot be decoded.
func (r *reader) asJSON(ctx context.Context, record decode.Record) ([]byte, error) {
	if _, payload := unwrap(record.Data); payload == nil || isObject(payload) {
		return payload, nil
	}
	text, err := r.decoder.AppendJSON(ctx, nil, record)
	switch {
	case errors.Is(err, decode.ErrRegistry):
		return nil, err
	case err != nil:
		return nil, nil
	}
	return text, nil
}

// fieldNames returns the top-level fields of a key or value, or nil if it has none or cannot be decoded.
func (r *reader) fieldNames(ctx context.Context, record decode.Record) ([]string, error) {
	var names []string
	_, payload := unwrap(record.Data)
	isJSON := members(payload, func(name, _ []byte) bool {
		names = append(names, memberName(name))
		return true
	})
	if isJSON {
		return names, nil
	}
	run, err := r.decoder.Next(ctx, []decode.Record{record})
	if run.Rows == nil || run.Wrapped {
		return nil, err
	}
	return arrowcast.Names(run.Rows.Schema()), nil
}

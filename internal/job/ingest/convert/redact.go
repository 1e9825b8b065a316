package convert

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"sync"

	"github.com/tidemark-io/tidemark/internal/format/jsonscan"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// rowPlaces are the paths at which the JSON of a record may have its row: in Connect's wrapper and in Debezium's envelope.
var rowPlaces = [][]string{
	nil, {memberBefore}, {memberAfter},
	{"payload"}, {"payload", memberBefore}, {"payload", memberAfter},
}

// partialUpdates are the members of MongoDB's events that repeat fields under other paths.
var partialUpdates = []string{"updateDescription", "patch", "filter"}

// Redactor takes the excluded fields out of records, for copies that people may read. It is not safe for concurrent use.
type Redactor struct {
	excluded     exclusions
	keys, values *decode.Decoder
}

// NewRedactor returns nil if a definition, which passes [CheckSpec], excludes nothing, and former, which may be nil, has no drop.
func NewRedactor(spec protocol.IngestionSpec, former formernames.Names, schemas schema.Source) *Redactor {
	r, err := parseReshaping(spec, former)
	if err != nil || len(r.excluded) == 0 {
		return nil
	}
	// A record may be an error because the format or the subject is wrong, so this removes a path wherever a row could be.
	ofRow := slices.Clone(r.excluded)
	belowValue, _ := r.excluded.field(rawColumn) // the column of a record that is no struct
	ofRow = append(ofRow, belowValue...)
	for _, copied := range r.copies {
		belowColumn, _ := r.excluded.field(copied.name)
		ofRow = append(ofRow, belowColumn.below(copied.path)...)
	}
	var excluded exclusions
	for _, place := range rowPlaces {
		excluded = append(excluded, ofRow.below(place)...)
	}
	for _, name := range partialUpdates {
		if spec.Format == protocol.FormatDebezium {
			excluded = append(excluded, []step{{name: name}}, []step{{name: "payload"}, {name: name}})
		}
	}
	return &Redactor{
		excluded: excluded,
		keys:     decode.New(schemas, decode.Options{Key: true}),
		values:   decode.New(schemas, decode.Options{Subject: spec.Subject}),
	}
}

// below returns the exclusions for a value that has these at a path.
func (e exclusions) below(path []string) exclusions {
	prefix := make([]step, len(path))
	for i, name := range path {
		prefix[i].name = name
	}
	moved := make(exclusions, len(e))
	for i, steps := range e {
		moved[i] = slices.Concat(prefix, steps)
	}
	return moved
}

// Redact returns a record whose key and value are JSON without the excluded fields if they had any, and reports whether they had.
// What cannot be decoded may have them anywhere, so it becomes null, except for a plain key. An error says that a schema could not be looked up.
func (r *Redactor) Redact(ctx context.Context, record Record) (redacted Record, changed bool, err error) {
	redacted = record
	redacted.Key, err = r.redact(ctx, r.keys, decode.Record{Data: record.Key, Headers: record.Headers})
	if err != nil {
		return record, false, err
	}
	if isPlainKey(record) {
		redacted.Key = record.Key
	}
	redacted.Value, err = r.redact(ctx, r.values, decode.Record{Data: record.Value, Headers: record.Headers})
	return redacted, !bytes.Equal(redacted.Key, record.Key) || !bytes.Equal(redacted.Value, record.Value), err
}

func (r *Redactor) redact(ctx context.Context, decoder *decode.Decoder, record decode.Record) ([]byte, error) {
	text, err := decoder.AppendJSON(ctx, nil, record)
	if errors.Is(err, decode.ErrRegistry) {
		return nil, err
	}
	if err != nil { // it may still be JSON: lines of it, or without the schema of the subject
		text = bytes.TrimPrefix(decode.WithoutSchemaID(record.Data), byteOrderMark)
	}
	var kept []byte
	changed := false
	for rest := jsonscan.SkipSpace(text); len(rest) > 0; rest = jsonscan.SkipSpace(rest) {
		value, after := jsonscan.Cut(rest)
		if !json.Valid(value) {
			return []byte("null"), nil
		}
		rest = after
		value, shortened, err := r.excluded.fromJSON(value, 0)
		if err != nil {
			return []byte("null"), nil
		}
		changed = changed || shortened
		kept = append(append(kept, value...), '\n')
	}
	if !changed {
		return record.Data, nil
	}
	return bytes.TrimSuffix(kept, []byte("\n")), nil
}

// isPlainKey reports whether a record's key cannot have fields.
func isPlainKey(record Record) bool {
	return !bytes.Contains(record.Key, []byte("{")) && isBareText(decode.Record{Data: record.Key, Headers: record.Headers})
}

// quotation matches a string as Go quotes it, along with a word that makes it a name.
var quotation = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(field |column |table )?"(?:[^"\\]|\\.)*"?`) })

// RedactReason returns the reason why a record failed, without the values that it quotes and that the redacted record lacks.
func RedactReason(reason string, redacted Record) string {
	return quotation().ReplaceAllStringFunc(reason, func(quoted string) string {
		if quoted[0] != '"' {
			return quoted
		}
		text, err := strconv.Unquote(quoted)
		if err == nil && (bytes.Contains(redacted.Value, []byte(text)) || bytes.Contains(redacted.Key, []byte(text))) {
			return quoted
		}
		return "(redacted)"
	})
}

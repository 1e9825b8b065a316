package decode

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"uuid"

	"github.com/tidemark-io/tidemark/internal/format/schema"
)

// The headers that may hold a schema id, which otherwise precedes the data.
const (
	KeyHeader   = "__key_schema_id"
	ValueHeader = "__value_schema_id"
)

// A schema id is a zero and 4 bytes in big-endian order, or a one and a GUID. For Protobuf, the indexes of the message within its
// file follow.
const (
	magicID   = 0
	magicGUID = 1
)

// reference names a schema.
type reference struct {
	id      int32
	guid    uuid.UUID
	subject string
}

func (r reference) String() string {
	switch {
	case r.subject != "":
		return fmt.Sprintf("subject %q", r.subject)
	case r.guid != uuid.Nil():
		return "schema " + r.guid.String()
	}
	return fmt.Sprintf("schema %d", r.id)
}

func cutReference(data []byte) (ref reference, rest []byte, ok bool) {
	switch {
	case len(data) >= 5 && data[0] == magicID:
		ref.id = int32(binary.BigEndian.Uint32(data[1:]))
		return ref, data[5:], ref.id > 0
	case len(data) > len(ref.guid) && data[0] == magicGUID:
		ref.guid = uuid.UUID(data[1:])
		return ref, data[1+len(ref.guid):], ref.guid != uuid.Nil()
	}
	return ref, data, false
}

// lookup is a schema, or an error that matches schema.ErrNotFound.
type lookup struct {
	schema *schema.Schema
	err    error
}

// lookups remembers the answers of a source.
type lookups struct {
	source     schema.Source
	known      map[reference]lookup
	changeable bool // known has an entry that forget drops
	recent     *schema.Schema
	versions   map[reference]bool // whether the id is one of the subject's
}

func (l *lookups) forget() {
	clear(l.versions)
	if l.changeable {
		l.known, l.changeable = nil, false
	}
}

func (l *lookups) find(ctx context.Context, ref reference) (*schema.Schema, error) {
	if l.recent != nil && ref.id == l.recent.ID && ref.id != 0 {
		return l.recent, nil
	}
	found, known := l.known[ref]
	if !known {
		switch s, err := l.ask(ctx, ref); {
		case err == nil:
			found.schema = s
		case errors.Is(err, schema.ErrHidden):
			found.err = fmt.Errorf("%s: %w", ref, err)
		case errors.Is(err, schema.ErrNotFound):
			found.err = fmt.Errorf("%w: the registry has no %s", schema.ErrNotFound, ref)
		default:
			return nil, fmt.Errorf("%w: %s: %w", ErrRegistry, ref, err)
		}
		if l.known == nil || len(l.known) >= 16*maxPlans {
			l.known = map[reference]lookup{}
		}
		l.known[ref] = found
		l.changeable = l.changeable || found.err != nil || ref.subject != ""
	}
	if found.err != nil {
		return nil, found.err
	}
	l.recent = found.schema
	return found.schema, nil
}

func (l *lookups) checkSubject(ctx context.Context, subject string, id int32) error {
	ref := reference{subject: subject, id: id}
	member, known := l.versions[ref]
	if !known {
		var err error
		member, err = l.source.InSubject(ctx, subject, id)
		if err != nil && !errors.Is(err, schema.ErrNotFound) {
			return fmt.Errorf("%w: %s: %w", ErrRegistry, ref, err)
		}
		if l.versions == nil {
			l.versions = map[reference]bool{}
		}
		l.versions[ref] = member
	}
	if !member {
		return fmt.Errorf("schema %d is not a version of the subject", id)
	}
	return nil
}

func (l *lookups) ask(ctx context.Context, ref reference) (*schema.Schema, error) {
	switch {
	case l.source == nil:
		return nil, schema.ErrNotFound
	case ref.subject != "":
		return l.source.Latest(ctx, ref.subject)
	case ref.id != 0:
		return l.source.ByID(ctx, ref.id)
	}
	return l.source.ByGUID(ctx, ref.guid)
}

// frame is a record without its schema id.
type frame struct {
	schema  *schema.Schema // nil if the record names none
	message []byte         // Protobuf's indexes, as they were encoded; empty if the record has none
	payload []byte
}

func (d *Decoder) idHeader(r Record) (value []byte) {
	name := ValueHeader
	if d.opts.Key {
		name = KeyHeader
	}
	for _, h := range r.Headers {
		if h.Key == name {
			value = h.Value
		}
	}
	return value
}

func (d *Decoder) unframe(ctx context.Context, r Record) (f frame, err error) {
	f.payload = r.Data
	ref, rest, inHeader := cutReference(d.idHeader(r))
	if !inHeader && d.opts.Subject != "" {
		f.schema, err = d.schemas.find(ctx, reference{subject: d.opts.Subject})
		return f, err
	}
	if !inHeader {
		var inData bool
		ref, rest, inData = cutReference(r.Data)
		if !inData {
			return f, nil
		}
		f.payload = rest
	}
	if d.opts.Format == JSON {
		return f, nil
	}
	f.schema, err = d.schemas.find(ctx, ref)
	if err != nil || f.schema.Format != schema.Protobuf {
		return f, err
	}
	if inHeader && len(rest) == 0 {
		return f, nil
	}
	f.message, rest, err = cutMessageIndexes(rest)
	if !inHeader {
		f.payload = rest
	}
	return f, err
}

// cutMessageIndexes reads a count and as many indexes, all zigzag varints.
func cutMessageIndexes(data []byte) (indexes, rest []byte, err error) {
	count, start := binary.Varint(data)
	if start <= 0 || count < 0 || count > maxRecursion {
		return nil, nil, errors.New("the Protobuf message indexes after the schema id are invalid")
	}
	if count == 0 { // short for the first message, and also the encoding of the index 0
		return data[:start], data[start:], nil
	}
	end := start
	for range count {
		_, n := binary.Varint(data[end:])
		if n <= 0 {
			return nil, nil, errTruncated
		}
		end += n
	}
	return data[start:end], data[end:], nil
}

type planKey struct {
	schema  *schema.Schema
	message string
	text    bool
	forms   string // of a variant
}

// locate returns the plan for a record, and the bytes that it reads. With text, the plan's rows are for printing only.
func (d *Decoder) locate(ctx context.Context, r Record, text bool) (*plan, []byte, error) {
	f, err := d.unframe(ctx, r)
	// JSON needs no schema, so it is still read if its id is from another registry.
	if err != nil && (d.opts.Format != Auto || d.opts.Subject != "" || !errors.Is(err, schema.ErrNotFound) || !isJSONObject(f.payload)) {
		return nil, nil, err
	}
	switch want := d.opts.Format; {
	case f.schema == nil && want != Auto && want != JSON:
		return nil, nil, fmt.Errorf("the %s has no schema id; name a subject to read %s without one", d.side(), want)
	case f.schema == nil && startsObject(f.payload):
		return d.objects, f.payload, nil
	case f.schema == nil:
		_, err := parseJSON(f.payload)
		if err != nil {
			return nil, nil, err
		}
		return d.others, f.payload, nil
	case want != Auto && want != FormatOf(f.schema) && (want != JSON || f.schema.Format != schema.JSON):
		return nil, nil, fmt.Errorf("schema %d is %s, not %s", f.schema.ID, FormatOf(f.schema), want)
	}
	if k := d.recentKey; k.schema == f.schema && k.message == string(f.message) && k.text == text {
		return d.recent, f.payload, nil
	}
	p, err := d.plan(ctx, planKey{schema: f.schema, message: string(f.message), text: text})
	return p, f.payload, err
}

func (d *Decoder) plan(ctx context.Context, key planKey) (*plan, error) {
	p := d.plans[key]
	if p == nil {
		u := forTable
		if key.text {
			u = forPrinting
		}
		g, err := d.guideFor(ctx, key.schema, u)
		if err != nil {
			return nil, err
		}
		if p, err = compile(key, d.side(), g); err != nil {
			return nil, fmt.Errorf("schema %d: %w", key.schema.ID, err)
		}
		if len(d.plans) >= maxPlans {
			clear(d.plans)
		}
		d.plans[key] = p
	}
	d.recent, d.recentKey = p, key
	return p, nil
}

func compile(key planKey, name string, g guide) (p *plan, err error) {
	switch s := key.schema; {
	case s.Format == schema.JSON:
		p = newJSONSchemaPlan(s, name, g)
	case s.Avro != nil:
		p = newAvroPlan(s, name, g)
	case s.Protobuf != nil:
		p, err = newProtobufPlan(s, []byte(key.message), name, g)
	default:
		err = s.Opaque()
	}
	if err != nil {
		return nil, err
	}
	p.key = key
	p.guide = g
	return p, nil
}

var byteOrderMark = []byte("\xef\xbb\xbf")

func startsObject(data []byte) bool {
	if len(data) > 0 && data[0] != '{' {
		data = bytes.TrimLeft(bytes.TrimPrefix(data, byteOrderMark), " \t\r\n")
	}
	return len(data) > 0 && data[0] == '{'
}

func isJSONObject(data []byte) bool {
	v, err := parseJSON(data)
	return err == nil && v.IsObject()
}

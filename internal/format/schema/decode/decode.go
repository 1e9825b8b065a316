// Package decode turns the keys or values of Kafka records into Arrow rows or JSON text. It reads Avro, Protobuf and JSON, with the
// schema that a record names as Confluent's serializers do, with a subject's schema, or, for JSON, without one.
//
// The libraries parse schemas. Values go from the wire into Arrow buffers here, because the libraries decode only into Go values,
// which takes several times as long. docs/reference/registry.md lists the types.
//
// This is the one decoder behind ingestions, typed topics, "consume", the console and the broker's validation. It compiles a
// schema into readers that append to the buffers, and truncates those if a record fails. JSON without a schema is decoded again
// if it made the table's columns change.
package decode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/schema"
)

// Format is how records are encoded.
type Format string

// The formats.
const (
	Auto       Format = ""     // by the record's schema id, and JSON if it has none
	JSON       Format = "json" // a schema id is ignored
	Avro       Format = "avro"
	Protobuf   Format = "protobuf"
	JSONSchema Format = "json-schema"
)

// ParseFormat reads the name of a format, or "auto".
func ParseFormat(name string) (Format, error) {
	switch f := Format(name); f {
	case Auto, JSON, Avro, Protobuf, JSONSchema:
		return f, nil
	case "auto":
		return Auto, nil
	}
	return Auto, fmt.Errorf("unknown format %q; use auto, json, avro, protobuf or json-schema", name)
}

// FormatOf returns the format of a schema's records.
func FormatOf(s *schema.Schema) Format {
	switch s.Format {
	case schema.Avro:
		return Avro
	case schema.Protobuf:
		return Protobuf
	}
	return JSONSchema
}

// Keys of the metadata of fields at any depth. Those of the whole record are in the metadata of the rows' schema.
const (
	MetaConnectName       = "connect.name"
	MetaConnectType       = "connect.type"
	MetaConnectParameters = "connect.parameters" // a JSON object
	// MetaJSON marks a string column that holds JSON text.
	MetaJSON = "tidemark.json"
	// MetaVerbatim marks an expected string column that gets each JSON value as it is written, a string with its quotes.
	MetaVerbatim = "tidemark.verbatim"
	// MetaUnion marks a struct that stands for a union: at most one of its fields is not null.
	MetaUnion = "tidemark.union"
)

// ErrRegistry matches an error that says nothing about the record: its schema could not be looked up. Try again.
var ErrRegistry = errors.New("schema registry unavailable")

// Record is the key or the value of a record.
type Record struct {
	Data    []byte // nil for a tombstone
	Headers []batch.RecordHeader
}

// Options configure a [Decoder].
type Options struct {
	// Format, unless it is Auto, fails records of other formats.
	Format Format
	// Key says that the records are keys. It selects the header with the schema id and the name of a wrapped column.
	Key bool
	// Subject says that the data has no schema id in front, and is to be read with the subject's latest schema. A schema id in a
	// header still applies.
	Subject string
	// MaxBytes ends a run once its rows take about that much memory. The default is 16 MiB.
	MaxBytes int
	// Epoch is the unit of numbers in the timestamp and date columns of JSON without a schema. If it is zero, they do not fit.
	Epoch time.Duration
}

// Failure is a record that could not be decoded.
type Failure struct {
	Index int
	Err   error
}

// Run is the result for consecutive records with one schema. A record that is in neither Index nor Failures is a tombstone,
// or its whole value is null.
type Run struct {
	// Count is how many records were consumed.
	Count int
	// Rows is nil if no record gave a row. It is on the Go heap and shares nothing with the records. All its fields are nullable.
	// Its schema is the same pointer as long as the columns do not change.
	Rows arrow.RecordBatch
	// Index has the position of each row's record, in ascending order.
	Index    []int32
	Failures []Failure
	// Cut has those of Index in which a time has lost digits. See [Destination.Coarse].
	Cut []int32
	// SchemaID is zero for JSON without a schema.
	SchemaID int32
	Format   Format
	// Wrapped says that the values are not records or objects. Rows then has one column, "key" or "value".
	Wrapped bool
}

// Decoder decodes the keys or the values of a stream of records. It is not safe for concurrent use.
type Decoder struct {
	opts    Options
	schemas lookups
	// plans has the compiled schemas; objects and others are for JSON without one.
	plans           map[planKey]*plan
	objects, others *plan
	expected        []arrow.Field
	destination     Destination
	grown           bool  // since Expect
	recent          *plan // saves a lookup in plans
	recentKey       planKey
	filled          *plan // the only one that keeps its buffers
}

// New returns a decoder. Without a source of schemas it reads only JSON.
func New(source schema.Source, opts Options) *Decoder {
	if opts.MaxBytes <= 0 {
		opts.MaxBytes = defaultRunBytes
	}
	opts.MaxBytes = min(opts.MaxBytes, maxRunBytes)
	d := &Decoder{opts: opts, schemas: lookups{source: source}, plans: map[planKey]*plan{}}
	d.Expect(nil)
	return d
}

func (d *Decoder) side() string {
	if d.opts.Key {
		return "key"
	}
	return "value"
}

// Expect sets the columns of JSON without a schema, such as those of the table that it goes to. Keys that are not among them are
// added behind them, at any depth, when they first have a value; their types are inferred from that record and the following ones.
// A string column takes any value as JSON text, and a binary column reads base64.
func (d *Decoder) Expect(columns []arrow.Field) {
	if d.objects != nil && !d.grown && slices.EqualFunc(columns, d.expected, arrow.Field.Equal) {
		return
	}
	d.expected, d.grown = slices.Clone(columns), false
	d.objects = d.newSchemalessPlan(nullable("", arrow.StructOf(columns...), arrow.Metadata{}))
	wrapped := nullable(d.side(), arrow.Null, arrow.Metadata{})
	for _, f := range columns {
		if f.Name == wrapped.Name && f.Type.ID() != arrow.STRUCT {
			wrapped = f
		}
	}
	d.others = d.newSchemalessPlan(wrapped)
}

// Next decodes as many of the first records as have one schema and fit Options.MaxBytes: at least one, unless there is none.
// A record that fails leaves the others intact. An error matches [ErrRegistry], and nothing was consumed.
func (d *Decoder) Next(ctx context.Context, records []Record) (Run, error) {
	d.Forget()
	var run Run
	var current *plan
	for size := 0; run.Count < len(records) && size < d.opts.MaxBytes; run.Count++ {
		at := run.Count
		if records[at].Data == nil {
			continue
		}
		p, payload, err := d.locate(ctx, records[at], false)
		if p == d.others && string(payload) == "null" {
			continue
		}
		if errors.Is(err, ErrRegistry) && at == 0 {
			return Run{}, err
		}
		if errors.Is(err, ErrRegistry) || (err == nil && current != nil && p != current && p != current.base) {
			break
		}
		var used int
		if err == nil {
			p, used, err = d.addExactly(p, payload)
		}
		if err != nil && p != nil && p.json != nil {
			grown, changed := d.grow(ctx, p, records[at:], err)
			// Joining two runs later would copy every row, so a short one is decoded again with the new columns.
			restarts := changed && current == p && p.schema == nil && at < surveyRecords
			if changed && current != nil && !restarts {
				break // the next call grows the columns
			}
			if changed {
				*p = *jsonPlanInto(jsonColumn(grown), p.schema, p.json.jsonRules)
				p.keepUnits(d.destination.Coarse)
				d.grown = true
				if restarts {
					return d.Next(ctx, records)
				}
				used, err = p.add(payload)
			}
		}
		if err == nil && current != nil && p != current {
			p.root.truncate(0)
			break
		}
		switch {
		case err != nil:
			run.Failures = append(run.Failures, Failure{at, p.explain(err)})
		case p.root.lastIsNull():
			p.root.truncate(len(run.Index))
		default:
			if current == nil {
				current, run.Index = p, make([]int32, 0, min(len(records)-at, 1024))
			}
			run.Index = append(run.Index, int32(at))
			if p.left.cut {
				run.Cut = append(run.Cut, int32(at))
			}
			size += used
		}
	}
	if current != nil {
		d.keepBuffers(current)
		run.Rows, run.Wrapped, run.Format = current.finish(), current.wrapped(), JSON
		if current.schema != nil {
			run.SchemaID, run.Format = current.schema.ID, FormatOf(current.schema)
		}
	}
	return run, nil
}

func (d *Decoder) keepBuffers(p *plan) {
	if d.filled != nil && d.filled != p {
		d.filled.root.free()
	}
	d.filled = p
}

// Forget drops what the decoder has learned that can change: which ids are unknown, and the subject's latest schema. Next
// calls it; callers of the other methods do when they turn to newer records.
func (d *Decoder) Forget() { d.schemas.forget() }

// plan reads the records of one schema into columns.
type plan struct {
	schema  *schema.Schema // nil for JSON without one
	root    *column
	read    func(payload []byte, a *allowance) error // adds one row to root
	json    *jsonNode                                // if the format is JSON
	message protoreflect.MessageDescriptor           // if the format is Protobuf
	// What a plan with a schema was compiled from.
	key   planKey
	guide guide
	// A variant has other types in some places than its base, which keeps it.
	base     *plan
	variants map[string]*plan
	// resolution is set once a projection has met a record of the plan.
	resolution *resolution
	columns    *arrow.Schema
	left       allowance
}

func newPlan(s *schema.Schema, root *column, read func([]byte, *allowance) error) *plan {
	p := &plan{schema: s, root: root, read: read}
	if p.wrapped() {
		p.columns = arrow.NewSchema([]arrow.Field{root.field}, nil)
	} else {
		p.columns = arrow.NewSchema(root.field.Type.(*arrow.StructType).Fields(), &root.field.Metadata)
	}
	return p
}

func (p *plan) wrapped() bool {
	return p.root.layout != layoutStruct || hasMark(p.root.field, MetaUnion)
}

// add adds a row and returns about how many bytes it takes. After an error the columns are as before.
func (p *plan) add(payload []byte) (int, error) {
	if len(payload) > maxRecordBytes {
		return 0, fmt.Errorf("the record is larger than %d bytes", maxRecordBytes)
	}
	p.left = newAllowance(len(payload))
	rows, allowed := p.root.length, p.left.bytes
	if err := p.read(payload, &p.left); err != nil {
		p.root.truncate(rows)
		return 0, err
	}
	return p.root.weight + len(payload) + allowed - p.left.bytes, nil
}

// explain names the schema that a record does not fit. p may be nil.
func (p *plan) explain(err error) error {
	if p == nil || p.schema == nil {
		return err
	}
	return fmt.Errorf("does not fit %s schema %d: %w", FormatOf(p.schema), p.schema.ID, err)
}

func (p *plan) finish() arrow.RecordBatch {
	data := p.root.finish()
	parts := []arrow.ArrayData{data}
	if !p.wrapped() {
		parts = data.Children()
	}
	columns := make([]arrow.Array, len(parts))
	for i, part := range parts {
		columns[i] = array.MakeFromData(part)
	}
	return array.NewRecordBatch(p.columns, columns, int64(data.Len()))
}

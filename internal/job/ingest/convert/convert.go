// Package convert turns the records of a topic into the rows and deletes of a table, and says how the table must change to take
// them. It adds what package decode does not know: Kafka Connect's wrapper and logical types, Debezium's change events, and
// keys. It does no I/O except to look up schemas.
package convert

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Record is a committed record of a topic.
type Record struct {
	Partition  int32
	Offset     int64
	Timestamp  int64 // in ms since 1970, or -1
	Key, Value []byte
	Headers    []batch.RecordHeader

	// typeName is set by [Converter.Decode] if the definition includes it.
	typeName string
}

// Failure is a record that does not fit. Like every index in this package, Index is its position among the records of the call.
type Failure struct {
	Index int32
	Err   error
}

// ErrSplit means that the records must be converted in smaller groups. It is never returned for a single record.
var ErrSplit = errors.New("the records cannot be converted together")

// Part is rows of one schema.
type Part struct {
	Rows arrow.RecordBatch
	// Index has the record of each row. The rows of one record are adjacent.
	Index []int32
	// Inferred means that the columns come from the values, so that other records may not need them all.
	Inferred bool
	flexible bool // see [Converter.isFlexible]
	// SchemaID is the schema id of the records, or zero.
	SchemaID int32
}

// Changes is what records say, before it is matched to a table.
type Changes struct {
	Rows []Part
	// Deletes has rows whose keys are to be deleted.
	Deletes    []Part
	Tombstones []int32
	Truncates  []Truncate
	Failures   []Failure
	// Filtered has, in ascending order, the records without a row that matches the filter.
	Filtered []int32
	// Events has an element for each record if the format is Debezium's.
	Events []Event
	// ContradictsTruncation means that an event's time and log position put it on different sides of [Converter.SkipBefore].
	ContradictsTruncation bool

	types logicalTypes
	// deleteVersion is the version column if Debezium's deletes compete by it, and otherwise empty.
	deleteVersion string
	// cut has the records in which a time has lost digits.
	cut []int32
	// excludesFromAllKeys is copied from the [reshaping].
	excludesFromAllKeys bool
	// empty counts the records that are arrays without objects.
	empty int64
	// enveloped means that Debezium's events are not flattened, so that a delete precedes each tombstone.
	enveloped bool
	// hasDocuments means that the events are MongoDB's.
	hasDocuments bool
	restraint    decode.Restraint
}

// Truncate is an event that deletes all earlier rows.
type Truncate struct {
	Index int32
	Order Order
}

// Converter converts the records of one ingestion. It is not safe for concurrent use.
type Converter struct {
	spec         protocol.IngestionSpec
	tableOptions protocol.Options
	schemas      schema.Source
	compatible   map[int32]bool // by schema id
	values, keys *reader
	flexible     *decode.Flexible // nil under the strict rules
	documents    *decode.Flexible // likewise, for MongoDB
	reshaping    *reshaping
	where        *condition // nil without a filter
	former       formernames.Names
	maxBytes     int64
	skipBefore   Order
	sawEnvelope  bool
	decimalForms map[string]decimalForm
	keyEvidence  *KeyEvidence
	leftOut      exclusions // see [Converter.WithholdDefaults]
	// hasFixedColumns means that the table exists, and that adding a column to it takes the right to alter it.
	hasFixedColumns bool
}

// CheckSpec returns an error unless the settings of a definition are valid and go together.
func CheckSpec(spec protocol.IngestionSpec) error {
	switch format, err := decode.ParseFormat(spec.Format); {
	case hasOwnDecoder(spec) && spec.Subject != "":
		return fmt.Errorf("the format %s uses no schema, so it takes no subject", spec.Format)
	case err != nil && spec.Format != protocol.FormatDebezium && !hasOwnDecoder(spec):
		return fmt.Errorf("unknown format %.100q: use auto, json, avro, protobuf, json-schema, debezium, otlp or raw", spec.Format)
	case format == decode.JSON && spec.Subject != "":
		return errors.New("the format json uses no schema, so it takes no subject")
	}
	_, _, err := parseChoices(spec)
	return cmp.Or(checkInclude(spec.Include), checkEpoch(spec), checkKeyColumns(spec), err)
}

// hasOwnDecoder reports whether values are read without package decode.
func hasOwnDecoder(spec protocol.IngestionSpec) bool {
	return spec.Format == protocol.FormatRaw || spec.Format == protocol.FormatOTLP
}

// New returns the converter of a definition that passes [CheckSpec]. The rows of one call take about maxBytes at most.
func New(spec protocol.IngestionSpec, schemas schema.Source, maxBytes int64) *Converter {
	format, _ := decode.ParseFormat(spec.Format) // Debezium's encoding is detected
	c := &Converter{
		schemas: schemas, compatible: map[int32]bool{}, keyEvidence: &KeyEvidence{},
		spec: spec, tableOptions: spec.Options, maxBytes: maxBytes, decimalForms: map[string]decimalForm{}, flexible: newFlexible(spec, maxBytes),
		documents: newDocumentDecoder(spec, maxBytes),
		values:    newReader(schemas, decode.Options{Format: format, Subject: spec.Subject, MaxBytes: int(maxBytes), Epoch: epochUnits[spec.Epoch]}),
		keys:      newReader(schemas, decode.Options{Key: true, MaxBytes: int(maxBytes), Epoch: epochUnits[spec.Epoch]}),
	}
	c.readChoices()
	return c
}

func (c *Converter) readChoices() {
	c.reshaping, c.where, _ = parseChoicesFor(c.spec, c.former) // CheckSpec has passed
	c.values.reshape = nil
	if !c.reshaping.isEmpty() {
		c.values.reshape = c.reshapeDecoded
	}
}

// SkipBefore makes [Converter.Decode] leave out the creates, updates and deletes that a truncation has made void.
func (c *Converter) SkipBefore(truncation Order) { c.skipBefore = truncation }

func (c *Converter) debezium() bool { return c.spec.Format == protocol.FormatDebezium }

// take returns the rows at some positions.
func (p Part) take(positions []int32) (Part, error) {
	rows, err := arrowcast.Take(p.Rows, positions)
	index := make([]int32, len(positions))
	for i, at := range positions {
		index[i] = p.Index[at]
	}
	p.Rows = rows
	p.Index = index
	return p, err
}

// Fail returns a failure for each of the part's records.
func (p Part) Fail(err error) []Failure {
	failures := make([]Failure, len(p.Index))
	for i, index := range p.Index {
		failures[i] = Failure{index, err}
	}
	return failures
}

// salvage converts the rows of a part that can be converted, and finds the others by halving.
func (p Part) salvage(convert func(arrow.RecordBatch) (arrow.RecordBatch, error)) (parts []Part, failures []Failure) {
	rows, err := convert(p.Rows)
	if err == nil {
		p.Rows = rows
		return []Part{p}, nil
	}
	n := len(p.Index)
	if n == 1 {
		return nil, p.Fail(err)
	}
	all := sequence(n)
	for _, positions := range [][]int32{all[:n/2], all[n/2:]} {
		half, err := p.take(positions) // a slice would still hold the other half's list elements
		if err != nil {
			return nil, p.Fail(err)
		}
		converted, failed := half.salvage(convert)
		parts, failures = append(parts, converted...), append(failures, failed...)
	}
	return parts, failures
}

func sequence(n int) []int32 {
	all := make([]int32, n)
	for i := range all {
		all[i] = int32(i)
	}
	return all
}

package decode

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// RestColumn has, as a JSON object of the record's shape, what the other columns of a row lack. Laying it over them gives the
// record back: objects are merged, and any other value replaces that of its column.
const RestColumn = "_rest"

var errNoObject = errors.New("not a JSON object")

// FlexibleOptions configure a [Flexible].
type FlexibleOptions struct {
	// MaxBytes bounds the memory of the rows of one call.
	MaxBytes int
	// Epoch is the unit of numbers in declared timestamp and date columns. If it is zero, they do not fit.
	Epoch time.Duration
	// IgnoreExtra adds no columns to those that are expected, not even [RestColumn], and leaves out the keys that have none.
	IgnoreExtra bool
	Names       NameRules
	// NonFinite takes the strings "NaN", "Infinity" and "-Infinity" for floats, if the writer has no other way to send those.
	NonFinite bool
}

// NameRules say which keys can be the names of fields.
type NameRules struct {
	// Allows reports whether a column, or a field within one, may have a name.
	Allows func(name string, isColumn bool) bool
	// Fold returns the same text for the names that one struct cannot have both.
	Fold func(name string) string
}

// Restraint limits how columns grow, after their table has refused a change.
type Restraint struct {
	// Frozen allows no change but the addition of [RestColumn].
	Frozen bool
	// Full has the columns that need types with the full range of their old ones.
	Full []string
}

// Uses names the columns whose values decide which rows a table has, or where. A value that does not fit one of them fails its record.
type Uses struct {
	// Keys identify or place rows. They keep their types, unless they are among Ordered too.
	Keys []string
	// Ordered are added up or compared, as a version is. Other values never make them text.
	Ordered []string
}

// Flexible decodes JSON objects of any shape. Columns are added for new keys, inferred numbers and times widen within their kind, and
// what no column takes goes to [RestColumn]. It is not safe for concurrent use.
type Flexible struct {
	opts     FlexibleOptions
	expected []arrow.Field
	uses     Uses
	plan     *flexiblePlan // of expected, or nil
	wide     wideRecords
}

// NewFlexible returns a decoder that expects no columns.
func NewFlexible(opts FlexibleOptions) *Flexible {
	opts.MaxBytes = min(opts.MaxBytes, maxRunBytes)
	return &Flexible{opts: opts, wide: wideRecords{}}
}

// Expect sets the columns that every call starts from. [arrowcast.IsInferred] says which of them may widen. A record fails if it has
// a value that does not fit a column that takes no null.
func (f *Flexible) Expect(columns []arrow.Field) {
	if !slices.EqualFunc(columns, f.expected, arrow.Field.Equal) {
		f.expected = slices.Clone(columns)
		f.plan = nil
	}
}

// SetUses applies to the calls that follow.
func (f *Flexible) SetUses(uses Uses) {
	if !slices.Equal(uses.Keys, f.uses.Keys) || !slices.Equal(uses.Ordered, f.uses.Ordered) {
		f.uses = uses
		f.plan = nil
	}
}

// Schemaless returns the JSON of a record that has no schema and may have objects, or nil.
func (d *Decoder) Schemaless(ctx context.Context, r Record) []byte {
	if d.opts.Subject != "" || (d.opts.Format != Auto && d.opts.Format != JSON) {
		return nil
	}
	f, err := d.unframe(ctx, r)
	if f.schema != nil || errors.Is(err, ErrRegistry) {
		return nil
	}
	if err != nil { // JSON needs no schema, so it is still read if its id is from another registry
		if p, _, _ := d.locate(ctx, r, false); p != d.objects {
			return nil
		}
	}
	if first := firstByte(f.payload); first != '{' && first != '[' {
		return nil
	}
	return f.payload
}

func firstByte(data []byte) byte {
	if len(data) > 0 && data[0] != '{' {
		data = bytes.TrimLeft(bytes.TrimPrefix(data, byteOrderMark), " \t\r\n")
	}
	if len(data) == 0 {
		return 0
	}
	return data[0]
}

// Decode makes one row of each object. A record is an object, an array of objects, or lines of objects, so Run.Index may repeat it;
// it has either all its rows or a failure. All rows have the columns that the records need together. The result is false if several
// records exceed FlexibleOptions.MaxBytes. idOf may be nil if the columns are frozen.
func (f *Flexible) Decode(records [][]byte, restraint Restraint, idOf func(record int) RecordID) (Run, bool) {
	if f.plan == nil {
		f.plan = f.newPlan(f.expected)
	}
	var survey *shapeSurvey
	if !restraint.Frozen {
		survey = newShapeSurvey(f.plan, f.opts.Names, restraint.Full)
		survey.nonFinite = f.opts.NonFinite
		survey.uses = f.uses
		survey.width.earlier = f.wide
		survey.width.idOf = idOf
	}
	p := f.plan
	run, fits := p.decode(records, survey, f.opts.MaxBytes)
	if columns, grown := survey.grownColumns(p.root); fits && grown {
		p.discard()
		p = f.newPlan(columns)
		run, fits = p.decode(records, nil, f.opts.MaxBytes)
	}
	if fits && len(run.Index) > 0 {
		run.Rows = p.finish()
	}
	p.discard()
	return run, fits
}

// flexiblePlan reads objects into one set of columns.
type flexiblePlan struct {
	root *jsonNode
	rest *column // nil if the rows can have none
	// hasRest says that the rows have rest even if no value is in it.
	hasRest bool
	// paths has those of all fields, and schemaBytes estimates their size in a table's schema.
	paths       map[string]bool
	schemaBytes int
	in          jsonInput
	left        allowance
	objects     [][]byte // of the current record
}

func (f *Flexible) newPlan(columns []arrow.Field) *flexiblePlan {
	isRest := func(c arrow.Field) bool { return c.Name == RestColumn }
	fixed := f.opts.IgnoreExtra && len(f.expected) > 0
	p := &flexiblePlan{}
	if at := slices.IndexFunc(f.expected, isRest); at >= 0 {
		id := f.expected[at].Type.ID()
		p.hasRest = id == arrow.STRING || id == arrow.LARGE_STRING
		if p.hasRest {
			columns = slices.DeleteFunc(slices.Clone(columns), isRest)
			p.rest = newColumn(jsonTextField(RestColumn, arrow.Metadata{}))
		}
	} else if !fixed {
		p.rest = newColumn(jsonTextField(RestColumn, arrow.Metadata{}))
	}
	root := jsonColumn(nullable("", arrow.StructOf(columns...), arrow.Metadata{}))
	p.root = newJSONNode(root, jsonRules{flexible: true, fixed: fixed, keepsOffsets: p.rest != nil, epoch: f.opts.Epoch, nonFinite: f.opts.NonFinite})
	p.paths = map[string]bool{}
	p.describe(p.root)
	for _, c := range f.expected {
		if at, known := p.root.index[c.Name]; known {
			p.root.children[at].required = !c.Nullable
		}
	}
	for _, n := range p.root.children {
		name := n.column.field.Name
		if isOrdered := slices.Contains(f.uses.Ordered, name); isOrdered || slices.Contains(f.uses.Keys, name) {
			n.markUsed(isOrdered)
		}
	}
	return p
}

// markUsed prepares the node of a column in [Uses]. It reads every spelling that a declared one would, since the rest cannot stand in.
func (n *jsonNode) markUsed(isOrdered bool) {
	n.required = true
	n.widens = n.widens && isOrdered
	n.onlyStrings = n.inferred && isOrdered && n.kind == jsonString
	n.inferred = false
	if n.parse != nil {
		n.parse = arrowtext.NewExactParser(n.column.field.Type.(arrow.FixedWidthDataType), arrowtext.ExactRules{Epoch: n.epoch})
	}
}

// describe sets the paths of the nodes within one, and counts them.
func (p *flexiblePlan) describe(n *jsonNode) {
	for _, child := range n.children {
		name := child.column.field.Name
		child.path = n.path.child(name)
		if n.kind == jsonList {
			name = elementName
			child.path = n.path.element()
		}
		p.paths[child.path.text] = true
		p.schemaBytes += len(name) + fieldBytes(n.path, false)
		p.describe(child)
	}
}

func (p *flexiblePlan) decode(records [][]byte, survey *shapeSurvey, maxBytes int) (run Run, fits bool) {
	run = Run{Count: len(records), Format: JSON, Index: make([]int32, 0, len(records))}
	size := 0
	for at, record := range records {
		if size+(len(records)-at-1)*p.root.column.weight >= maxBytes && len(records) > 1 { // each is likely to have a row
			return Run{}, false
		}
		used, err := p.add(record, survey)
		survey.endRecord()
		if err != nil {
			p.truncate(len(run.Index))
			run.Failures = append(run.Failures, Failure{at, err})
			continue
		}
		size += used
		for len(run.Index) < p.root.column.length {
			run.Index = append(run.Index, int32(at))
		}
	}
	return run, true
}

// add adds the rows of a record and returns about how many bytes they take.
func (p *flexiblePlan) add(record []byte, survey *shapeSurvey) (int, error) {
	if len(record) > maxRecordBytes {
		return 0, fmt.Errorf("the record is larger than %d bytes", maxRecordBytes)
	}
	defer p.forgetRecord()
	if err := p.findObjects(bytes.TrimPrefix(record, byteOrderMark)); err != nil {
		return 0, err
	}
	p.left = newAllowance(len(record))
	allowed := p.left.bytes
	if len(p.objects)*p.root.column.weight > maxRecordBytes {
		return 0, fmt.Errorf("its %d objects would take more than %d bytes as rows", len(p.objects), maxRecordBytes)
	}
	for _, object := range p.objects {
		p.in = jsonInput{text: asString(object), allowance: &p.left, rest: p.in.rest[:0], survey: survey}
		if err := p.root.readValue(&p.in); err != nil {
			return 0, err
		}
		if err := p.addRest(p.in.rest); err != nil {
			return 0, err
		}
	}
	return len(p.objects)*p.root.column.weight + len(record) + allowed - p.left.bytes, nil
}

func (p *flexiblePlan) forgetRecord() {
	clear(p.objects)
	p.objects = p.objects[:0]
	p.in.text = ""
}

func (p *flexiblePlan) addRest(rest []byte) error {
	switch {
	case p.rest == nil && len(rest) > 0:
		return fmt.Errorf("no column takes %s, and the table has no string column %s", arrowtext.Quote(string(rest)), RestColumn)
	case p.rest == nil:
	case len(rest) == 0:
		p.rest.addNull()
	case !bytes.ContainsAny(rest, " \t\r\n"):
		addBytes(p.rest, rest)
	default:
		compact := bytes.NewBuffer(p.rest.data)
		if err := json.Compact(compact, rest); err != nil {
			return err
		}
		p.rest.data = compact.Bytes()
		p.rest.endBytes()
	}
	return nil
}

// findObjects checks the syntax of a record and sets p.objects.
func (p *flexiblePlan) findObjects(record []byte) error {
	err := checkJSON(record)
	switch {
	case err != nil:
		for line := range bytes.Lines(record) {
			if len(bytes.TrimLeft(line, " \t\r\n")) == 0 {
				continue
			}
			if checkJSON(line) != nil || firstByte(line) != '{' {
				return err
			}
			p.objects = append(p.objects, line)
		}
	case firstByte(record) == '{':
		p.objects = append(p.objects, record)
	case firstByte(record) == '[':
		in := jsonInput{text: asString(record)}
		in.peek()
		in.at++
		for !in.closes() {
			start := in.at
			if !in.value().IsObject() {
				return errNoObject
			}
			p.objects = append(p.objects, record[start:in.at])
		}
	default:
		return errNoObject
	}
	return nil
}

// checkJSON also accepts the values that nest too deeply to become columns, as far as encoding/json does.
func checkJSON(data []byte) error {
	_, err := arrowtext.ParseJSON(asString(data))
	if err == nil || (json.Valid(data) && utf8.Valid(data)) {
		return nil
	}
	return fmt.Errorf("invalid JSON: %s", arrowtext.Quote(asString(data)))
}

func (p *flexiblePlan) truncate(rows int) {
	p.root.column.truncate(rows)
	if p.rest != nil {
		p.rest.truncate(rows)
	}
}

func (p *flexiblePlan) discard() { p.truncate(0) }

func (p *flexiblePlan) finish() arrow.RecordBatch {
	rows := p.root.column.length
	fields := arrowcast.Children(p.root.column.field.Type)
	var columns []arrow.Array
	for _, child := range p.root.column.finish().Children() {
		columns = append(columns, array.MakeFromData(child))
	}
	// A table gets the column with its first value, or if it would have none otherwise.
	if p.rest != nil && (p.hasRest || len(p.rest.nulls) < rows || len(fields) == 0) {
		fields = append(fields, p.rest.field)
		columns = append(columns, array.MakeFromData(p.rest.finish()))
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, int64(rows))
}

// setAside takes back what was read of a value that begins at start and does not fit, and adds it to in.rest from mark on. It returns
// false for a required node, unless the records will be read again with a wider type.
func (n *jsonNode) setAside(in *jsonInput, start, row, mark int) bool {
	n.column.truncate(row)
	n.column.addNull()
	in.at = start
	v := in.value()
	in.keep(mark, start)
	widens := in.survey.observeMisfit(n, v, in.text[start:in.at])
	return widens || !n.required
}

// keep replaces in.rest from mark on by the text that was read from start on.
func (in *jsonInput) keep(mark, start int) {
	in.rest = append(in.rest[:mark], in.text[start:in.at]...)
}

// nameRest makes a member of the value that in.rest has from mark on. key is JSON.
func (in *jsonInput) nameRest(mark int, key string) {
	in.rest = append(slices.Insert(in.rest, mark, []byte(key+":")...), ',')
}

// closeRest makes an object of the members that in.rest has from mark on.
func (in *jsonInput) closeRest(mark int) {
	in.rest[len(in.rest)-1] = '}'
	in.rest = slices.Insert(in.rest, mark, '{')
}

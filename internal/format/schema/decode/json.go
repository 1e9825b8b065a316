package decode

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/jsonscan"
	"github.com/tidemark-io/tidemark/internal/format/schema"
)

type jsonKind uint8

const (
	jsonUnknown jsonKind = iota // only null so far
	jsonOther                   // of fixed width, read by arrowtext
	jsonBool
	jsonInt64
	jsonFloat64
	jsonTimestamp
	jsonString
	jsonText // a string keeps its quotes
	jsonBinary
	jsonFixedBinary
	jsonList
	jsonMap
	jsonStruct
)

var jsonStyle = arrowtext.Style{Decimal: '.', KeepStrings: true}

// errNewKey is returned for a value that has no column yet.
var errNewKey = fmt.Errorf("the key is new and cannot be added; records can have up to %d different keys", maxFields)

var (
	errOtherShape    = errors.New("the column does not take an object or array")
	errLoneSurrogate = errors.New("a string has half of a UTF-16 surrogate pair")
)

// jsonNode reads JSON values into a column.
type jsonNode struct {
	kind     jsonKind
	column   *column
	children []*jsonNode
	index    map[string]int // of a struct's children
	key      string         // the field's name as JSON
	parse    arrowtext.FixedParser
	// required fails the record, also in a flexible plan, for a value that does not fit.
	required bool
	// widens lets a flexible plan give a number or time a wider type.
	widens bool
	// onlyStrings keeps numbers out of a text column, where they would compare as text.
	onlyStrings bool
	path        fieldPath // in a flexible plan
	// defaulted has the children of a struct that have a defaultValue, which is encoded as in package rowcodec.
	defaulted    []*jsonNode
	defaultValue []byte
	jsonRules
}

type jsonRules struct {
	// declared says that a schema has chosen the types.
	declared bool
	// fixed leaves out the keys that have no column.
	fixed bool
	// cuts makes timestamps in microseconds drop finer digits, as no value can change their type.
	cuts bool
	// flexible puts the values that do not fit into the input's rest.
	flexible bool
	// inferred means that the type comes from values, and takes none of another shape. keepsOffsets also puts such a timestamp into the
	// rest if its offset would be lost.
	inferred, keepsOffsets bool
	epoch                  time.Duration
	// nonFinite is FlexibleOptions.NonFinite.
	nonFinite bool
}

func asString(data []byte) string { return unsafe.String(unsafe.SliceData(data), len(data)) }

// parseJSON checks data. The result shares its memory.
func parseJSON(data []byte) (arrowtext.Value, error) {
	data = bytes.TrimPrefix(data, byteOrderMark)
	text := asString(data)
	v, err := arrowtext.ParseJSON(text)
	if err != nil {
		return v, fmt.Errorf("%w: %s", err, arrowtext.Quote(text))
	}
	return v, nil
}

func newJSONPlan(root arrow.Field, s *schema.Schema) *plan {
	return jsonPlanInto(jsonColumn(root), s, jsonRules{declared: s != nil})
}

// newSchemalessPlan returns a plan for JSON without a schema.
func (d *Decoder) newSchemalessPlan(root arrow.Field) *plan {
	return jsonPlanInto(jsonColumn(root), nil, jsonRules{epoch: d.opts.Epoch})
}

// jsonPlanInto returns a plan that adds to existing columns.
func jsonPlanInto(root *column, s *schema.Schema, rules jsonRules) *plan {
	node := newJSONNode(root, rules)
	var in jsonInput
	p := newPlan(s, root, func(payload []byte, a *allowance) error {
		if _, err := parseJSON(payload); err != nil {
			return err
		}
		payload = bytes.TrimPrefix(payload, byteOrderMark)
		in = jsonInput{text: asString(payload), allowance: a}
		err := node.read(&in)
		in.text = ""
		return err
	})
	p.json = node
	return p
}

// jsonColumn returns a column of the field's type, or of the nearest one that JSON can fill.
func jsonColumn(f arrow.Field) *column {
	f.Nullable = true
	switch t := f.Type.(type) {
	case *arrow.StructType:
		var columns []*column
		for _, field := range t.Fields() {
			columns = append(columns, jsonColumn(field))
		}
		return structColumn(f.Name, f.Metadata, columns)
	case *arrow.MapType:
		return mapColumn(f.Name, f.Metadata, jsonColumn(t.KeyField()), jsonColumn(t.ItemField()))
	case arrow.ListLikeType:
		return listColumn(f.Name, f.Metadata, jsonColumn(t.ElemField()))
	case *arrow.NullType, *arrow.BinaryType, arrow.FixedWidthDataType:
	case *arrow.LargeBinaryType:
		f.Type = arrow.BinaryTypes.Binary
	default:
		f.Type = arrow.BinaryTypes.String
	}
	return newColumn(f)
}

func newJSONNode(c *column, rules jsonRules) *jsonNode {
	rules.inferred = rules.flexible && arrowcast.IsInferred(c.field, rules.inferred)
	n := &jsonNode{column: c, key: string(arrowtext.AppendJSONString(nil, c.field.Name)), jsonRules: rules}
	children := c.children
	switch t := c.field.Type.(type) {
	case *arrow.StructType:
		n.kind, n.index = jsonStruct, map[string]int{}
		c.isSparse = rules.flexible
		for i, child := range children {
			n.index[child.field.Name] = i
		}
	case *arrow.MapType:
		n.kind, children = jsonMap, children[0].children
	case *arrow.ListType:
		n.kind = jsonList
	case *arrow.StringType:
		n.kind = jsonString
		if (rules.declared && hasMark(c.field, MetaJSON)) || hasMark(c.field, MetaVerbatim) {
			n.kind = jsonText
		}
	case *arrow.BinaryType:
		n.kind = jsonBinary
	case arrow.FixedWidthDataType:
		n.kind, n.parse = fixedKind(t), arrowtext.NewExactParser(t, arrowtext.ExactRules{Epoch: rules.epoch, Inferred: rules.inferred})
		n.widens = rules.inferred
	}
	for _, child := range children {
		node := newJSONNode(child, rules)
		node.defaultValue = arrowcast.ConstantOf(child.field)
		if node.defaultValue != nil {
			n.defaulted = append(n.defaulted, node)
		}
		n.children = append(n.children, node)
	}
	if n.kind == jsonMap {
		n.children[0].required = true
	}
	return n
}

func fixedKind(t arrow.DataType) jsonKind {
	switch t.ID() {
	case arrow.TIMESTAMP:
		return jsonTimestamp
	case arrow.BOOL:
		return jsonBool
	case arrow.FIXED_SIZE_BINARY:
		return jsonFixedBinary
	case arrow.INT64:
		return jsonInt64
	case arrow.FLOAT64:
		return jsonFloat64
	}
	return jsonOther
}

// jsonInput walks text that parseJSON has accepted, so it checks neither syntax nor depth.
type jsonInput struct {
	text string
	at   int
	*allowance
	// escaped says that the last string had escapes.
	escaped bool
	// In a flexible plan, a node appends to rest the JSON of what it did not take of a value, if anything.
	rest   []byte
	survey *shapeSurvey
}

// peek skips spaces and separators, and returns the first byte of the next token.
func (in *jsonInput) peek() byte {
	for {
		if c := in.text[in.at]; c > ' ' && c != ',' && c != ':' {
			return c
		}
		in.at++
	}
}

// skipString moves past a string and reports whether it has escapes.
func (in *jsonInput) skipString() (escaped bool) {
	in.at, escaped = jsonscan.StringEnd(in.text, in.at)
	return escaped
}

// value reads the next value. A nested one is returned as its text.
func (in *jsonInput) value() arrowtext.Value {
	first := in.peek()
	text, start := in.text, in.at
	switch first {
	case '"':
		in.escaped = in.skipString()
		if in.escaped {
			return arrowtext.Value{Text: jsonscan.Unquote(text[start:in.at]), Kind: arrowtext.String}
		}
		return arrowtext.Value{Text: text[start+1 : in.at-1], Kind: arrowtext.String}
	case 'n':
		in.at += len("null")
		return arrowtext.Value{}
	case '{', '[':
		in.at++
		for !in.closes() {
			in.value()
		}
	default:
		at := start
		for at < len(text) && text[at] > ' ' && text[at] != ',' && text[at] != '}' && text[at] != ']' {
			at++
		}
		in.at = at
	}
	return arrowtext.Value{Text: text[start:in.at], Kind: arrowtext.JSON}
}

// closes moves past the end of an object or array, if that is next.
func (in *jsonInput) closes() bool {
	if c := in.peek(); c != '}' && c != ']' {
		return false
	}
	in.at++
	return true
}

func hasLoneSurrogate(text string) bool { return jsonscan.LoneSurrogate(text) != "" }

// read adds the next value.
func (n *jsonNode) read(in *jsonInput) error {
	start, row, mark := in.at, n.column.length, len(in.rest)
	err := n.readValue(in)
	if err == nil || !n.flexible {
		return err
	}
	in.at = start
	in.peek()
	if n.setAside(in, in.at, row, mark) {
		return nil
	}
	return err
}

func (n *jsonNode) readValue(in *jsonInput) error {
	first := in.peek()
	start := in.at
	switch {
	case first == '{' && n.kind == jsonStruct:
		return n.readStruct(in)
	case first == '{' && n.kind == jsonMap, first == '[' && n.kind == jsonList:
		return n.readElements(in)
	case first == '"' && n.kind == jsonText:
		in.skipString()
		addBytes(n.column, in.text[start:in.at])
		return nil
	case (first == '{' || first == '[') && n.flexible && (n.inferred || n.kind == jsonUnknown):
		return errOtherShape
	}
	v := in.value()
	if first == '"' && in.escaped && hasLoneSurrogate(in.text[start:in.at]) {
		return errLoneSurrogate
	}
	err := n.add(v)
	if err != nil && n.cuts && n.addMicroseconds(v.Text, in.allowance) {
		return nil
	}
	if n.kind == jsonTimestamp && n.inferred && n.keepsOffsets && arrowtext.HasOffset(v.Text) {
		in.keep(len(in.rest), start)
	}
	return err
}

func (n *jsonNode) readStruct(in *jsonInput) error {
	row, start, mark := n.column.length, in.at, len(in.rest)
	var hasNewKeys, dropsNulls, repeatsKey bool
	in.at++
	// Producers keep the order of their keys, so the next one is usually known.
	for next := 0; !in.closes(); next++ {
		if next < len(n.children) && strings.HasPrefix(in.text[in.at:], n.children[next].key) {
			in.at += len(n.children[next].key)
		} else {
			at, isNew, err := n.readKey(in)
			if err != nil {
				return err
			}
			if at < 0 {
				hasNewKeys = hasNewKeys || isNew
				dropsNulls = dropsNulls || !isNew
				next--
				continue
			}
			next = at
		}
		child := n.children[next]
		if child.column.length > row {
			if !n.flexible {
				return fmt.Errorf("the key %s occurs twice", arrowtext.Quote(child.column.field.Name))
			}
			if err := in.spend(child.column.weight); err != nil {
				return err
			}
			repeatsKey = true
			child.column.truncate(row)
		}
		child.column.padTo(row)
		memberMark := len(in.rest)
		if err := child.read(in); err != nil {
			return inField(child.column.field.Name, err)
		}
		if len(in.rest) > memberMark {
			in.nameRest(memberMark, child.key)
		}
	}
	if err := n.addDefaults(in.allowance); err != nil {
		return err
	}
	n.column.endStruct()
	if hasNewKeys {
		in.survey.observeKeys(n, in.text[start:in.at])
		repeatsKey = repeatsKey || (dropsNulls && hasRepeatedKey(in.text[start:in.at])) // the null may be the last value
	}
	if repeatsKey { // the column has the last value, and the rest has all
		in.keep(mark, start)
	} else if len(in.rest) > mark {
		in.closeRest(mark)
	}
	return nil
}

func hasRepeatedKey(object string) bool {
	seen := map[string]bool{}
	for in := (jsonInput{text: object, at: 1}); !in.closes(); in.value() {
		key := in.value().Text
		if seen[key] {
			return true
		}
		seen[key] = true
	}
	return false
}

// readKey returns the position of a key's field. If it has none, that is -1 and the value is read too; isNew then says that the
// member went to the rest.
func (n *jsonNode) readKey(in *jsonInput) (at int, isNew bool, err error) {
	start := in.at
	key := in.value().Text
	at, known := n.index[key]
	if known && (!in.escaped || !hasLoneSurrogate(in.text[start:in.at])) {
		return at, false, nil
	}
	v := in.value()
	switch {
	case n.fixed || v.Kind == arrowtext.Null:
	case n.flexible:
		in.keep(len(in.rest), start)
		in.rest = append(in.rest, ',')
		return -1, true, nil
	case !isEmpty(v):
		return -1, false, inField(strings.Clone(key), errNewKey)
	}
	return -1, false, nil
}

func (n *jsonNode) readElements(in *jsonInput) error {
	elements := n.column.children[0]
	start, mark := in.at, len(in.rest)
	in.at++
	for !in.closes() {
		if err := in.spend(elements.weight); err != nil {
			return err
		}
		for _, child := range n.children {
			if err := child.read(in); err != nil {
				return err
			}
		}
		if n.kind == jsonMap {
			if n.children[0].column.lastIsNull() {
				return errors.New("a key of the map is missing")
			}
			elements.length++
		}
	}
	if n.kind == jsonMap {
		if err := n.column.uniqueKeys(); err != nil {
			return err
		}
	}
	n.column.endList()
	if len(in.rest) > mark { // a part of an array would not say where it belongs
		in.keep(mark, start)
	}
	return nil
}

// isEmpty reports whether a value says nothing about its type: it is null, or an array or object of such values.
func isEmpty(v arrowtext.Value) bool {
	if v.Kind != arrowtext.JSON || (v.Text[0] != '{' && v.Text[0] != '[') {
		return v.Kind == arrowtext.Null
	}
	for _, member := range v.Members {
		if !isEmpty(member) {
			return false
		}
	}
	return true
}

// add adds a value that is not read in parts.
func (n *jsonNode) add(v arrowtext.Value) error {
	c := n.column
	switch {
	case v.Kind == arrowtext.Null, n.kind == jsonUnknown && !n.flexible && (n.fixed || isEmpty(v)):
		c.addNull()
	case n.onlyStrings && v.Kind != arrowtext.String:
		return fmt.Errorf("%s is not a string, and the column compares its values as text", arrowtext.Quote(v.Text))
	case n.kind == jsonString, n.kind == jsonText:
		addBytes(c, v.Text)
	case n.parse != nil:
		return n.addFixed(v)
	case n.kind == jsonUnknown:
		return errNewKey
	case n.kind == jsonBinary && v.Kind == arrowtext.String:
		data, err := base64.StdEncoding.AppendDecode(c.data, []byte(v.Text))
		if err != nil {
			return fmt.Errorf("%s is not base64", arrowtext.Quote(v.Text))
		}
		c.data = data
		c.endBytes()
	default:
		return fmt.Errorf("%s is not a valid %s", arrowtext.Quote(v.Text), arrowtext.FormatType(c.field.Type))
	}
	return nil
}

// withNonFinite makes a number of a string that names a float which JSON lacks.
func withNonFinite(v arrowtext.Value) arrowtext.Value {
	if v.Text == "NaN" || v.Text == "Infinity" || v.Text == "-Infinity" {
		v.Kind = arrowtext.JSON
	}
	return v
}

func (n *jsonNode) addFixed(v arrowtext.Value) error {
	c := n.column
	if n.nonFinite {
		v = withNonFinite(v)
	}
	if v.Kind == arrowtext.JSON && v.Text[0] == '[' {
		v = AsISOTime(v, c.field.Type)
	}
	switch {
	case n.kind == jsonFixedBinary:
		if data, err := base64.StdEncoding.DecodeString(v.Text); err == nil && len(data) == c.width {
			c.addFixed(data)
			return nil
		}
	case v.Kind != arrowtext.JSON:
	case n.kind == jsonBool && (v.Text == "true" || v.Text == "false"):
		c.addBool(v.Text == "true")
		return nil
	case n.kind == jsonInt64:
		if number, err := strconv.Atoi(v.Text); err == nil {
			c.add64(uint64(number))
			return nil
		}
	case n.kind == jsonFloat64:
		if number, ok := plainFloat(v.Text); ok {
			c.add64(math.Float64bits(number))
			return nil
		}
	}
	data, _, err := n.parse(c.data, v)
	if err == nil {
		c.data = data
		c.length++
	}
	return err
}

// addMicroseconds adds a timestamp without its finer digits, and reports whether the text and the column are such.
func (n *jsonNode) addMicroseconds(text string, a *allowance) bool {
	t, err := time.Parse(time.RFC3339Nano, strings.ToUpper(text))
	if err != nil || !arrow.TypeEqual(n.column.field.Type, arrow.FixedWidthTypes.Timestamp_us) {
		return false
	}
	n.column.add64(uint64(t.UnixMicro()))
	// The text may have more digits than t.
	fraction := text[strings.IndexAny(text, ".,")+1:]
	digits := fraction[:len(fraction)-len(strings.TrimLeft(fraction, "0123456789"))]
	a.cut = a.cut || len(strings.TrimRight(digits, "0")) > 6
	return true
}

// plainFloat reads the usual numbers that a float64 gives back with the same digits. Others are left to arrowtext.
func plainFloat(text string) (float64, bool) {
	const keptDigits = 15
	number, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return 0, false
	}
	if len(text) <= keptDigits && math.Abs(number) > 1e-300 { // smaller ones have fewer digits
		return number, true
	}
	var shortest [32]byte
	return number, text == "0.0" || string(strconv.AppendFloat(shortest[:0], number, 'f', -1, 64)) == text
}

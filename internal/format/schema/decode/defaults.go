package decode

import (
	"reflect"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/schema/avroresolve"
	"github.com/tidemark-io/tidemark/internal/format/schema/avrotype"
)

// Defaults go both ways. A decoded field says what its schema's default is, so that a table which gains the field gives its older rows
// that value. And JSON that lacks a key gets the default of the column that is expected there.

// These keys of a decoded field's metadata say that a table's older rows may lack the values which the latest schema gives them.
const (
	// MetaDefaultUnfit means that no table can keep the default, as when it exceeds [arrowcast.MaxDefaultBytes].
	MetaDefaultUnfit = "tidemark.default_unfit"
	// MetaDefaultDiffers means that the rows of records which lack the field may have another value. It holds the JSON of the latest
	// default, which is empty if that is null or unfit.
	MetaDefaultDiffers = "tidemark.default_differs"
	// MetaRequired means that the schema takes no null for the field. Avro has it only with [Destination.MarksAllDefaults].
	MetaRequired = "tidemark.required"
)

// maxAvroDefaultBytes bounds the encoding of a default that records get.
const maxAvroDefaultBytes = 64 << 10

// wasAdded reports whether a version before the field's first has its parent. A field that every version has needs no default in a
// table. There it would only stand in for the values of other types of records, or of fields that were not stored.
func wasAdded[P, F comparable](parents lineage[P], fields lineage[F]) bool {
	var noParent P
	var noField F
	first := slices.IndexFunc(fields.versions, func(f F) bool { return f != noField })
	return first > 0 && parents.versions[first-1] != noParent
}

// takesAbsent reports whether a field that a record lacks is given its default.
func (g guide) takesAbsent(at place) bool { return at.column != nil || !g.to.HasFixedColumns }

// constantOf returns as a default the one value that add gives an empty column, and leaves that empty.
func constantOf(c *column, add func(*allowance) error) arrowcast.Default {
	if err := add(new(newAllowance(0))); err != nil {
		c.truncate(0)
		return arrowcast.Default{}
	}
	return arrowcast.ConstantFrom(array.MakeFromData(c.finish()))
}

// withDefault leaves a field without a default unmarked.
func withDefault(f arrow.Field, d arrowcast.Default) arrow.Field {
	if d.JSON == "" {
		return f
	}
	return arrowcast.WithDefault(f, d)
}

// avroFieldDefault is the default that a field has in one version.
type avroFieldDefault struct {
	types    avroLineage
	value    []byte // in Avro's encoding; nil if no version has a default
	constant arrowcast.Default
}

// defaultOf returns for a new column the default of the latest version that has one. For any other it returns the one that the column
// has, or else the one that the field was added with. So a record gives the same row whenever it is stored.
func (c *avroCompiler) defaultOf(member avroMember, at place, depth int) (first avroFieldDefault) {
	for v, f := range slices.Backward(member.fields.versions) {
		if f == nil {
			continue
		}
		first = avroFieldDefault{}
		if !f.HasDefault {
			continue
		}
		value, err := avroresolve.Default(*f, maxAvroDefaultBytes)
		if err != nil {
			continue
		}
		first = avroFieldDefault{types: avroLineage{versions: member.types.versions, self: v}, value: append([]byte{}, value...)}
		if !c.isProbe {
			first.constant = c.probe(first, at, depth)
		}
		if c.isProbe || at.column == nil || (at.defaultJSON != "" && at.defaultJSON == first.constant.JSON) {
			break
		}
	}
	return first
}

// withDoubts marks a field whose latest default does not reach all rows that lack it.
func (c *avroCompiler) withDoubts(f arrow.Field, member avroMember, at place, depth int) arrow.Field {
	declaring := slices.DeleteFunc(slices.Clone(member.fields.versions), func(f *avrotype.Field) bool { return f == nil || !f.HasDefault })
	if len(declaring) == 0 {
		return f
	}
	latest := declaring[len(declaring)-1]
	value, err := avroresolve.Default(*latest, maxAvroDefaultBytes)
	var constant arrowcast.Default
	if err == nil && latest.Default != nil {
		types := avroLineage{versions: member.types.versions, self: slices.Index(member.fields.versions, latest)}
		constant = c.probe(avroFieldDefault{types: types, value: value}, at, depth)
	}
	if latest.Default != nil && constant.JSON == "" {
		f = arrowcast.WithMetadata(f, MetaDefaultUnfit, "true")
	}
	hasChanged := slices.ContainsFunc(declaring, func(other *avrotype.Field) bool { return !reflect.DeepEqual(other.Default, latest.Default) })
	first := slices.IndexFunc(member.fields.versions, func(f *avrotype.Field) bool { return f != nil })
	hasChanged = hasChanged || !member.fields.versions[first].HasDefault
	if at.column != nil && ((err != nil && latest.Default != nil) || (hasChanged && at.defaultJSON != constant.JSON)) {
		f = arrowcast.WithMetadata(f, MetaDefaultDiffers, constant.JSON)
	}
	return f
}

// probe decodes a default.
func (c *avroCompiler) probe(d avroFieldDefault, at place, depth int) arrowcast.Default {
	compiler := avroCompiler{guide: c.guide, texts: c.texts, open: slices.Clone(c.open), fields: c.fields, flat: c.flat, isProbe: true}
	n := compiler.node("", d.types, at, depth)
	return constantOf(n.column, func(a *allowance) error { return n.read(&avroInput{data: d.value, allowance: a}) })
}

// member compiles a field of a record. It returns nil for one that the record lacks and that stays null.
func (c *avroCompiler) member(records lineage[*avrotype.Type], member avroMember, at place, depth int) *avroNode {
	isMarked := !c.isProbe && (c.guide.to.MarksAllDefaults || wasAdded(records, member.fields))
	var d avroFieldDefault
	if isMarked || member.absent {
		d = c.defaultOf(member, at, depth)
	}
	if member.absent && d.value == nil {
		return nil
	}
	if member.absent {
		member.types = d.types
	}
	n := c.node(member.name, member.types, at, depth)
	if isMarked {
		n.column.field = c.withDoubts(withDefault(n.column.field, d.constant), member, at, depth)
	}
	isNull := func(branch *avrotype.Type) bool { return !notNull(branch) }
	if isMarked && c.guide.to.MarksAllDefaults && !slices.ContainsFunc(branchesOf(member.types.own()), isNull) {
		n.column.field = arrowcast.WithMetadata(n.column.field, MetaRequired, "true")
	}
	if member.absent {
		return &avroNode{kind: avroDefault, column: n.column, children: []*avroNode{n}, value: d.value}
	}
	return n
}

// markDefaults gives the fields that a message has gained the value that they have when they are absent, unless that is null.
func markDefaults(messages messageLineage, members []protoMember, n *protoNode) {
	for i, member := range members {
		f := n.fields[i]
		if wasAdded(messages, member.fields) && !member.fields.versions[member.fields.latest()].HasPresence() {
			f.column.field = withDefault(f.column.field, constantOf(f.column, f.end))
		}
	}
}

// WithJSONDefault returns a field with a default, which is valid JSON in the form of the field's values. One that does not fit gives
// it [MetaDefaultUnfit].
func WithJSONDefault(f arrow.Field, value []byte) arrow.Field {
	if len(value) == 0 || string(value) == "null" {
		return f
	}
	var d arrowcast.Default
	if len(value) <= arrowcast.MaxDefaultBytes {
		n := newJSONNode(jsonColumn(f), jsonRules{})
		d = constantOf(n.column, func(a *allowance) error { return n.read(&jsonInput{text: string(value), allowance: a}) })
	}
	if d.JSON == "" {
		return arrowcast.WithMetadata(f, MetaDefaultUnfit, "true")
	}
	return arrowcast.WithDefault(f, d)
}

// addDefaults completes the unfinished row of a struct, unless the object has had the keys.
func (n *jsonNode) addDefaults(a *allowance) error {
	row := n.column.length
	for _, child := range n.defaulted {
		if child.column.length > row {
			continue
		}
		child.column.padTo(row)
		child.column.addEncoded(child.defaultValue)
		if err := a.spend(len(child.defaultValue)); err != nil {
			return err
		}
	}
	return nil
}

// addEncoded adds a value of the column's type in the encoding of package rowcodec.
func (c *column) addEncoded(value []byte) {
	var cell []byte
	switch {
	case value == nil:
		c.addNull()
	case c.layout == layoutFixed:
		c.addFixed(value)
	case c.layout == layoutList:
		for len(value) > 0 {
			cell, value = rowcodec.NextCell(value)
			c.children[0].addEncoded(cell)
		}
		c.endList()
	case c.layout == layoutStruct:
		for _, child := range c.children {
			cell, value = rowcodec.NextCell(value)
			child.padTo(c.length)
			child.addEncoded(cell)
		}
		c.length++
	default:
		addBytes(c, value)
	}
}

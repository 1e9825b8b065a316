package decode

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/avrotype"
)

const (
	maxDecimal128Digits = 38
	maxDecimalDigits    = 1000 // a decimal with more stays bytes
	maxFixedBytes       = 256  // a longer fixed becomes binary, whose nulls take no space
)

func newAvroPlan(s *schema.Schema, name string, g guide) *plan {
	compiler := avroCompiler{guide: g, texts: map[*avrotype.Type]*textReaders[*avroNode]{}}
	root := s.AvroType
	if only := root.OnlyBranch(); only >= 0 {
		root = root.Branches[only]
	}
	types := each(g.versions, func(v *schema.Schema) *avrotype.Type { return v.AvroType })
	node := compiler.node(name, types, g.root(name, root.Kind != "record"), 0)
	var in avroInput
	return newPlan(s, node.column, func(payload []byte, a *allowance) error {
		in = avroInput{data: payload, allowance: a}
		err := node.read(&in)
		if extra := len(payload) - in.at; err == nil && extra > 0 {
			err = fmt.Errorf("%d bytes are left after the last field", extra)
		}
		in.data = nil
		return err
	})
}

type avroCompiler struct {
	guide   guide
	texts   map[*avrotype.Type]*textReaders[*avroNode]
	open    []*avrotype.Type // the records around the current type
	fields  int
	flat    bool // every nested record becomes text
	isProbe bool // it compiles a type only to decode a default
}

// connectMetadata keeps what Kafka Connect's converters say about a type.
func connectMetadata(properties map[string]any) arrow.Metadata {
	var keys, values []string
	for _, key := range []string{MetaConnectName, MetaConnectType, MetaConnectParameters} {
		switch v := properties[key].(type) {
		case string:
			keys, values = append(keys, key), append(values, v)
		case map[string]any:
			if text, err := json.Marshal(v); err == nil {
				keys, values = append(keys, key), append(values, string(text))
			}
		}
	}
	return arrow.NewMetadata(keys, values)
}

// node compiles any type. One that is no union may still go to the struct of one.
func (c *avroCompiler) node(name string, types avroLineage, at place, depth int) *avroNode {
	t := types.own()
	var n *avroNode
	switch {
	case t.Kind == "null":
		return c.single(name, types, at, depth)
	case severalTypes(t) && (at.is(arrow.STRING) || c.guide.forms[at.path] == arrow.BinaryTypes.String):
		return c.unionText(name, t)
	case unionStruct(types, at, depth):
		n = c.union(name, types, at, depth)
	case t.Kind != "union":
		return c.single(name, branchLineage(types, t), at, depth)
	default:
		n = c.oneBranch(name, types, at, depth)
	}
	c.fields++
	n.untagged = t.Kind != "union"
	return n
}

// oneBranch gives the column to one branch of a union. A value of another one needs text.
func (c *avroCompiler) oneBranch(name string, types avroLineage, at place, depth int) *avroNode {
	branches := types.own().Branches
	n := &avroNode{kind: avroOptional, children: make([]*avroNode, len(branches))}
	main := mainBranch(types, at)
	if main < 0 {
		n.column = newColumn(nullable(name, arrow.Null, arrow.Metadata{}))
		return n
	}
	for i, branch := range branches {
		if notNull(branch) {
			n.children[i] = &avroNode{kind: avroOtherBranch, path: at.path}
		}
	}
	n.children[main] = c.single(name, branchLineage(types, branches[main]), at, depth)
	n.column = n.children[main].column
	return n
}

// union gives a nil child to the branch null.
func (c *avroCompiler) union(name string, types avroLineage, at place, depth int) *avroNode {
	branches := branchesOf(types.own())
	n := &avroNode{kind: avroUnion, children: make([]*avroNode, len(branches))}
	var positions []int
	var lineages []avroLineage
	var names [][]string
	for i, branch := range branches {
		if branch.Kind != "null" {
			l := branchLineage(types, branch)
			positions = append(positions, i)
			lineages = append(lineages, l)
			names = append(names, branchNames(types, l))
		}
	}
	var columns []*column
	for i, branchName := range at.names(names) {
		child := c.single(branchName, lineages[i], at.field(branchName), depth+1)
		n.children[positions[i]] = child
		columns = append(columns, child.column)
	}
	n.column = structColumn(name, withMark(arrow.Metadata{}, MetaUnion), columns)
	return n
}

// unionText reads the value of any branch as text.
func (c *avroCompiler) unionText(name string, t *avrotype.Type) *avroNode {
	flat := avroCompiler{texts: c.texts, flat: true}
	reader := flat.node(name, alone(t), place{}, 1)
	c.fields += flat.fields
	return &avroNode{kind: avroUnionText, column: newColumn(nullable(name, arrow.BinaryTypes.String, arrow.Metadata{})), children: []*avroNode{reader}}
}

// single compiles a type that is no union.
func (c *avroCompiler) single(name string, types avroLineage, at place, depth int) *avroNode {
	c.fields++
	t := types.own()
	metadata := connectMetadata(t.Props)
	switch t.Kind {
	case "record", "array", "map":
		tooLarge := depth > maxTypeDepth || c.fields > maxFields
		empty := t.Kind == "record" && !tooLarge && len(t.Fields) == 0 && len(c.membersOf(types, at)) == 0 && !at.is(arrow.STRUCT)
		ownText := t.Kind == "record" && (c.flat || empty || slices.Contains(c.open, t))
		if depth > 0 && (tooLarge || ownText || at.is(arrow.STRING)) {
			return &avroNode{kind: avroText, column: newColumn(jsonTextField(name, metadata)), text: c.text(t)}
		}
		return c.nested(name, types, at, metadata, depth)
	}
	read := t
	if c.guide.forms[at.path] == nil && !hasMark(arrow.Field{Metadata: metadata}, MetaConnectName) {
		read = readAs(types, at)
	}
	kind, dataType := avroScalar(read)
	n := &avroNode{kind: kind, column: newColumn(nullable(name, dataType, metadata)), symbols: t.Symbols, size: -1}
	if t.Kind == "fixed" {
		n.size = t.Size
	}
	if read.Logical == "decimal" {
		n.precision = read.Precision
		n.scale = read.Scale
	}
	if t.Kind == "bytes" && read.Kind == "string" {
		n.path = at.path
	}
	return n
}

func (c *avroCompiler) nested(name string, types avroLineage, at place, metadata arrow.Metadata, depth int) *avroNode {
	t := types.own()
	elements := each(types, func(t *avrotype.Type) *avrotype.Type { return t.Element })
	switch t.Kind {
	case "array":
		element := c.node("item", elements, at.element(), depth+1)
		return &avroNode{kind: avroArray, column: listColumn(name, metadata, element.column), children: []*avroNode{element}}
	case "map":
		key := c.single("key", alone(&avrotype.Type{Kind: "string"}), place{}, depth+2)
		value := c.node("value", elements, at.element(), depth+2)
		return &avroNode{kind: avroMap, column: mapColumn(name, metadata, key.column, value.column), children: []*avroNode{key, value}}
	}
	n := &avroNode{kind: avroRecord}
	var columns []*column
	c.open = append(c.open, t, types.versions[types.latest()])
	for _, member := range c.membersOf(types, at) {
		if child := c.member(types, member, c.guide.field(at, member.name), depth+1); child != nil {
			columns = append(columns, child.column)
			n.children = append(n.children, child)
		}
	}
	c.open = c.open[:len(c.open)-2]
	n.column = structColumn(name, metadata, columns)
	return n
}

func (c *avroCompiler) text(t *avrotype.Type) *textReaders[*avroNode] {
	texts := c.texts
	if texts[t] == nil {
		texts[t] = &textReaders[*avroNode]{compile: func() (*avroNode, *column) {
			flat := avroCompiler{texts: texts, flat: true}
			n := flat.node("", alone(t), place{}, 0)
			return n, n.column
		}}
	}
	return texts[t]
}

func avroScalar(t *avrotype.Type) (avroKind, arrow.DataType) {
	switch {
	case t.Logical == "decimal" && t.Precision <= maxDecimal128Digits:
		return avroDecimal, &arrow.Decimal128Type{Precision: int32(t.Precision), Scale: int32(t.Scale)}
	case t.Logical == "decimal" && t.Precision <= maxDecimalDigits:
		return avroLongDecimal, arrow.BinaryTypes.String
	case t.Logical == "date":
		return avroInt, t.TemporalType()
	case t.Logical == "time-millis":
		return avroTimeMillis, t.TemporalType()
	case t.Logical == "time-micros":
		return avroTimeMicros, t.TemporalType()
	case t.TemporalType() != nil:
		return avroLong, t.TemporalType()
	case t.Logical == "uuid" && t.Kind == "fixed":
		return avroFixedUUID, arrow.BinaryTypes.String
	case t.Logical == "duration":
		return avroDuration, arrow.BinaryTypes.String
	}
	switch t.Kind {
	case "boolean":
		return avroBoolean, arrow.FixedWidthTypes.Boolean
	case "int":
		return avroInt, arrow.PrimitiveTypes.Int32
	case "long":
		return avroLong, arrow.PrimitiveTypes.Int64
	case "float":
		return avroFixed, arrow.PrimitiveTypes.Float32
	case "double":
		return avroFixed, arrow.PrimitiveTypes.Float64
	case "string":
		return avroString, arrow.BinaryTypes.String
	case "enum":
		return avroEnum, arrow.BinaryTypes.String
	case "null":
		return avroNull, arrow.Null
	}
	if t.Kind == "fixed" && t.Size > 0 && t.Size <= maxFixedBytes {
		return avroFixed, &arrow.FixedSizeBinaryType{ByteWidth: t.Size}
	}
	return avroBytes, arrow.BinaryTypes.Binary
}

package decode

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/schema"
)

func newJSONSchemaPlan(s *schema.Schema, name string, g guide) *plan {
	fields := each(g.versions, func(v *schema.Schema) *arrow.Field { return new(jsonSchemaField(v, name)) })
	root := fields.own()
	p := newJSONPlan(g.jsonFieldFor(fields, g.root(name, root.Type.ID() != arrow.STRUCT)), s)
	p.keepUnits(g.to.Coarse)
	return p
}

// jsonFieldFor returns the field of a property for its column. A string column takes values as they were written, and whether a string
// keeps its quotes there is decided by the oldest version, so that it does not change from one row to the next.
func (g guide) jsonFieldFor(fields lineage[*arrow.Field], at place) arrow.Field {
	f := *fields.own()
	oldest := *fields.versions[slices.IndexFunc(fields.versions, func(f *arrow.Field) bool { return f != nil })]
	nested := arrow.IsNested(f.Type.ID())
	if f.Type.ID() == arrow.STRING || (at.is(arrow.STRING) && (nested || writtenAsString(f))) {
		quoted := hasMark(oldest, MetaJSON) || (hasMark(f, MetaJSON) && !writtenAsString(oldest))
		if quoted == hasMark(f, MetaJSON) && f.Type.ID() == arrow.STRING {
			return f
		}
		if quoted {
			return jsonTextField(f.Name, arrow.Metadata{})
		}
		return nullable(f.Name, arrow.BinaryTypes.String, arrow.Metadata{})
	}
	if f.Type.ID() == arrow.TIMESTAMP && at.coarse && at.countsNanoseconds() {
		f.Type = arrow.FixedWidthTypes.Timestamp_ns
	}
	if !nested {
		return f
	}
	children := arrowcast.Children(f.Type)
	for i, child := range children {
		within := at.element()
		if f.Type.ID() == arrow.STRUCT {
			within = g.field(at, child.Name)
		}
		if f.Type.ID() != arrow.MAP || i > 0 { // keys stay strings
			children[i] = g.jsonFieldFor(follow(fields, &child, func(_ *arrow.Field, _, to int) *arrow.Field {
				return childNamed(fields.versions[to].Type, child.Name)
			}), within)
			children[i] = withDefault(children[i], arrowcast.Default{JSON: within.defaultJSON})
		}
	}
	f.Type = arrowcast.WithChildren(f.Type, children)
	return f
}

func writtenAsString(f arrow.Field) bool {
	return !hasMark(f, MetaJSON) && slices.Contains([]arrow.Type{arrow.STRING, arrow.TIMESTAMP, arrow.DATE32, arrow.BINARY}, f.Type.ID())
}

// childNamed returns nil if the type has no such field, element or value.
func childNamed(t arrow.DataType, name string) *arrow.Field {
	if fields, ok := t.(*arrow.StructType); ok {
		if f, found := fields.FieldByName(name); found {
			return &f
		}
		return nil
	}
	for _, f := range arrowcast.Children(t) {
		if f.Name == name {
			return &f
		}
	}
	return nil
}

// keepUnits makes the timestamps in some columns of a JSON Schema's plan drop the digits below a microsecond.
func (p *plan) keepUnits(columns []string) {
	var mark func(*jsonNode)
	mark = func(n *jsonNode) {
		if n.kind == jsonTimestamp {
			n.cuts = true
		}
		for _, child := range n.children {
			mark(child)
		}
	}
	for _, n := range p.json.children {
		if p.schema != nil && slices.Contains(columns, n.column.field.Name) {
			mark(n)
		}
	}
}

package arrowcast

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

func sameName(a, b arrow.Field) bool { return a.Name == b.Name }

// describe names a column, or a field of the struct at the path parent.
func describe(parent, name string) string {
	if parent == "" {
		return fmt.Sprintf("column %q", name)
	}
	return fmt.Sprintf("field %q", parent+name)
}

// matcher has the rules by which fields are matched.
type matcher struct {
	text  bool   // any type matches text
	write *Write // nil unless missing fields get their defaults
}

// matchNames maps the plain columns of a row, or the fields of a struct. parent is empty or a path that ends with a dot.
func (r matcher) matchNames(from, to []arrow.Field, parent string) (rowcodec.Mapping, error) {
	m := rowcodec.Mapping{Children: slices.Repeat([]rowcodec.Mapping{{Source: -1}}, len(to))}
	positions := make(map[string]int, len(to))
	for i, f := range to {
		positions[f.Name] = i
	}
	inOrder := slices.EqualFunc(from, to, sameName) // a struct may repeat a name
	for i, f := range from {
		at, known := positions[f.Name]
		switch {
		case inOrder:
			at = i
		case !known:
			return m, mismatch("the table has no %s", describe(parent, f.Name))
		case m.Children[at].Source >= 0:
			return m, mismatch("%s appears twice", describe(parent, f.Name))
		}
		child, err := r.matchTypes(f.Type, to[at].Type, parent, f.Name)
		if err != nil {
			return m, err
		}
		child.Source = i
		m.Children[at] = child
	}
	for i, f := range to {
		if m.Children[i].Source >= 0 {
			continue
		}
		if r.write != nil && (parent != "" || !slices.Contains(r.write.Key, f.Name)) {
			m.Children[i].Default = r.write.ValueOf(f)
		}
		if m.Children[i].Default != nil || f.Nullable {
			continue
		}
		advice := ""
		if DefaultOf(f) != (Default{}) {
			advice = "; its default is not applied, so give its values"
		}
		return m, refused(ErrNull, "%s is missing and cannot be null%s", describe(parent, f.Name), advice)
	}
	return m, nil
}

func (r matcher) matchTypes(from, to arrow.DataType, parent, name string) (m rowcodec.Mapping, err error) {
	switch {
	case from.ID() == arrow.NULL, r.text && rowcodec.IsText(from) != rowcodec.IsText(to), r.text && convertsAsText(from, to):
		return m, nil
	case !sameKind(from, to) && rowcodec.NewCast(from, to) == nil && !resizesBinary(from, to):
		return m, mismatch("%s is %s, the table has %s", describe(parent, name), from, to)
	case from.ID() == arrow.STRUCT:
		return r.matchNames(Children(from), Children(to), parent+name+".")
	}
	targets := Children(to)
	for i, f := range Children(from) {
		child, err := r.matchTypes(f.Type, targets[i].Type, parent, name)
		if err != nil {
			return m, err
		}
		child.Source = i
		m.Children = append(m.Children, child)
	}
	return withEntries(m, to), nil
}

// withEntries adapts a mapping of [Children] to the layout of a map, whose one child is a struct of the key and value.
func withEntries(m rowcodec.Mapping, t arrow.DataType) rowcodec.Mapping {
	if t.ID() == arrow.MAP {
		return rowcodec.Mapping{Children: []rowcodec.Mapping{m}}
	}
	return m
}

func resizesBinary(from, to arrow.DataType) bool {
	variable := func(t arrow.DataType) bool { return t.ID() == arrow.BINARY || t.ID() == arrow.LARGE_BINARY }
	return (from.ID() == arrow.FIXED_SIZE_BINARY && variable(to)) || (variable(from) && to.ID() == arrow.FIXED_SIZE_BINARY)
}

// sameKind reports whether two plain types differ at most in the width of offsets and in their children.
func sameKind(from, to arrow.DataType) bool {
	both := func(ids ...arrow.Type) bool { return slices.Contains(ids, from.ID()) && slices.Contains(ids, to.ID()) }
	if both(arrow.SPARSE_UNION) {
		return slices.EqualFunc(Children(from), Children(to), sameName)
	}
	return both(arrow.STRING, arrow.LARGE_STRING) || both(arrow.BINARY, arrow.LARGE_BINARY) || both(arrow.STRUCT) || both(arrow.MAP) ||
		both(arrow.LIST, arrow.LARGE_LIST, arrow.FIXED_SIZE_LIST) || arrow.TypeEqual(from, to)
}

// sameValues reports whether two plain types differ at most in the width of offsets and in nullability.
func sameValues(from, to arrow.DataType) bool {
	if from.ID() == arrow.NULL {
		return true
	}
	return sameKind(from, to) && slices.EqualFunc(Children(from), Children(to), func(a, b arrow.Field) bool {
		return (from.ID() != arrow.STRUCT || a.Name == b.Name) && sameValues(a.Type, b.Type)
	})
}

// MapIDs maps a row of one version to another by field ids.
func MapIDs(from, to Version) rowcodec.Mapping {
	return matchIDs(columnsOf(from), columnsOf(to))
}

// siblings are the columns of a version, or the children of one of its fields.
type siblings struct {
	version Version
	ids     []int32
	fields  []arrow.Field
}

func columnsOf(v Version) siblings {
	if len(v.Fields) == 0 { // it may have no schema
		return siblings{version: v}
	}
	return siblings{v, v.Fields, v.Schema.Fields()}
}

func (s siblings) children(at int) siblings {
	return siblings{s.version, s.version.Nested[s.ids[at]], Children(s.fields[at].Type)}
}

// position returns where a field is, or -1. It is usually where it is in another version.
func (s siblings) position(id int32, expected int) int {
	if expected < len(s.ids) && s.ids[expected] == id {
		return expected
	}
	return slices.Index(s.ids, id)
}

func matchIDs(from, to siblings) (m rowcodec.Mapping) {
	kept := make([]bool, len(from.ids))
	for i, id := range to.ids {
		source := from.position(id, i)
		var child rowcodec.Mapping
		if source >= 0 {
			kept[source] = true
			child = matchField(from, source, to, i)
		} else {
			child.Default = to.version.InitialFor(id, from.version.ID)
		}
		child.Source = source
		m.Children = append(m.Children, child)
	}
	for at := range kept {
		if !kept[at] {
			m.Dropped = append(m.Dropped, at)
		}
	}
	return m
}

// matchField maps the children of a field that both versions have.
func matchField(from siblings, fromAt int, to siblings, toAt int) (m rowcodec.Mapping) {
	id := to.ids[toAt]
	var via arrow.DataType
	if rowcodec.IsText(from.fields[fromAt].Type) != rowcodec.IsText(to.fields[toAt].Type) {
		if before, ok := to.version.BeforeText[id]; ok {
			to, toAt = columnsOf(before), 0
			via = to.fields[0].Type
		} else if before, ok := from.version.BeforeText[id]; ok {
			from, fromAt = columnsOf(before), 0
			via = from.fields[0].Type
		}
	}
	source, isStruct := from.fields[fromAt].Type.(*arrow.StructType)
	hasIDs := len(from.version.Nested[id]) > 0 || (isStruct && source.NumFields() == 0)
	if hasIDs && len(to.version.Nested[id]) > 0 {
		m = withEntries(matchIDs(from.children(fromAt), to.children(toAt)), to.fields[toAt].Type)
	}
	m.Via = via
	return m
}

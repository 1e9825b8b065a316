package tablecatalog

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/tableschema"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// field is a column or nested field of a schema that is being altered. The root is a struct of the columns.
type field struct {
	arrow.Field     // its type's children are out of date
	previous    int // the position in its parent before the alteration; -1 if it is new
	children    []*field
}

func newField(f arrow.Field, previous int) *field {
	created := &field{Field: f, previous: previous}
	for i, child := range arrowcast.Children(f.Type) {
		created.children = append(created.children, newField(child, i))
	}
	return created
}

func (f *field) child(name string) *field {
	if at := slices.IndexFunc(f.children, func(c *field) bool { return c.Name == name }); at >= 0 {
		return f.children[at]
	}
	return nil
}

// find returns the fields from a child of f down to the one with a path such as "address.city", or nil. A path passes through
// the elements of lists and the values of maps. A name that contains dots comes before a path of the same spelling.
func (f *field) find(path string) []*field {
	if _, isList := f.Type.(arrow.ListLikeType); isList {
		element := f.children[len(f.children)-1]
		if found := element.find(path); found != nil {
			return append([]*field{element}, found...)
		}
	}
	if f.Type.ID() != arrow.STRUCT {
		return nil
	}
	if c := f.child(path); c != nil {
		return []*field{c}
	}
	for _, c := range f.children {
		if rest, ok := strings.CutPrefix(path, c.Name+"."); ok {
			if found := c.find(rest); found != nil {
				return append([]*field{c}, found...)
			}
		}
	}
	return nil
}

// widen gives f another type, whose struct fields are matched by name. Package tableschema decides whether it is wider.
func (f *field) widen(to arrow.DataType, path string) error {
	before, wanted := *f, newField(arrow.Field{Type: to}, -1).children
	f.Type, f.children = to, wanted
	byName := before.Type.ID() == arrow.STRUCT && to.ID() == arrow.STRUCT
	if !byName && len(wanted) != len(before.children) {
		return nil
	}
	for i, w := range wanted {
		var old *field
		oldPath := path
		if byName {
			old, oldPath = before.child(w.Name), path+"."+w.Name
		} else {
			old = before.children[i]
		}
		if old == nil {
			w.previous = -1
			continue
		}
		if err := old.widen(w.Type, oldPath); err != nil {
			return err
		}
		old.Nullable, f.children[i] = w.Nullable, old
	}
	for _, old := range before.children {
		if !slices.Contains(f.children, old) {
			return invalid("the new type lacks the field %q: list it, or drop it", path+"."+old.Name)
		}
	}
	return nil
}

// build returns the field. Its struct fields that are new in the given schema version, or have moved, say so.
func (f *field) build(version int) (built arrow.Field, marked bool) {
	children := make([]arrow.Field, len(f.children))
	for i, c := range f.children {
		child, childMarked := c.build(version)
		if f.Type.ID() == arrow.STRUCT && c.previous != i {
			mark := strconv.Itoa(c.previous)
			if c.previous < 0 { // with the version, so that dropping and adding a field twice does not repeat the same bytes
				mark = fmt.Sprintf("new in version %d", version)
			}
			child, childMarked = arrowcast.WithMetadata(child, tableschema.PreviousPositionKey, mark), true
		}
		children[i], marked = child, marked || childMarked
	}
	built = f.Field
	built.Type = arrowcast.WithChildren(f.Type, children)
	return built, marked
}

// alterColumns returns the root of the newest schema after the column changes of an alteration.
func (t *Table) alterColumns(a protocol.Alteration) (*field, error) {
	root := &field{Type: arrow.StructOf()}
	for i, f := range t.Newest().Schema.Fields() {
		root.children = append(root.children, newField(f, i))
	}
	for _, name := range a.Drop {
		parent, f, err := t.findAlterable(root, name, false)
		if err != nil {
			return nil, err
		}
		if parent != root && len(parent.children) == 1 {
			return nil, invalid("%q is the only field of its struct: drop the struct", name)
		}
		parent.children = slices.DeleteFunc(parent.children, func(c *field) bool { return c == f })
	}
	if err := t.rename(root, a.Rename); err != nil {
		return nil, err
	}
	for _, to := range plainFields(a.Widen) {
		if err := t.widen(root, to); err != nil {
			return nil, err
		}
	}
	for _, f := range plainFields(a.Add) {
		root.children = append(root.children, newField(f, -1))
	}
	return root, nil
}

// rename finds all fields before it renames any, so that two can swap their names.
func (t *Table) rename(root *field, names map[string]string) error {
	renamed, parents := map[*field]string{}, map[*field]*field{}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		parent, f, err := t.findAlterable(root, name, false)
		if err != nil {
			return err
		}
		renamed[f], parents[f] = names[name], parent
		if parent != root { // the new name may repeat the path
			renamed[f] = strings.TrimPrefix(names[name], strings.TrimSuffix(name, f.Name))
		}
	}
	for f, name := range renamed {
		f.Name = name
	}
	for f, parent := range parents {
		if f.Name == "" {
			return invalid("the new name of a column or field is empty")
		}
		if slices.ContainsFunc(parent.children, func(c *field) bool { return c != f && c.Name == f.Name }) {
			return invalid("the name %q appears twice", f.Name)
		}
	}
	return nil
}

// widen changes either the type of a column or field, or whether it is nullable and its default: a wider type never removes a constraint.
func (t *Table) widen(root *field, to arrow.Field) error {
	if f := root.child(to.Name); f != nil && arrowcast.SetsDefault(to) && slices.Contains(t.keyColumns(), to.Name) && f.isLike(to) {
		f.Field = arrowcast.WithDefault(f.Field, arrowcast.DefaultOf(to)) // which moves no row
		return nil
	}
	_, f, err := t.findAlterable(root, to.Name, true)
	if err != nil {
		return err
	}
	if current, _ := f.build(0); arrow.TypeEqual(current.Type, to.Type) {
		f.Nullable = to.Nullable
		if arrowcast.SetsDefault(to) {
			f.Field = arrowcast.WithDefault(f.Field, arrowcast.DefaultOf(to))
		}
		return nil
	}
	if rowcodec.IsText(to.Type) && !rowcodec.IsText(f.Type) && t.usedByMergeRule(to.Name) {
		return invalid("column %q is used by the merge rule and cannot become text", to.Name)
	}
	if arrowcast.IsExtension(f.Field) {
		return invalid("column %q has an extension type and cannot be widened from %s to %s", f.Name, f.Type, to.Type)
	}
	// A type that a person has chosen stays as it is.
	if !arrowcast.IsInferred(to, false) && !arrow.IsNested(to.Type.ID()) && root.isInferred(to.Name) {
		f.Field = arrowcast.WithInferred(f.Field, false)
	}
	return f.widen(to.Type, to.Name)
}

// isLike reports whether a column that has not been altered has the type and the nullability of another.
func (f *field) isLike(other arrow.Field) bool {
	return f.Nullable == other.Nullable && arrow.TypeEqual(f.Type, other.Type)
}

// isInferred reports whether the field with a path has a type that was inferred from values.
func (f *field) isInferred(path string) (inferred bool) {
	for _, within := range f.find(path) {
		inferred = arrowcast.IsInferred(within.Field, inferred)
	}
	return inferred
}

func (t *Table) findAlterable(root *field, name string, keepsName bool) (parent, f *field, err error) {
	found := root.find(name)
	switch n := len(found); {
	case n == 0:
		return nil, nil, invalid("table %q has no column %q", t.Name, name)
	case n > 1 && arrowcast.IsExtension(found[0].Field):
		return nil, nil, invalid("column %q has an extension type, so its fields cannot change", found[0].Name)
	case n > 1:
		return found[n-2], found[n-1], nil
	case slices.Contains(t.keyColumns(), name):
		return nil, nil, invalid("column %q is a key or partition column and cannot change in place; use 'tidemark table rebuild'", name)
	case !keepsName && t.usedByMergeRule(name):
		return nil, nil, invalid("column %q is used by the merge rule and can only be widened", name)
	}
	return root, found[0], nil
}

func (t *Table) usedByMergeRule(name string) bool {
	return name == t.Options.VersionColumn || t.Options.Aggregates[name] != ""
}

// keyColumns returns the columns that decide where a row is stored.
func (t *Table) keyColumns() []string {
	o := t.Options
	return slices.Concat(o.PrimaryKey, o.BucketKey, t.PartitionColumns())
}

func plainFields(s protocol.Schema) []arrow.Field {
	if s.Schema == nil {
		return nil
	}
	return arrowcast.PlainSchema(s.Schema).Fields()
}

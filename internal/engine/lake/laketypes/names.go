package laketypes

import (
	"cmp"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// metadataColumns are Iceberg's own. Spark refuses to scan a column with one of their names.
var metadataColumns = []string{"_file", "_pos", "_deleted", "_spec_id", "_partition", "_row_id", "_last_updated_sequence_number"}

// fragmentColumns are added by pyarrow to each file that PyIceberg reads.
var fragmentColumns = []string{"__filename", "__fragment_index", "__batch_index", "__last_in_fragment"}

// reservedField is a name that ClickHouse refuses in a struct.
const reservedField = "null"

// AllowsName reports whether engines accept a name for a column, or for a field within one, whatever other fields there are.
func AllowsName(name string, isColumn bool) bool {
	n := &namedField{name: name}
	if !isColumn {
		n.parent = &namedField{}
	}
	return !(&nameChecker{}).isRefused(n)
}

// FoldName returns the same text for names that engines take for equal.
func FoldName(name string) string { return fold(name) }

// namedField is a field with what decides whether engines accept its name.
type namedField struct {
	name   string
	id     int32
	parent *namedField // nil for a column
	path   string      // the names from the column down, joined by dots
	// siblings has the folded names of the fields of its struct. It is nil in a list or map, whose fields have fixed names.
	siblings map[string]*namedField
}

// nameFault is a field that needs another name.
type nameFault struct {
	field *namedField
	// inFiles is set if PyIceberg refuses a Parquet file with the name too, whatever the table's schema calls the field.
	inFiles bool
}

// nameChecker finds the faults of one schema.
type nameChecker struct {
	partitionFields map[string]int32
	byPath          map[string]*namedField
	faults          []nameFault
}

// findNameFaults blames the newer of two fields that clash, so that adding a field renames no other. partitionFields is as for
// [NewPartitioned].
func findNameFaults(columns []arrow.Field, partitionFields map[string]int32) []nameFault {
	c := &nameChecker{partitionFields: partitionFields, byPath: map[string]*namedField{}}
	c.checkStruct(nil, columns)
	return c.faults
}

func (c *nameChecker) checkStruct(parent *namedField, fields []arrow.Field) {
	siblings := make(map[string]*namedField, len(fields))
	for _, f := range fields {
		n := newNamedField(parent, f.Name, FieldID(f))
		n.siblings = siblings
		if c.isRefused(n) {
			c.faults = append(c.faults, nameFault{field: n, inFiles: slices.Contains(fragmentColumns, n.path)})
		}
		folded := fold(f.Name)
		if other := siblings[folded]; other != nil { // the same name to engines that ignore case
			c.faults = append(c.faults, nameFault{field: newest(other, n)})
		}
		siblings[folded] = n
		c.checkField(n, f.Type)
	}
}

func newNamedField(parent *namedField, name string, id int32) *namedField {
	n := &namedField{name: name, id: id, parent: parent, path: name}
	if parent != nil {
		n.path = parent.path + "." + name
	}
	return n
}

// isRefused reports whether engines refuse a name whatever other fields there are.
func (c *nameChecker) isRefused(n *namedField) bool {
	source, namesPartition := c.partitionFields[n.name]
	switch {
	case n.name == "" || printable(n.name) != n.name: // not UTF-8, or with a zero byte
		return true
	case n.parent != nil:
		return n.name == reservedField
	case strings.HasPrefix(n.name, HiddenPrefix) || slices.Contains(metadataColumns, n.name) || slices.Contains(fragmentColumns, n.name):
		return true
	}
	return namesPartition && source != n.id
}

// checkField checks that no other field has the same path, since Iceberg's libraries index all fields by it.
func (c *nameChecker) checkField(n *namedField, t arrow.DataType) {
	if other := c.byPath[n.path]; other != nil {
		blamed := newest(slices.Concat(other.namedBelowCommonParent(n), n.namedBelowCommonParent(other))...)
		c.faults = append(c.faults, nameFault{field: blamed, inFiles: true})
		return // the clashes of its children follow from this one
	}
	c.byPath[n.path] = n
	children := arrowcast.Children(t)
	var fixedNames []string
	switch t.(type) {
	case *arrow.MapType:
		fixedNames = []string{"key", "value"}
	case arrow.ListLikeType:
		fixedNames = []string{"element"}
	default:
		c.checkStruct(n, children)
	}
	for i, name := range fixedNames {
		c.checkField(newNamedField(n, name, FieldID(children[i])), children[i].Type)
	}
}

// namedBelowCommonParent returns the fields on n's path that are not on the other's, and whose names can change.
func (n *namedField) namedBelowCommonParent(other *namedField) (fields []*namedField) {
	for f := n; f != nil && !f.contains(other); f = f.parent {
		if f.siblings != nil {
			fields = append(fields, f)
		}
	}
	return fields
}

func (n *namedField) contains(other *namedField) bool {
	for other != nil && other != n {
		other = other.parent
	}
	return other == n
}

// newest returns the field of the table with the highest id. The fields that a rule adds keep their names.
func newest(fields ...*namedField) *namedField {
	age := func(n *namedField) int32 {
		if n.id >= derivedIDs {
			return -1
		}
		return n.id
	}
	return slices.MaxFunc(fields, func(a, b *namedField) int { return cmp.Compare(age(a), age(b)) })
}

// fold gives names one form if Java or Go take them for equal when they ignore case. Java lowers İ to i and a dot above.
func fold(name string) string {
	return strings.ReplaceAll(strings.ToLower(strings.ToUpper(name)), "i\u0307", "i")
}

// printable replaces what JSON or Arrow's C interface would lose of a name.
func printable(name string) string {
	return strings.ReplaceAll(strings.ToValidUTF8(name, "_"), "\x00", "_")
}

// freeName appends underscores to a field's name until no other field of its struct has it, and takes that name.
func (n *namedField) freeName() string {
	name := printable(n.name) + "_"
	if n.parent == nil && strings.HasPrefix(name, HiddenPrefix) {
		name = "_" + name
	}
	for n.siblings[fold(name)] != nil {
		name += "_"
	}
	n.siblings[fold(name)] = n
	return name
}

// Package avrotype presents an Avro schema as a graph of types, with names resolved, for code that walks values.
package avrotype

import (
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/twmb/avro"
)

// Type is an Avro type. All uses of a named type share one Type, so a recursive type is a cycle.
type Type struct {
	// Kind is a primitive's name, or record, enum, array, map, fixed or union.
	Kind string
	// Name is the full name of a record, enum or fixed.
	Name    string
	Aliases []string
	// Logical is empty unless the specification defines the logical type for Kind.
	Logical          string
	Precision, Scale int
	Size             int // of a fixed
	Symbols          []string
	DefaultSymbol    string // what a reader makes of a symbol that it lacks, or empty
	Fields           []Field
	Element          *Type // of an array or map
	Branches         []*Type
	Props            map[string]any
}

// Field is a field of a record.
type Field struct {
	Name       string
	Aliases    []string
	Type       *Type
	HasDefault bool
	Default    any // as in [avro.SchemaField]
}

// Resolve returns the type of a schema's values.
func Resolve(s *avro.Schema) (*Type, error) {
	r := resolver{named: map[string]*Type{}}
	root := s.Root()
	r.declare(root)
	t := r.resolve(root, "")
	return t, r.err
}

type resolver struct {
	named map[string]*Type
	err   error
}

func fullName(n *avro.SchemaNode) string {
	if n.Namespace == "" || strings.Contains(n.Name, ".") {
		return strings.TrimPrefix(n.Name, ".")
	}
	return n.Namespace + "." + n.Name
}

func isNamed(n *avro.SchemaNode) bool {
	return n.Name != "" && (n.Type == "record" || n.Type == "error" || n.Type == "enum" || n.Type == "fixed")
}

// declare finds the definitions first, since a name may be used before its definition.
func (r *resolver) declare(n *avro.SchemaNode) {
	if n == nil {
		return
	}
	if isNamed(n) && r.named[fullName(n)] == nil {
		r.named[fullName(n)] = &Type{Name: fullName(n)}
	}
	r.declare(n.Items)
	r.declare(n.Values)
	for i := range n.Fields {
		r.declare(&n.Fields[i].Type)
	}
	for i := range n.Branches {
		r.declare(&n.Branches[i])
	}
}

var primitives = []string{"null", "boolean", "int", "long", "float", "double", "string", "bytes"}

func (r *resolver) resolve(n *avro.SchemaNode, namespace string) *Type {
	t := &Type{}
	switch {
	case isNamed(n):
		t = r.named[fullName(n)]
		if t.Kind != "" {
			return t
		}
		t.Aliases = n.Aliases
		t.DefaultSymbol = n.EnumDefault
		namespace = t.Name[:max(strings.LastIndexByte(t.Name, '.'), 0)]
	case n.Type == "array" && n.Items != nil:
		t.Element = r.resolve(n.Items, namespace)
	case n.Type == "map" && n.Values != nil:
		t.Element = r.resolve(n.Values, namespace)
	case n.Type == "union" && n.Branches != nil:
		for i := range n.Branches {
			t.Branches = append(t.Branches, r.resolve(&n.Branches[i], namespace))
		}
	case !slices.Contains(primitives, n.Type):
		return r.lookUp(n.Type, namespace)
	}
	t.Kind, t.Size, t.Symbols, t.Props = n.Type, n.Size, n.Symbols, n.Props
	if n.OkLogicalType() {
		t.Logical, t.Precision, t.Scale = n.LogicalType, n.Precision, n.Scale
	}
	if n.Type == "record" || n.Type == "error" {
		t.Kind = "record"
		for i, f := range n.Fields {
			fieldType := r.resolve(&n.Fields[i].Type, namespace)
			t.Fields = append(t.Fields, Field{Name: f.Name, Aliases: f.Aliases, Type: fieldType, HasDefault: f.HasDefault, Default: f.Default})
		}
	}
	return t
}

func (r *resolver) lookUp(name, namespace string) *Type {
	if t := r.named[namespace+"."+name]; t != nil && !strings.Contains(name, ".") {
		return t
	}
	if t := r.named[strings.TrimPrefix(name, ".")]; t != nil {
		return t
	}
	r.err = fmt.Errorf("the Avro type %q is not defined", name)
	return &Type{Kind: "null"}
}

// OnlyBranch returns the position of a union's only branch that is not null, or -1 if it has none or several.
func (t *Type) OnlyBranch() int {
	only := -1
	for i, branch := range t.Branches {
		if branch.Kind != "null" && only >= 0 {
			return -1
		}
		if branch.Kind != "null" {
			only = i
		}
	}
	return only
}

// ShortName returns the name of a type without its namespace, or the kind of one that has no name.
func (t *Type) ShortName() string {
	if t.Name == "" {
		return t.Kind
	}
	return t.Name[strings.LastIndexByte(t.Name, '.')+1:]
}

// BranchName names a branch of a union by its type, with the namespace only if another branch has the same name.
func (t *Type) BranchName(i int) string {
	branch := t.Branches[i]
	short := branch.ShortName()
	for _, other := range t.Branches {
		if other != branch && branch.Name != "" && other.ShortName() == short {
			return branch.Name
		}
	}
	return short
}

// TemporalType returns the Arrow type that counts as a date, time or timestamp does, and nil for any other type.
func (t *Type) TemporalType() arrow.FixedWidthDataType {
	logical, local := strings.CutPrefix(t.Logical, "local-")
	zone := "UTC"
	if local {
		zone = ""
	}
	switch logical {
	case "date":
		return arrow.FixedWidthTypes.Date32
	case "time-millis":
		return arrow.FixedWidthTypes.Time32ms
	case "time-micros":
		return arrow.FixedWidthTypes.Time64us
	case "timestamp-millis":
		return &arrow.TimestampType{Unit: arrow.Millisecond, TimeZone: zone}
	case "timestamp-micros":
		return &arrow.TimestampType{Unit: arrow.Microsecond, TimeZone: zone}
	case "timestamp-nanos":
		return &arrow.TimestampType{Unit: arrow.Nanosecond, TimeZone: zone}
	}
	return nil
}

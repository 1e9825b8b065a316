package sqlquery

import (
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

// maxColumns bounds a result, whose statement may repeat *.
const maxColumns = 4096

// Projection makes the result of a statement from the rows of its table.
type Projection struct {
	// Schema has the columns of the result.
	Schema *arrow.Schema
	// Columns names those to read, each once. It is empty if the result has only constants or the count.
	Columns []string
	// Counts means that the result is one row with the number of matching rows.
	Counts bool

	outputs []output
}

// output is a column of the result: one that is read, the count, or else a constant.
type output struct {
	column   string
	isColumn bool
	isCount  bool
	constant int64
}

// Filter returns the WHERE clause without the table's name before its columns, or nil.
func (s *Statement) Filter(table *arrow.Schema) *filter.Expr {
	if s.Where == nil || isStruct(table, s.qualifiers[0]) {
		return s.Where
	}
	return s.Where.Unqualify(s.qualifiers...)
}

// isStruct reports whether name.field could mean a field of a column.
func isStruct(table *arrow.Schema, name string) bool {
	return slices.ContainsFunc(table.Fields(), func(f arrow.Field) bool { return f.Type.ID() == arrow.STRUCT && strings.EqualFold(f.Name, name) })
}

// Project resolves the select list against the columns of the table.
func (s *Statement) Project(table *arrow.Schema) (*Projection, error) {
	p := &Projection{}
	var fields []arrow.Field
	for _, item := range s.items {
		added, err := s.resolve(p, item, table)
		if err != nil {
			return nil, err
		}
		if item.Alias.Name != "" {
			if slices.Contains(item.Path, "*") {
				return nil, invalid("* cannot have a name")
			}
			added[0].Name = filter.Unquote(item.Alias.Name)
		}
		fields = append(fields, added...)
		if len(fields) > maxColumns {
			return nil, invalid("it selects more than %d columns", maxColumns)
		}
	}
	if p.Counts && len(p.Columns) > 0 {
		return nil, invalid("count(*) cannot stand beside a column. %s", Supported)
	}
	p.Schema = arrow.NewSchema(fields, nil)
	return p, nil
}

// resolve adds the outputs of an item to p, and returns their fields.
func (s *Statement) resolve(p *Projection, item itemSyntax, table *arrow.Schema) ([]arrow.Field, error) {
	if item.Count {
		p.Counts = true
		p.outputs = append(p.outputs, output{isCount: true})
		return []arrow.Field{{Name: "count", Type: arrow.PrimitiveTypes.Int64}}, nil
	}
	if item.Number != "" {
		constant, err := strconv.ParseInt(item.Number, 10, 64)
		if err != nil {
			return nil, invalid("the constant %.40s is not a 64-bit integer", item.Number)
		}
		p.outputs = append(p.outputs, output{constant: constant})
		return []arrow.Field{{Name: item.Number, Type: arrow.PrimitiveTypes.Int64}}, nil
	}
	path := item.Path
	if item.Extreme != "" {
		path = item.Argument
	}
	fields, err := s.columns(path, table)
	for i, f := range fields {
		if item.Extreme != "" {
			fields[i].Name = strings.ToLower(item.Extreme)
		}
		p.outputs = append(p.outputs, output{column: f.Name, isColumn: true})
		if !slices.Contains(p.Columns, f.Name) {
			p.Columns = append(p.Columns, f.Name)
		}
	}
	return fields, err
}

// columns returns the columns that a name or * stands for. As in filters, an exact match wins, else the only one in any case.
func (s *Statement) columns(path []string, table *arrow.Schema) ([]arrow.Field, error) {
	if s.Table == "" {
		return nil, invalid("columns need FROM")
	}
	if len(path) == 2 && strings.EqualFold(filter.Unquote(path[0]), s.qualifiers[0]) {
		path = path[1:]
	}
	if len(path) > 1 {
		return nil, invalid("cannot select %.100s: select whole columns of %s", strings.Join(path, "."), s.qualifiers[0])
	}
	if path[0] == "*" {
		return slices.DeleteFunc(table.Fields(), func(f arrow.Field) bool { return slices.Contains(s.Hidden, f.Name) }), nil
	}
	name := filter.Unquote(path[0])
	if exact, ok := table.FieldsByName(name); ok {
		return slices.Clone(exact), nil
	}
	similar := slices.DeleteFunc(table.Fields(), func(f arrow.Field) bool { return !strings.EqualFold(f.Name, name) })
	if len(similar) != 1 {
		var names []string
		for _, f := range table.Fields() {
			names = append(names, f.Name)
		}
		return nil, invalid("table %s has no column %.100q; it has %.500s", s.Table, name, strings.Join(names, ", "))
	}
	return similar, nil
}

// Retype gives a result of columns alone the types, nullability and metadata that those have in another schema.
func (p *Projection) Retype(read *arrow.Schema) {
	fields := make([]arrow.Field, len(p.outputs))
	for i, o := range p.outputs {
		fields[i] = read.Field(read.FieldIndices(o.column)[0])
		fields[i].Name = p.Schema.Field(i).Name
	}
	p.Schema = arrow.NewSchema(fields, nil)
}

// Apply returns the result for rows that have [Projection.Columns].
func (p *Projection) Apply(rows arrow.RecordBatch) arrow.RecordBatch {
	columns := make([]arrow.Array, len(p.outputs))
	for i, o := range p.outputs {
		if o.isColumn {
			columns[i] = rows.Column(rows.Schema().FieldIndices(o.column)[0])
		} else {
			columns[i] = repeat(o.constant, rows.NumRows())
		}
	}
	return array.NewRecordBatch(p.Schema, columns, rows.NumRows())
}

// Row returns the one row of a statement that counts, or has no table.
func (p *Projection) Row(count int64) arrow.RecordBatch {
	columns := make([]arrow.Array, len(p.outputs))
	for i, o := range p.outputs {
		value := o.constant
		if o.isCount {
			value = count
		}
		columns[i] = repeat(value, 1)
	}
	return array.NewRecordBatch(p.Schema, columns, 1)
}

func repeat(value, n int64) arrow.Array {
	b := array.NewInt64Builder(memory.DefaultAllocator)
	b.AppendValues(slices.Repeat([]int64{value}, int(n)), nil)
	return b.NewArray()
}

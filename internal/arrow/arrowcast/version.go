package arrowcast

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// Version is a version of a table's schema, or some of its columns.
type Version struct {
	ID     int16
	Schema *arrow.Schema
	// Fields has each column's field id, which survives a rename.
	Fields []int32
}

// Select returns the named columns in the given order, or all if there are no names.
func (v Version) Select(names []string) (Version, error) {
	if len(names) == 0 {
		return v, nil
	}
	var positions []int
	for _, name := range names {
		at := v.Schema.FieldIndices(name)
		switch {
		case len(at) == 0:
			return Version{}, mismatch("the table has no column %q", name)
		case slices.Contains(positions, at[0]):
			return Version{}, mismatch("column %q appears twice", name)
		}
		positions = append(positions, at[0])
	}
	return v.At(positions), nil
}

// At returns the columns at the given positions.
func (v Version) At(positions []int) Version {
	fields, ids := make([]arrow.Field, len(positions)), make([]int32, len(positions))
	for i, at := range positions {
		fields[i], ids[i] = v.Schema.Field(at), v.Fields[at]
	}
	return Version{ID: v.ID, Schema: arrow.NewSchema(fields, nil), Fields: ids}
}

// Positions returns where v has each column of other, or -1.
func (v Version) Positions(other Version) []int {
	positions := make([]int, len(other.Fields))
	for i, id := range other.Fields {
		positions[i] = slices.Index(v.Fields, id)
	}
	return positions
}

// Shared is [Version.Positions] without the columns that v lacks.
func (v Version) Shared(other Version) []int {
	return slices.DeleteFunc(v.Positions(other), func(at int) bool { return at < 0 })
}

// ByID converts between versions: added columns are null, dropped ones left out, widened ones cast.
func ByID(from, to Version) *Converter { return &Converter{to: to.Schema, sources: from.Positions(to)} }

// Names returns the names of a schema's columns.
func Names(schema *arrow.Schema) []string {
	names := make([]string, schema.NumFields())
	for i := range names {
		names[i] = schema.Field(i).Name
	}
	return names
}

// Positional returns a version whose field ids are the columns' positions.
func Positional(schema *arrow.Schema) Version {
	return Version{Schema: schema, Fields: appendRange(nil, 0, int64(schema.NumFields()))}
}

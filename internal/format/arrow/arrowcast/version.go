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
	// Nested maps the id of a nested column or field to the ids of its [Children]. Without it they are matched by position.
	Nested map[int32][]int32
	// BeforeText has, by id, each field that was widened to text, as the only column of the last version before that. Older
	// values are converted to it first, so that their text does not depend on the version that they are stored in.
	BeforeText map[int32]Version
	// LakeIDs has, by id, the fields that have another id in a lake, where engines see them with a new type.
	LakeIDs map[int32]int32
	// Initials has, by id, the fields that were added with a default.
	Initials map[int32]Initial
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
	v.Schema = arrow.NewSchema(fields, nil)
	v.Fields = ids
	return v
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

// Has reports whether v has every column and nested field of other.
func (v Version) Has(other Version) bool { return !MapIDs(other, v).Drops() }

// Identical reports whether the buffers of v's rows equal the buffers of the same rows in other.
func (v Version) Identical(other Version) bool {
	sameType := func(a, b arrow.Field) bool { return arrow.TypeEqual(a.Type, b.Type) }
	return slices.EqualFunc(v.Schema.Fields(), other.Schema.Fields(), sameType) && !MapIDs(v, other).Moves()
}

// WithMetadata returns f with one more pair of metadata.
func WithMetadata(f arrow.Field, key, value string) arrow.Field {
	f.Metadata = arrow.NewMetadata(append(slices.Clone(f.Metadata.Keys()), key), append(slices.Clone(f.Metadata.Values()), value))
	return f
}

// ByID converts between versions: added columns and fields are null or have their [Initial], dropped ones are left out, and widened
// ones are cast.
func ByID(from, to Version) *Converter { return &Converter{to: to.Schema, row: MapIDs(from, to)} }

// Lossless is [ByID] for rows that are being written: a value of a column or field that to lacks is an [ErrDropped].
func Lossless(from, to Version) *Converter {
	return &Converter{to: to.Schema, row: MapIDs(from, to), lossless: true}
}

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

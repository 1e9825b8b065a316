// Package laketypes maps a table's Arrow types to those of Iceberg's format 2, and converts rows both ways without loss.
//
// A column is converted in two steps. Package arrowcast casts it to a type that holds the same values, such as int8 to
// int32 or a large list to a list. A rule then rewrites what no cast reaches, such as a duration or a union.
//
// Iceberg cannot hold nanoseconds. A column that has them is stored twice: rounded down for engines, and exactly under
// field ids that the Iceberg schema does not name.
//
// A field whose name would make an engine refuse the table gets an underscore appended. Files are read by field id, so that
// also holds for the rows that were written before, but see [Mapping.RenamesInFiles].
package laketypes

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/iceberg-go"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// ErrUnsupported is returned for a schema, schema change or value that Iceberg cannot represent.
var ErrUnsupported = errors.New("not supported in an Iceberg table")

func unsupported(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrUnsupported, fmt.Sprintf(format, args...))
}

// HiddenPrefix starts the names of the Parquet columns that engines do not see.
const HiddenPrefix = "_tidemark_"

// Field ids beyond a table's own. They are stored, so they must not change.
const (
	maxFieldID = 1 << 26
	// derivedIDs is the first id of the fields that a rule adds, four for each field of the table.
	derivedIDs = 1 << 28
	// HiddenIDs is added to each id of a column's exact copy. It is itself free for one more hidden column.
	HiddenIDs = 1 << 30
	// OffsetID is the field id of a second hidden column, which no exact copy can have.
	OffsetID = HiddenIDs + maxFieldID
	// LastID is above every id that a file can have. ClickHouse refuses a file with an id above its table's last-column-id.
	LastID = HiddenIDs + derivedIDs + 4*maxFieldID
)

// Mapping converts the rows of one version of a schema. It is immutable.
type Mapping struct {
	version arrowcast.Version
	cast    arrowcast.Version // without the columns of type null
	visible []*node           // one for each column of cast
	exact   []*node           // likewise; the visible node unless that one rounds

	toCast, fromCast *arrowcast.Converter
	renamesInFiles   bool
}

// New returns the mapping of a version, or of some of its columns. It fails with [ErrUnsupported].
func New(version arrowcast.Version) (*Mapping, error) { return NewPartitioned(version, nil) }

// NewPartitioned is [New] for a table whose partition fields have the given names. Each maps to the id of the column that may
// share it, which is the source of an identity partition, or else to 0.
func NewPartitioned(version arrowcast.Version, partitionFields map[string]int32) (*Mapping, error) {
	renamed := map[int32]string{}
	inFiles := false
	for { // a new name can make the paths below it clash
		m, err := newMapping(version, renamed)
		if err != nil {
			return nil, err
		}
		faults := findNameFaults(m.Stored()[:len(m.visible)], partitionFields)
		if len(faults) == 0 {
			m.renamesInFiles = inFiles
			return m, nil
		}
		done := map[int32]bool{}
		for _, fault := range faults {
			inFiles = inFiles || fault.inFiles
			if !done[fault.field.id] {
				done[fault.field.id] = true
				renamed[fault.field.id] = fault.field.freeName()
			}
		}
	}
}

func newMapping(version arrowcast.Version, renamed map[int32]string) (*Mapping, error) {
	m := &Mapping{version: version, cast: arrowcast.Version{ID: version.ID, Nested: map[int32][]int32{}}}
	version = version.InLake()
	var fields []arrow.Field
	for i, f := range version.Schema.Fields() {
		if strings.HasPrefix(f.Name, HiddenPrefix) {
			return nil, unsupported("column %q: names that start with %s are reserved", f.Name, HiddenPrefix)
		}
		if f.Type.ID() == arrow.NULL {
			continue
		}
		b := builder{ids: version.Nested, castIDs: m.cast.Nested, renamed: renamed}
		visible, err := b.build(f, version.Fields[i], f.Name)
		if err != nil {
			return nil, err
		}
		exact := visible
		if visible.rounds() {
			b.exact = true
			exact, _ = b.build(f, version.Fields[i], f.Name) // it has just been accepted
			exact.stored.Name = fmt.Sprintf("%sexact_%d", HiddenPrefix, visible.id)
		}
		m.visible = append(m.visible, visible)
		m.exact = append(m.exact, exact)
		fields = append(fields, visible.cast)
		m.cast.Fields = append(m.cast.Fields, visible.id)
	}
	m.cast.Schema = arrow.NewSchema(fields, nil)
	m.toCast = arrowcast.ByID(version, m.cast)
	m.fromCast = arrowcast.ByID(m.cast, version)
	return m, nil
}

// RenamesInFiles reports whether some engines cannot read a file that has the table's own names, as those of release 0.3.0 do.
func (m *Mapping) RenamesInFiles() bool { return m.renamesInFiles }

// Differs reports whether no cast gives the values of the column with a stored id: a field within it has another name, or it has a
// time or a map in the form that every engine reads.
func (m *Mapping) Differs(id int32) bool {
	hasRenames := func(child *node) bool { return len(child.renames()) > 0 }
	return slices.ContainsFunc(m.visible, func(n *node) bool {
		return n.id == id && (n.hasPortableForm() || slices.ContainsFunc(n.children, hasRenames))
	})
}

// Version returns the version whose rows are converted.
func (m *Mapping) Version() arrowcast.Version { return m.version }

// Stored returns the columns of a Parquet file with their field ids: those of [Mapping.Iceberg], then the exact copies.
func (m *Mapping) Stored() []arrow.Field {
	var visible, copies []arrow.Field
	for i, n := range m.visible {
		visible = append(visible, n.stored)
		if m.exact[i] != n {
			copies = append(copies, m.exact[i].stored)
		}
	}
	return append(visible, copies...)
}

// Iceberg returns the columns that engines see.
func (m *Mapping) Iceberg() []iceberg.NestedField {
	fields := make([]iceberg.NestedField, len(m.visible))
	for i, n := range m.visible {
		fields[i] = icebergField(n.stored)
		fields[i].Doc = strings.Join(n.notes(), "; ")
	}
	return fields
}

// Notes describes each column that engines see in another form, or under another name.
func (m *Mapping) Notes() (notes []string) {
	for _, n := range m.visible {
		for _, note := range slices.Concat(n.notes(), n.renames(), n.refusals()) {
			notes = append(notes, fmt.Sprintf("column %q: %s", n.cast.Name, note))
		}
	}
	return notes
}

// Encode returns the columns of [Mapping.Stored]. A value that Iceberg cannot hold is an [ErrUnsupported].
func (m *Mapping) Encode(rows arrow.RecordBatch) ([]arrow.Array, error) {
	cast, err := convert(m.toCast, rows)
	if errors.Is(err, arrowcast.ErrMismatch) {
		return nil, unsupported("%v", err)
	}
	if err != nil {
		return nil, err
	}
	var visible, copies []arrow.Array
	for i, n := range m.visible {
		column, err := compact(cast, i)
		if err != nil {
			return nil, err
		}
		data, err := n.encode(column)
		if err != nil {
			return nil, unsupported("column %q: %v", n.cast.Name, err)
		}
		visible = append(visible, array.MakeFromData(spreadNulls(data)))
		if m.exact[i] != n {
			data, _ = m.exact[i].encode(column) // it refuses no more than the visible node
			copies = append(copies, array.MakeFromData(spreadNulls(data)))
		}
	}
	return append(visible, copies...), nil
}

// Sources returns the field ids of the stored columns that [Mapping.Decode] takes.
func (m *Mapping) Sources() []int32 {
	ids := make([]int32, len(m.exact))
	for i, n := range m.exact {
		ids[i] = FieldID(n.stored)
	}
	return ids
}

// Decode returns the original rows, given the columns of [Mapping.Sources] as read from Parquet.
func (m *Mapping) Decode(columns []arrow.Array, rows int64) (arrow.RecordBatch, error) {
	cast := make([]arrow.Array, len(columns))
	for i, n := range m.exact {
		data, err := n.decode(columns[i])
		if err != nil {
			return nil, fmt.Errorf("column %q: %w", n.cast.Name, err)
		}
		cast[i] = array.MakeFromData(data)
	}
	return convert(m.fromCast, array.NewRecordBatch(m.cast.Schema, cast, rows))
}

// Convert converts rows of any size from one version to another by field ids.
func Convert(rows arrow.RecordBatch, from, to arrowcast.Version) (arrow.RecordBatch, error) {
	return convert(arrowcast.ByID(from, to), rows)
}

func convert(c *arrowcast.Converter, rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	var parts []arrow.RecordBatch
	err := c.Each(rows, func(part arrow.RecordBatch) error {
		part.Retain()
		parts = append(parts, part)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return arrowbatch.Concatenate(c.Schema(), parts), nil
}

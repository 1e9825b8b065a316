package laketypes

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/iceberg-go"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// CheckChange returns an [ErrUnsupported] unless engines read files of one version correctly under the other's schema.
// It passes over the fields that have a new id, whose files are rewritten.
func CheckChange(from, to arrowcast.Version) error {
	if !to.Retypes(from) {
		return nil
	}
	before, err := New(from)
	if err != nil {
		return err
	}
	after, err := New(to)
	if err != nil {
		return err
	}
	return checkFields(before.visible, after.visible, "")
}

func checkFields(before, after []*node, prefix string) error {
	for _, n := range after {
		at := slices.IndexFunc(before, func(old *node) bool { return old.id == n.id })
		if at < 0 {
			continue
		}
		old, path := before[at], prefix+n.cast.Name
		if !promotes(old, n) {
			return unsupported("%q cannot change from %s to %s, because its files would have to be rewritten",
				path, old.original, n.original)
		}
		if err := checkFields(old.children, n.children, path+"."); err != nil {
			return err
		}
	}
	return nil
}

func promotes(old, n *node) bool {
	if len(old.children) > 0 || len(n.children) > 0 {
		return old.stored.Type.ID() == n.stored.Type.ID()
	}
	if old.original.ID() == arrow.DURATION { // the stored number would mean something else
		return arrow.TypeEqual(old.original, n.original)
	}
	if arrow.IsDecimal(old.original.ID()) && !arrow.IsDecimal(n.original.ID()) && n.stored.Type.ID() == arrow.STRING { // its text is another
		return false
	}
	from, to := icebergType(old.stored.Type), icebergType(n.stored.Type)
	switch from := from.(type) {
	case iceberg.Int32Type:
		return to.Equals(from) || to.Equals(iceberg.Int64Type{})
	case iceberg.Float32Type:
		return to.Equals(from) || to.Equals(iceberg.Float64Type{})
	case iceberg.DecimalType:
		wider, ok := to.(iceberg.DecimalType)
		return ok && wider.Scale() == from.Scale() && wider.Precision() >= from.Precision()
	}
	return to.Equals(from)
}

// CheckRows returns an [ErrUnsupported] if rows of plain types have a value that [Mapping.Encode] refuses. It reads only
// times and decimals.
func CheckRows(rows arrow.RecordBatch) error {
	for i, f := range rows.Schema().Fields() {
		if !HasLimitedRange(f.Type) {
			continue
		}
		schema := arrow.NewSchema([]arrow.Field{f}, nil)
		version := arrowcast.Version{Schema: schema, Fields: []int32{1}, Nested: map[int32][]int32{}}
		numberChildren(f.Type, 1, version.Nested)
		m, err := New(version)
		if err != nil {
			return err
		}
		if _, err := m.Encode(array.NewRecordBatch(schema, rows.Columns()[i:i+1], rows.NumRows())); err != nil {
			return err
		}
	}
	return nil
}

// HasLimitedRange reports whether a type can have values that [CheckRows] refuses.
func HasLimitedRange(t arrow.DataType) bool {
	if timestamp, ok := t.(*arrow.TimestampType); ok {
		return timestamp.Unit < arrow.Microsecond
	}
	limited := func(f arrow.Field) bool { return HasLimitedRange(f.Type) }
	return t.ID() == arrow.DATE64 || arrow.IsDecimal(t.ID()) || slices.ContainsFunc(arrowcast.Children(t), limited)
}

// numberChildren gives the fields below one the ids that follow its own, and returns the last.
func numberChildren(t arrow.DataType, id int32, nested map[int32][]int32) int32 {
	last := id
	for _, child := range arrowcast.Children(t) {
		nested[id] = append(nested[id], last+1)
		last = numberChildren(child.Type, last+1, nested)
	}
	return last
}

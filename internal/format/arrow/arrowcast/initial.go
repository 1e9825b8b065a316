package arrowcast

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// Initial is the value that a field has in the rows from before it was added: the default that it was added with.
type Initial struct {
	// Since is the version that added the field.
	Since int16
	// Value has the field's present type, and is encoded as by [rowcodec.Values].
	Value []byte
}

// InitialFor returns the value of a field in the rows of a version that lacks it, or nil for null.
func (v Version) InitialFor(id int32, rowsVersion int16) []byte {
	if initial := v.Initials[id]; rowsVersion < initial.Since { // a later version lacks it because it was dropped
		return initial.Value
	}
	return nil
}

// Fills reports whether v has a column or field that the rows of an earlier version lack, and that is not null in them.
func (v Version) Fills(earlier Version) bool {
	var ids map[int32]bool
	for id, initial := range v.Initials {
		if initial.Since <= earlier.ID {
			continue
		}
		if ids == nil {
			ids = v.IDs()
		}
		if ids[id] {
			return true
		}
	}
	return false
}

// withInitials returns v with the Initials that it has as the successor of another version.
func (v Version) withInitials(previous Version) Version {
	v.Initials = nil
	if len(previous.Initials) == 0 && !HasDefaults(v.Schema.Fields()...) {
		return v
	}
	v.Initials = map[int32]Initial{}
	addInitials(columnsOf(previous), columnsOf(v))
	return v
}

// addInitials adds those of some siblings to their version.
func addInitials(before, after siblings) {
	for at, id := range after.ids {
		old := before.position(id, at)
		if old < 0 {
			if value, _ := parseDefault(DefaultOf(after.fields[at]).JSON, after.fields[at].Type, true); value != nil {
				after.version.Initials[id] = Initial{Since: after.version.ID, Value: value}
			}
			continue
		}
		if before.fields[old].Type.ID() != arrow.NULL { // first, since the value of a struct gains those of its new fields
			addInitials(before.children(old), after.children(at))
		}
		initial, exists := before.version.Initials[id]
		if !exists {
			continue
		}
		// An alteration is refused if a row's value does not fit, so after an error no row has this one.
		if value, err := convertValue(initial.Value, before, old, after, at); err == nil {
			after.version.Initials[id] = Initial{Since: initial.Since, Value: value}
		}
	}
}

// convertValue converts an encoded value of a field to the field's type in the next version.
func convertValue(value []byte, from siblings, fromAt int, to siblings, toAt int) ([]byte, error) {
	m := rowcodec.Mapping{Children: []rowcodec.Mapping{matchField(from, fromAt, to, toAt)}}
	convert := rowcodec.NewRowConverter(schemaOfValue(from.fields[fromAt].Type), schemaOfValue(to.fields[toAt].Type), m)
	row, err := convert(nil, rowcodec.AppendCell(nil, value))
	if err != nil {
		return nil, err
	}
	converted, _ := rowcodec.NextCell(row)
	return converted, nil
}

// CarryDefaults takes the columns of v, which may have more metadata. It returns them with the defaults that they have kept from the
// previous version converted as stored values are.
func (v Version) CarryDefaults(previous Version, columns []arrow.Field) ([]arrow.Field, error) {
	return carryDefaults(columnsOf(previous), siblings{v, v.Fields, columns})
}

func carryDefaults(before, after siblings) ([]arrow.Field, error) {
	fields := slices.Clone(after.fields)
	for at, id := range after.ids {
		old := before.position(id, at)
		if old < 0 || !HasDefaults(fields[at]) {
			continue
		}
		children, err := carryDefaults(before.children(old), after.children(at))
		if err != nil {
			return nil, err
		}
		fields[at].Type = WithChildren(fields[at].Type, children)
		d := DefaultOf(fields[at])
		if d.JSON == "" || d != DefaultOf(before.fields[old]) {
			continue
		}
		value, err := parseDefault(d.JSON, before.fields[old].Type, true)
		if err == nil {
			value, err = convertValue(value, before, old, after, at)
		}
		if err != nil {
			return nil, fmt.Errorf("the default of %q does not fit its new type: %w", fields[at].Name, err)
		}
		d.JSON = ConstantFrom(Repeat(fields[at].Type, value, 1)).JSON
		fields[at] = WithDefault(fields[at], d)
	}
	return fields, nil
}

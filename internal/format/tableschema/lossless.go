package tableschema

import (
	"errors"
	"fmt"
	"slices"
)

// FollowsLosslessly is [Schema.Follows] with the changes that metadata level 4 adds. A column or nested field may become
// nullable, a struct may gain nullable fields and lose, rename or reorder others, and these types are wider too:
//
//	null                               any type
//	integer                            a float or decimal that holds all its values
//	decimal                            no fewer digits on either side of the point; an integer that holds all its values
//	date, time, timestamp, duration    a finer unit; another time zone
//	fixed-size binary or list, list    a variable size, large offsets
//
// A finer unit has a shorter range, so whoever proposes one must check the stored values.
func (s Schema) FollowsLosslessly(before Schema, used func(id int32) bool) error {
	return s.followsBy(before, used, Type.holds)
}

// Source returns the position that child i of t had in the type that t replaces, or -1 if the child is new.
func (t Type) Source(i int, before Type) int {
	if previous := t.Children[i].Previous; previous != nil && t.Kind == Struct {
		i = *previous
	}
	if i >= len(before.Children) {
		return -1
	}
	return i
}

// holds returns an error, which starts with the field's name, unless f can hold every value of before.
func (f Field) holds(before Field, rule typeRule) error {
	switch {
	case before.Nullable && !f.Nullable:
		return fmt.Errorf("%q cannot become not null", f.Name)
	case before.Type.Kind == Null:
		return nil
	case !rule(f.Type, before.Type):
		return fmt.Errorf("%q changes its type from %s to %s, which is not wider", f.Name, before.Type, f.Type)
	}
	if err := f.Type.holdsChildren(before.Type, rule); err != nil {
		return fmt.Errorf("%q: %w", f.Name, err)
	}
	return nil
}

func (t Type) holdsChildren(before Type, rule typeRule) error {
	taken := make([]bool, len(before.Children))
	for i, child := range t.Children {
		source := t.Source(i, before)
		switch {
		case source < 0 && !child.Nullable:
			return fmt.Errorf("field %q is new but not nullable", child.Name)
		case source < 0:
			continue
		case taken[source]:
			return errors.New("two fields have the same previous position")
		}
		taken[source] = true
		if err := child.holds(before.Children[source], rule); err != nil {
			return fmt.Errorf("field %w", err)
		}
	}
	return nil
}

// holds compares two types without their children.
func (t Type) holds(from Type) bool {
	to := func(kinds ...Kind) bool { return slices.Contains(kinds, t.Kind) }
	switch from.Kind {
	case Int:
		return t.holdsInteger(from)
	case Float:
		return to(Float) && t.Bits >= from.Bits
	case Decimal:
		digits := from.Precision - from.Scale
		if to(Int) {
			return t.Signed && from.Scale <= 0 && digits < t.digits()
		}
		return to(Decimal) && t.Scale >= from.Scale && t.Precision-t.Scale >= digits
	case Date, Time, Timestamp, Duration: // a wall-clock time is not an instant
		return to(from.Kind) && t.Unit >= from.Unit && (t.Zone == "") == (from.Zone == "")
	case Utf8:
		return to(Utf8, LargeUtf8)
	case Binary, FixedSizeBinary:
		return to(Binary, LargeBinary) || (to(from.Kind) && t.Size == from.Size)
	case List, FixedSizeList:
		return to(List, LargeList) || (to(from.Kind) && t.Size == from.Size)
	case Map:
		return to(Map) && (from.Sorted || !t.Sorted)
	}
	return to(from.Kind) && t.Unit == from.Unit && slices.Equal(t.Codes, from.Codes)
}

func (t Type) holdsInteger(from Type) bool {
	switch t.Kind {
	case Int:
		return t.Equal(from) || t.widens(from)
	case Float: // each float's significand holds the integers of half its width, and no wider ones
		return t.Bits >= 2*from.Bits
	case Decimal:
		return t.Scale >= 0 && t.Precision-t.Scale >= from.digits()
	}
	return false
}

// digits returns the number of decimal digits of an integer type's largest value.
func (t Type) digits() int32 {
	if t.Bits == 64 && !t.Signed {
		return 20
	}
	return map[int32]int32{8: 3, 16: 5, 32: 10, 64: 19}[t.Bits]
}

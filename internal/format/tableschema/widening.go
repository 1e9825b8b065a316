package tableschema

import (
	"fmt"
	"slices"
)

// FollowsWidening is [Schema.FollowsLosslessly] with the changes that metadata level 5 adds:
//
//	any type    text
//	integer     a float of 64 bits, or any decimal without a negative scale
//	decimal     a greater scale and no fewer digits in all
//
// The new number types need not hold every value of the old ones, so whoever proposes one must check the stored values.
func (s Schema) FollowsWidening(before Schema, used func(id int32) bool) error {
	return s.followsBy(before, used, Type.holdsCheckedValues)
}

// FollowsWithDefaults is [Schema.FollowsWidening] with the change that metadata level 12 adds: a new column with a default need not
// be nullable.
func (s Schema) FollowsWithDefaults(before Schema, used func(id int32) bool) error {
	s.Columns = slices.Clone(s.Columns)
	for i, c := range s.Columns {
		if c.HasDefault && !used(c.ID) {
			s.Columns[i].Nullable = true
		}
	}
	return s.FollowsWidening(before, used)
}

// followsBy lets a rule compare the types of the fields that stay.
func (s Schema) followsBy(before Schema, used func(id int32) bool, rule typeRule) error {
	return s.follows(before, used, func(c, before Column) error {
		if err := c.holds(before.Field, rule); err != nil {
			return fmt.Errorf("column %w", err)
		}
		return nil
	})
}

// typeRule reports whether a type may replace another, without regard to their children.
type typeRule func(to, from Type) bool

func (t Type) holdsCheckedValues(from Type) bool {
	switch {
	case t.holds(from):
		return true
	case t.Kind == Utf8 || t.Kind == LargeUtf8:
		return from.Kind != LargeUtf8
	case from.Kind == Int && t.Kind == Float:
		return t.Bits == 64
	case from.Kind == Int && t.Kind == Decimal:
		return t.Scale >= 0
	case from.Kind == Decimal && t.Kind == Decimal:
		return t.Scale > from.Scale && t.Precision >= from.Precision
	}
	return false
}

package filter

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"
)

// Stats is what is known about a column in some rows. The zero value says nothing.
type Stats struct {
	// Type is the type that Min and Max have, if that is not the column's.
	Type arrow.DataType
	// Min and Max bound the values that are neither null nor NaN. Each is nil if unknown, or a bool, an int64 (also for
	// times, in the type's unit), a uint64, a float64, a []byte, a string, or the unscaled *big.Int of a decimal.
	Min, Max any
	// A field of a struct that is null counts as null.
	NoNulls, AllNull, NoNaNs bool
}

// possibleKeys returns the keys of a domain between the bounds.
func possibleKeys[K key](s Stats, d domain, cutAt func(constant) cut[K]) set[K] {
	source := d
	if s.Type != nil {
		source = domainOf(s.Type)
	}
	if source.class == texts && d.class == texts && isBinary(source.dataType) != isBinary(d.dataType) { // bytes are escaped when they become text
		return everything[K]()
	}
	bound := func(value any, op string) set[K] {
		c, ok := source.constantOf(value)
		if !ok || source.class != d.class || math.IsNaN(c.special) {
			return everything[K]()
		}
		return cutAt(c).where(op)
	}
	return intersection(bound(s.Min, ">="), bound(s.Max, "<="))
}

func isBinary(t arrow.DataType) bool { return t.ID() != arrow.STRING && t.ID() != arrow.LARGE_STRING }

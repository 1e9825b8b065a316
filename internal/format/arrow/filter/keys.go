package filter

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// maxKeys bounds the combinations of values of several columns.
const maxKeys = 1 << 16

// KeyRange is the keys, as [rowcodec.Keys] encodes them, from From up to but without To. A nil To is open.
type KeyRange struct{ From, To []byte }

// KeyRanges returns ascending, disjoint ranges that hold the key of every row that matches. The key consists of the
// named columns of the predicate's schema.
func (p *Predicate) KeyRanges(schema *arrow.Schema, columns []string) (ranges []KeyRange) {
	prefixes, used := p.keyPrefixes(schema, columns)
	within := []KeyRange{{}}
	if used < len(columns) {
		if next, _ := p.columnRanges(schema, columns[used]); len(prefixes)*len(next) <= maxKeys {
			within = next
		}
	}
	for _, prefix := range prefixes {
		for _, r := range within {
			to := prefixEnd(prefix)
			if r.To != nil {
				to = slices.Concat(prefix, r.To)
			}
			ranges = append(ranges, KeyRange{slices.Concat(prefix, r.From), to})
		}
	}
	return ranges
}

// Keys returns all keys that a row that matches can have, or false if the predicate does not list them. See [KeyRange].
func (p *Predicate) Keys(schema *arrow.Schema, columns []string) ([][]byte, bool) {
	keys, used := p.keyPrefixes(schema, columns)
	return keys, used == len(columns)
}

// keyPrefixes returns the combinations of values of as many leading columns as have a list of them.
func (p *Predicate) keyPrefixes(schema *arrow.Schema, columns []string) (prefixes [][]byte, used int) {
	prefixes = [][]byte{nil}
	for _, name := range columns {
		values, single := p.columnRanges(schema, name)
		if !single || len(prefixes)*len(values) > maxKeys {
			break
		}
		var longer [][]byte
		for _, prefix := range prefixes {
			for _, value := range values {
				longer = append(longer, slices.Concat(prefix, value.From))
			}
		}
		prefixes = longer
		used++
	}
	return prefixes, used
}

// columnRanges returns the ranges of a key of one column, and whether each is a single value.
func (p *Predicate) columnRanges(schema *arrow.Schema, name string) (ranges []KeyRange, single bool) {
	d := domainOf(schema.Field(schema.FieldIndices(name)[0]).Type)
	if p == nil || d.isWide() || !rowcodec.IsKeyType(d.dataType) {
		return []KeyRange{{}}, false
	}
	if d.class == texts {
		return d.textRanges(allowedKeys(p.root, func(c condition) (set[string], bool) {
			test, ok := c.(stringIn)
			return test.set, ok && slices.Equal(test.path, []string{name})
		}))
	}
	return d.intRanges(allowedKeys(p.root, func(c condition) (set[int64], bool) {
		test, ok := c.(intIn)
		return test.set, ok && slices.Equal(test.path, []string{name})
	}))
}

// allowedKeys returns the keys that a column can have where a condition is true. test gives those of a
// test of that column.
func allowedKeys[K key](c condition, test func(condition) (set[K], bool)) set[K] {
	each := func(terms []condition) (sets []set[K]) {
		for _, term := range terms {
			sets = append(sets, allowedKeys(term, test))
		}
		return sets
	}
	switch c := c.(type) {
	case allOf:
		return intersection(each(c)...)
	case anyOf:
		return union(each(c)...)
	case always:
		return set[K]{fromStart: bool(c)}
	}
	if keys, ok := test(c); ok {
		return keys
	}
	return everything[K]()
}

func (d domain) textRanges(keys set[string]) (ranges []KeyRange, single bool) {
	single = true
	for r := range keys.ranges {
		var encoded KeyRange
		if r.from != nil {
			encoded.From = rowcodec.AppendKeyValue(nil, d.dataType, []byte(*r.from))
		}
		if r.to != nil {
			encoded.To = rowcodec.AppendKeyValue(nil, d.dataType, []byte(*r.to))
		}
		single = single && r.from != nil && r.to != nil && *r.to == *r.from+"\x00"
		ranges = append(ranges, encoded)
	}
	return ranges, single
}

func (d domain) intRanges(keys set[int64]) (ranges []KeyRange, single bool) {
	// A range up to this size counts as its values, as IN (1, 2, 3) makes one range. It is below the size of any type: a
	// column without a test must not count as listed, because it can be null.
	const listed = 64
	id, bits := d.dataType.ID(), 8*d.width()
	least, most := int64(math.MinInt64)>>(64-bits), int64(math.MaxInt64)>>(64-bits)
	if id == arrow.BOOL || (arrow.IsUnsignedInteger(id) && bits < 64) {
		least, most = 0, most-least
	}
	encode := func(k int64) []byte {
		value := uint64(k)
		if id == arrow.UINT64 {
			value = unsignedOfKey(k)
		}
		return rowcodec.AppendKeyValue(nil, d.dataType, binary.LittleEndian.AppendUint64(nil, value)[:d.width()])
	}
	single = true
	for r := range intersection(keys, from(least), cutAtInt(most).where("<=")).ranges {
		first, last := *r.from, most
		if r.to != nil {
			last = *r.to - 1
		}
		if uint64(last-first) >= listed || len(ranges) > maxKeys {
			ranges, single = append(ranges, KeyRange{encode(first), prefixEnd(encode(last))}), false
			continue
		}
		for i := range last - first + 1 {
			ranges = append(ranges, KeyRange{encode(first + i), prefixEnd(encode(first + i))})
		}
	}
	return ranges, single
}

// prefixEnd returns the least bytes that are above all with a prefix, or nil if there are none.
func prefixEnd(prefix []byte) []byte {
	for i, b := range slices.Backward(prefix) {
		if b < 0xFF {
			return append(slices.Clone(prefix[:i]), b+1)
		}
	}
	return nil
}

package laketable

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/lake/laketypes"
)

// A sorted file of a log table has consecutive offsets like any other, but in another order. So each row has its offset in a hidden
// column. Its dead rows are those with the lowest offsets, wherever they are.

// offsetField has the offset of each row of a sorted file of a log table. Engines do not see it.
var offsetField = laketypes.StoredField(laketypes.HiddenPrefix+"offset", arrow.PrimitiveTypes.Int64, false, laketypes.OffsetID)

// hasOffsets reports whether a data file has [offsetField].
func (d Definition) hasOffsets(f *dataFile) bool { return !d.keyed() && f.entry.orderID != 0 }

// bounds returns the lowest and highest value that a hidden column may have in the next row group.
func (s *scan) bounds(hidden arrow.Field) (lowest, highest int64) {
	m, _ := s.file.Metrics(s.nextGroup, laketypes.FieldID(hidden))
	if len(m.Lower) != 8 || len(m.Upper) != 8 {
		return math.MinInt64, math.MaxInt64
	}
	return int64(binary.LittleEndian.Uint64(m.Lower)), int64(binary.LittleEndian.Uint64(m.Upper))
}

// mayHave reports whether the next row group may have some offsets.
func (s *scan) mayHave(offsets Range) bool {
	lowest, highest := s.bounds(offsetField)
	return lowest < offsets.To && highest >= offsets.From
}

// eachOfGroups passes the rows of some row groups to use. wanted is called for each one that is next.
func (s *scan) eachOfGroups(ctx context.Context, wanted func() bool, use func(scanned) error) error {
	for s.toGroup(0); s.nextGroup < s.file.Groups() || s.group != nil; {
		if s.group == nil && (s.atGroup() == 0 || !wanted()) {
			s.skipGroup()
			continue
		}
		part, err := s.next(ctx)
		if err != nil {
			return err
		}
		if err := use(part); err != nil {
			return err
		}
	}
	return nil
}

// eachWithin passes the rows that have some offsets to use, in the order of the file. It skips the row groups that wanted refuses.
func (s *scan) eachWithin(ctx context.Context, offsets Range, wanted func() bool, use func(scanned) error) error {
	return s.eachOfGroups(ctx, func() bool { return s.mayHave(offsets) && wanted() }, func(part scanned) error {
		part, err := part.within(offsets)
		if err != nil || len(part.offsets) == 0 {
			return err
		}
		return use(part)
	})
}

func everyGroup() bool { return true }

func (r Range) has(offset int64) bool { return r.From <= offset && offset < r.To }

// within returns the rows that have some offsets. Their position is lost.
func (s scanned) within(offsets Range) (kept scanned, err error) {
	var rows []int32
	for row, offset := range s.offsets {
		if offsets.has(offset) {
			rows = append(rows, int32(row))
			kept.times = append(kept.times, s.times[row])
			kept.offsets = append(kept.offsets, offset)
		}
	}
	kept.rows = s.rows
	if len(rows) > 0 && len(rows) < len(s.offsets) {
		kept.rows, err = arrowcast.Take(s.rows, rows)
	}
	return kept, err
}

// byOffset returns rows of a sorted file in the order of their offsets.
type byOffset struct {
	sorter sorter
	key    string // of the file
	schema *arrow.Schema
	// left is the offsets that have not been returned. If sparse is set, those of some row groups are missing.
	left   Range
	sparse bool
}

// sortByOffset reads the rows that have some offsets, but no row group that wanted refuses. The caller closes the result.
func (s *scan) sortByOffset(ctx context.Context, space *SortSpace, offsets Range, wanted func() bool) (*byOffset, error) {
	b := &byOffset{sorter: sorter{space: space}, key: s.key, left: offsets}
	reads := func() bool {
		isWanted := wanted()
		b.sparse = b.sparse || !isWanted
		return isWanted
	}
	err := s.eachWithin(ctx, offsets, reads, func(part scanned) error {
		b.schema = part.rows.Schema()
		return b.sorter.add(ctx, part.packed(offsetKeys(part.offsets)))
	})
	if err == nil && !b.sparse && b.sorter.rows != offsets.Rows() {
		err = fmt.Errorf("%s: it has %d rows for the %s", s.key, b.sorter.rows, offsets)
	}
	if err == nil {
		err = b.sorter.finish(ctx)
	}
	if err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

func offsetKeys(offsets []int64) arrow.Array {
	keys := make([]byte, 0, 8*len(offsets))
	ends := make([]int32, 1, len(offsets)+1)
	for _, offset := range offsets {
		keys = binary.BigEndian.AppendUint64(keys, uint64(offset))
		ends = append(ends, int32(len(keys)))
	}
	return binaryArray(keys, ends)
}

// next returns further rows, or io.EOF.
func (b *byOffset) next() (scanned, error) {
	sorted, err := b.sorter.next()
	if err != nil {
		return scanned{}, err
	}
	part := unpacked(sorted, b.schema)
	for _, offset := range part.offsets {
		if offset < b.left.From { // and so another is missing
			return scanned{}, fmt.Errorf("%s: it has offset %d twice", b.key, offset)
		}
		b.left.From = offset + 1
	}
	return part, nil
}

func (b *byOffset) close() { b.sorter.close() }

// positionsOf returns where a sorted file has some offsets. It reads only their column.
func (t *Table) positionsOf(ctx context.Context, def Definition, f *dataFile, offsets Range) (rowSet, error) {
	s, err := t.openScan(ctx, def, f, def.newest().At(nil), true)
	if err != nil {
		return nil, err
	}
	s.times = false
	positions := newRowSet(f)
	var found int64
	err = s.eachOfGroups(ctx, func() bool { return s.mayHave(offsets) }, func(part scanned) error {
		for row, offset := range part.offsets {
			if offsets.has(offset) {
				positions.add(part.position + int64(row))
				found++
			}
		}
		return nil
	})
	if err == nil && found != offsets.Rows() {
		err = fmt.Errorf("%s: it has %d rows for the %s", s.key, found, offsets)
	}
	return positions, err
}

// countBefore returns how many rows of a sorted file were committed before a time in ms. Those have its lowest offsets.
func (s *scan) countBefore(ctx context.Context, ms int64) (count int64, err error) {
	s.offsets = false
	isDivided := func() bool {
		lowest, highest := s.bounds(timeField)
		if highest < ms {
			count += s.atGroup()
		}
		return lowest < ms && highest >= ms
	}
	err = s.eachOfGroups(ctx, isDivided, func(part scanned) error {
		for _, time := range part.times {
			if time < ms {
				count++
			}
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	return count, nil
}

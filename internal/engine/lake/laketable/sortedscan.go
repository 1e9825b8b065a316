package laketable

import (
	"context"
	"encoding/binary"
	"iter"
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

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

func (r Range) has(offset int64) bool { return r.From <= offset && offset < r.To }

// endOfOffsets returns the position after the last row of the next row group that has one of some offsets, or else the scan's
// position. It reads only the offsets, and does not move the scan.
func (s *scan) endOfOffsets(ctx context.Context, offsets Range) (end int64, err error) {
	group, err := s.file.Read(ctx, s.nextGroup, []int32{laketypes.FieldID(offsetField)})
	if err != nil {
		return 0, err
	}
	end = s.position
	for position := s.position; position < s.position+s.atGroup(); {
		stored, count, err := group.Next()
		if err != nil {
			return 0, err
		}
		_, values, err := s.cutHidden(stored)
		if err != nil {
			return 0, err
		}
		for row, offset := range values {
			if offsets.has(offset) {
				end = position + int64(row) + 1
			}
		}
		position += count
	}
	return end, nil
}

// within returns the rows that have some offsets.
func (s scanned) within(offsets Range) (scanned, error) {
	rows := make([]int32, 0, min(int64(len(s.offsets)), offsets.Rows()))
	for row, offset := range s.offsets {
		if offsets.has(offset) {
			rows = append(rows, int32(row))
		}
	}
	return s.take(rows)
}

// take returns the rows with some ascending indices. Their position is lost.
func (s scanned) take(rows []int32) (kept scanned, err error) {
	switch len(rows) {
	case 0:
		return scanned{}, nil
	case len(s.offsets):
		return s, nil
	}
	kept = scanned{times: make([]int64, len(rows)), offsets: make([]int64, len(rows))}
	for i, row := range rows {
		kept.times[i] = s.times[row]
		kept.offsets[i] = s.offsets[row]
	}
	kept.rows, err = arrowcast.Take(s.rows, rows)
	return kept, err
}

// positionsOf returns where a file has some offsets of its run, and how many. It reads only their column, and only of a sorted file.
func (t *Table) positionsOf(ctx context.Context, def Definition, f *dataFile, offsets Range) (_ iter.Seq[int64], found int64, _ error) {
	if !def.hasOffsets(f) {
		return func(yield func(int64) bool) {
			for offset := offsets.From; offset < offsets.To; offset++ {
				if !yield(offset - f.entry.offset) {
					return
				}
			}
		}, offsets.Rows(), nil
	}
	s, err := t.openScan(ctx, def, f, def.newest().At(nil), true)
	if err != nil {
		return nil, 0, err
	}
	s.times = false
	positions := newRowSet(f)
	err = s.eachOfGroups(ctx, func() bool { return s.mayHave(offsets) }, func(part scanned) error {
		for row, offset := range part.offsets {
			if offsets.has(offset) {
				positions.add(part.position + int64(row))
				found++
			}
		}
		return nil
	})
	return positions.all, found, err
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

package kvtablet

import (
	"cmp"
	"context"
	"sync/atomic"
)

// rowCount is the number of rows at one offset of the changelog, as a change since an earlier one. The number there may be
// unknown until a scan has counted: a snapshot of 0.2.0 has none, and the changelog does not say whether a versioned
// delete found a row.
type rowCount struct {
	base  *atomic.Pointer[int64] // shared by all counts since that offset; holds nil while unknown
	added int64
}

// newRowCount takes nil for an unknown number.
func newRowCount(rows *int64) rowCount {
	c := rowCount{base: &atomic.Pointer[int64]{}}
	c.base.Store(rows)
	return c
}

// rows returns nil if the number is unknown.
func (c rowCount) rows() *int64 {
	base := c.base.Load()
	if base == nil {
		return nil
	}
	rows := *base + c.added
	return &rows
}

func (c rowCount) after(u *update) rowCount {
	if u.uncounted {
		return newRowCount(nil)
	}
	return rowCount{c.base, c.added + u.added}
}

// rowsIn is 1 for the value of a row, and 0 for none or a tombstone.
func rowsIn(value []byte) int64 {
	if value == nil || isTombstone(value) {
		return 0
	}
	return 1
}

// Count returns the number of rows at the scan's offset. It reads none, unless it is the first count since the tablet was
// recovered without that number. Call it instead of Restrict and Next.
func (s *Scan) Count(ctx context.Context) (int64, error) {
	if known := s.count.rows(); known != nil {
		return *known, s.store.life.Err()
	}
	const step = 1 << 16 // so that the tablet can close in between
	var rows int64
	for len(s.ranges) > 0 {
		seen := 0
		err := cmp.Or(ctx.Err(), s.each(func() bool { return seen < step }, func(_, value []byte) error {
			seen++
			rows += rowsIn(value)
			return nil
		}))
		if err != nil {
			return 0, err
		}
	}
	base := rows - s.count.added
	s.count.base.Store(&base)
	return rows, nil
}

// Applied returns the first offset of the changelog that reads do not reflect.
func (t *Tablet) Applied() int64 { return t.rows.position().offset }

// AwaitSubmitted returns once the writes that were submitted so far are durable and applied.
func (t *Tablet) AwaitSubmitted(ctx context.Context) error { return t.changelog.awaitSubmitted(ctx) }

// CountSubmitted returns the number of rows once the writes that were submitted so far have been applied.
func (t *Tablet) CountSubmitted(ctx context.Context) (int64, error) {
	if err := t.changelog.awaitSubmitted(ctx); err != nil {
		return 0, err
	}
	scan, err := t.Scan()
	if err != nil {
		return 0, err
	}
	defer scan.Close()
	return scan.Count(ctx)
}

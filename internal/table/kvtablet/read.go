package kvtablet

import (
	"bytes"
	"cmp"
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/cockroachdb/pebble/v2"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
)

const scanBytes = 2 << 20

// Rows are current rows, in the schema version that was the newest when they were read.
type Rows struct {
	arrow.RecordBatch
	Version arrowcast.Version
}

// iterate calls f with an iterator, whose errors fail the tablet.
func (t *Tablet) iterate(from pebble.Reader, f func(*pebble.Iterator) error) error {
	it, err := from.NewIter(&pebble.IterOptions{UseL6Filters: true})
	if err != nil {
		return t.fail(err)
	}
	err = f(it)
	return cmp.Or(t.fail(it.Close()), err)
}

// get reads the values of the entries at the given indices from one state of Pebble.
func (t *Tablet) get(entries []entry, indices []int32, limit int) error {
	return t.iterate(t.db, func(it *pebble.Iterator) error {
		var memory arena
		for _, i := range indices {
			if it.SeekPrefixGE(entries[i].key) {
				entries[i].value = memory.copy(it.Value())
			}
			if err := it.Error(); err != nil { // the next seek would clear it
				return err
			}
			if memory.size > limit {
				return ErrResultTooLarge
			}
		}
		return nil
	})
}

// Lookup returns the durable rows that match keys, in the keys' order. keys has the first columns of the primary key,
// or all, with the table's types and no nulls. More than limit bytes of rows are an [ErrResultTooLarge].
func (t *Tablet) Lookup(keys arrow.RecordBatch, limit int) (Rows, error) {
	var found *rowSet
	err := t.use(func() (err error) {
		if int(keys.NumCols()) == len(t.o.Table.PrimaryKey) {
			found, err = t.lookupKeys(keys, limit)
		} else {
			found, err = t.lookupPrefixes(keys, limit)
		}
		return err
	})
	if err != nil {
		return Rows{}, err
	}
	t.o.Env.counters.LookedUpKeys.Add(keys.NumRows())
	return Rows{found.decode(), found.newest}, nil
}

func (t *Tablet) lookupKeys(keys arrow.RecordBatch, limit int) (*rowSet, error) {
	entries, entryOf := distinctKeys(keys, t.o.Table.PrimaryKey)
	all := make([]int32, len(entries))
	for i := range all {
		all[i] = int32(i)
	}
	if err := t.get(entries, all, limit); err != nil {
		return nil, err
	}
	found := newRowSet(t.o.Versions())
	found.rows = make([][]byte, 0, len(entryOf))
	for _, at := range entryOf {
		if value := entries[at].value; value != nil && !isTombstone(value) {
			value, err := found.upgrade(value)
			if err != nil {
				return nil, err
			}
			found.add(value)
			if found.size += len(value); found.bytes() > limit {
				return nil, ErrResultTooLarge
			}
		}
	}
	return found, nil
}

func (t *Tablet) lookupPrefixes(keys arrow.RecordBatch, limit int) (found *rowSet, err error) {
	encoder := rowcodec.NewKeys(keys, t.o.Table.PrimaryKey[:keys.NumCols()])
	err = t.iterate(t.db, func(it *pebble.Iterator) error {
		found = newRowSet(t.o.Versions())
		for row := 0; row < int(keys.NumRows()) && it.Error() == nil; row++ {
			prefix := encoder.Append(nil, row)
			for ok := it.SeekGE(prefix); ok && bytes.HasPrefix(it.Key(), prefix); ok = it.Next() {
				if err := found.addCopy(it.Value()); err != nil {
					return err
				}
				if found.bytes() > limit {
					return ErrResultTooLarge
				}
			}
		}
		return nil
	})
	return found, err
}

// Scan reads the rows of one moment in key order. Between calls it holds no memory.
type Scan struct {
	// Offset is the first change that the rows do not reflect.
	Offset int64

	tablet   *Tablet
	versions []arrowcast.Version
	snapshot *pebble.Snapshot
	ranges   []filter.KeyRange // that are still to be read
}

// Scan starts a scan, which the caller must close.
func (t *Tablet) Scan() (s *Scan, err error) {
	err = t.use(func() error {
		t.applying.Lock()
		defer t.applying.Unlock()
		s = &Scan{Offset: t.applied, tablet: t, versions: t.o.Versions(), snapshot: t.db.NewSnapshot(), ranges: []filter.KeyRange{{}}}
		t.scans[s] = struct{}{}
		return nil
	})
	return s, err
}

// Restrict makes the scan read only some ascending, disjoint ranges of keys, and takes the slice. Call it before Next.
func (s *Scan) Restrict(ranges []filter.KeyRange) { s.ranges = ranges }

// each passes the next stored values to add for as long as more reports true.
func (s *Scan) each(more func() bool, add func(value []byte) error) error {
	t := s.tablet
	return t.use(func() error {
		return t.iterate(s.snapshot, func(it *pebble.Iterator) error {
			for ; len(s.ranges) > 0 && it.Error() == nil; s.ranges = s.ranges[1:] {
				r := &s.ranges[0]
				var ok bool
				if len(r.From) > 0 {
					ok = it.SeekGE(r.From)
				} else { // with the race detector, Pebble panics on a seek to the empty key
					ok = it.First()
				}
				for ; ok && (r.To == nil || bytes.Compare(it.Key(), r.To) < 0); ok = it.Next() {
					if !more() {
						r.From = bytes.Clone(it.Key())
						return nil
					}
					if err := add(it.Value()); err != nil {
						return err
					}
				}
			}
			return nil
		})
	})
}

// Count returns the number of the remaining rows, without decoding them.
func (s *Scan) Count(ctx context.Context) (rows int64, err error) {
	const step = 1 << 16 // so that the tablet can close in between
	for len(s.ranges) > 0 && err == nil {
		seen := 0
		err = cmp.Or(ctx.Err(), s.each(func() bool { return seen < step }, func(value []byte) error {
			seen++
			if !isTombstone(value) {
				rows++
			}
			return nil
		}))
	}
	return rows, err
}

// Next returns up to limit further rows, and none at the end.
func (s *Scan) Next(limit int64) (Rows, error) {
	found := newRowSet(s.versions)
	err := s.each(func() bool { return found.bytes() < scanBytes && int64(len(found.rows)) < limit }, found.addCopy)
	return Rows{found.decode(), found.newest}, err
}

// Close ends the scan. Call it once.
func (s *Scan) Close() {
	t := s.tablet
	_ = t.use(func() error { // a tablet that has stopped closes its scans itself
		t.applying.Lock()
		defer t.applying.Unlock()
		delete(t.scans, s)
		return t.fail(s.snapshot.Close())
	})
}

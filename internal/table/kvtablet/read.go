package kvtablet

import (
	"bytes"
	"cmp"
	"sync"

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
	return cmp.Or(t.closeIterator(it), err)
}

// openIterator returns nil unless the iterator is needed. With filesOnly it leaves out the memtables.
func (t *Tablet) openIterator(needed, filesOnly bool) (*pebble.Iterator, error) {
	if !needed {
		return nil, nil
	}
	it, err := t.db.NewIter(&pebble.IterOptions{UseL6Filters: true, OnlyReadGuaranteedDurable: filesOnly})
	return it, t.fail(err)
}

func (t *Tablet) closeIterator(it *pebble.Iterator) error {
	if it == nil {
		return nil
	}
	return t.fail(it.Close())
}

// seekAll reads the values of the entries at the given indices, and copies them to memory.
func seekAll(it *pebble.Iterator, entries []entry, indices []int32, memory *arena, limit int) error {
	var values unpacker
	for _, i := range indices {
		if memory.size > limit {
			break
		}
		if it.SeekPrefixGE(entries[i].key) {
			entries[i].value = memory.copy(values.plain(it.Value()))
		}
		if err := it.Error(); err != nil { // the next seek would clear it
			return err
		}
	}
	if memory.size > limit {
		return ErrResultTooLarge
	}
	return nil
}

// readStored reads the values of the entries at the given indices, each from the fastest place that has it, and returns the
// indices that the row cache lacked. No update of these keys may be applied before it calls pinned.
func (t *Tablet) readStored(entries []entry, indices []int32, limit int, pinned func()) (uncached []int32, err error) {
	var memory arena
	uncached = t.cached.resolve(entries, indices, &memory, limit)
	recent, flushed := t.unflushedKeys.split(entries, uncached)
	all, err := t.openIterator(len(recent) > 0, false)
	if err != nil {
		return nil, err
	}
	files, err := t.openIterator(len(flushed) > 0, true)
	pinned()
	if err == nil {
		err = cmp.Or(seekAll(all, entries, recent, &memory, limit), seekAll(files, entries, flushed, &memory, limit))
	}
	return uncached, cmp.Or(t.closeIterator(all), t.closeIterator(files), err)
}

// get reads the values of all entries as of one offset. It never waits for an update that is being applied: while the row
// cache and Pebble may differ, it reads only Pebble.
func (t *Tablet) get(entries []entry, limit int) error {
	all := allIndices(entries)
	if !t.applying.TryRLock() {
		return t.iterate(t.db, func(it *pebble.Iterator) error { return seekAll(it, entries, all, &arena{}, limit) })
	}
	unlock := sync.OnceFunc(t.applying.RUnlock)
	defer unlock()
	offset := t.applied
	uncached, err := t.readStored(entries, all, limit, unlock)
	if err == nil {
		t.cacheRead(entries, uncached, offset)
	}
	return err
}

// cacheRead caches the entries at the given indices, unless anything was applied since they were read at offset.
func (t *Tablet) cacheRead(entries []entry, indices []int32, offset int64) {
	if len(indices) == 0 || !t.applying.TryRLock() {
		return
	}
	defer t.applying.RUnlock()
	if t.applied != offset {
		return
	}
	read := make([]entry, 0, len(indices))
	for _, i := range indices {
		if entries[i].value != nil {
			read = append(read, entries[i])
		}
	}
	p := packers.Get().(*packer)
	defer p.release()
	t.cached.store(p.pack(read))
	t.o.Env.fitBlockCache()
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
	if err := t.get(entries, limit); err != nil {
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
			found.size += len(value)
			if found.bytes() > limit {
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
	count    rowCount
	ranges   []filter.KeyRange // that are still to be read
	deleted  bool              // see [Scan.OnlyDeleted]
}

// Scan starts a scan, which the caller must close.
func (t *Tablet) Scan() (s *Scan, err error) {
	err = t.use(func() error {
		t.applying.Lock()
		defer t.applying.Unlock()
		s = &Scan{Offset: t.applied, tablet: t, count: t.count, versions: t.o.Versions(), snapshot: t.db.NewSnapshot(), ranges: []filter.KeyRange{{}}}
		t.scans[s] = s.Offset
		return nil
	})
	return s, err
}

// Restrict makes the scan read only some ascending, disjoint ranges of keys, and takes the slice. Call it before Next.
func (s *Scan) Restrict(ranges []filter.KeyRange) { s.ranges = ranges }

// each passes the next stored keys and values to add for as long as more reports true.
func (s *Scan) each(more func() bool, add func(key, value []byte) error) error {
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
					if err := add(it.Key(), it.Value()); err != nil {
						return err
					}
				}
			}
			return nil
		})
	})
}

// Next returns up to limit further rows, and none at the end.
func (s *Scan) Next(limit int64) (Rows, error) {
	encoded, err := s.NextEncoded(limit)
	if err != nil {
		return Rows{}, err
	}
	defer encoded.Release()
	return Rows{encoded.decodeAll(), encoded.Version()}, nil
}

// NextEncoded is [Scan.Next] for a caller that needs only some of the columns or rows. Unless it fails, release the result.
func (s *Scan) NextEncoded(limit int64) (*EncodedRows, error) {
	encoded := newEncodedRows(s.versions)
	found := encoded.rows
	err := s.each(func() bool { return found.bytes() < scanBytes && int64(len(found.rows)) < limit }, func(key, value []byte) error {
		if s.deleted {
			return s.addDeleted(encoded, key, value)
		}
		return encoded.add(value)
	})
	if err != nil {
		encoded.Release()
		return nil, err
	}
	return encoded, nil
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

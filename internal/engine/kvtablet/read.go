package kvtablet

import (
	"bytes"
	"cmp"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/cockroachdb/pebble/v2"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

const scanBytes = 2 << 20

// Rows are current rows, in the schema version that was the newest when they were read.
type Rows struct {
	arrow.RecordBatch
	Version arrowcast.Version
}

// seekAll reads the values of the entries at the given indices, copies them to memory, and closes the iterator. It stops once memory
// exceeds limit.
func (r *rowStore) seekAll(it *pebble.Iterator, entries []entry, indices []int32, memory *arena, limit int) error {
	var (
		values unpacker
		empty  int64
	)
	for _, i := range indices {
		if memory.size > limit || it.Error() != nil { // the next seek would clear the error
			break
		}
		if it.SeekPrefixGE(entries[i].key) {
			entries[i].value = memory.copy(values.plain(it.Value()))
		} else {
			empty++
		}
	}
	r.emptyReads.Add(empty)
	return it.Close()
}

// readStored reads the values of the entries at the given indices as of one offset, each from the fastest place that has it. It
// returns the indices that it has read from Pebble, and the buffer that was active.
func (r *rowStore) readStored(entries []entry, indices []int32, limit int) (fromFiles []int32, active *buffer, err error) {
	var (
		memory arena
		files  *pebble.Iterator
	)
	hashes := hashKeys(entries)
	r.applying.RLock()
	active = r.active
	indices = active.resolve(entries, hashes, indices, &memory, limit)
	indices = r.frozen.resolve(entries, hashes, indices, &memory, limit)
	// No flush can write one of the remaining keys before the lock is released.
	indices = r.filter.Load().dropAbsent(hashes, indices)
	indices = r.cached.resolve(entries, indices, &memory, limit)
	if len(indices) > 0 {
		files, err = r.db.pebble.NewIter(&pebble.IterOptions{UseL6Filters: true, OnlyReadGuaranteedDurable: true})
	}
	r.applying.RUnlock()
	if files != nil {
		if r.local.isDownloading() {
			r.local.download.prefetch(entries, indices)
		}
		err = cmp.Or(r.seekAll(files, entries, indices, &memory, limit), r.local.downloadErr())
	}
	if err != nil {
		return nil, nil, r.life.fail(err)
	}
	if memory.size > limit {
		return nil, nil, ErrResultTooLarge
	}
	return indices, active, nil
}

// get reads the values of all entries as of one offset.
func (r *rowStore) get(entries []entry, limit int) error {
	fromFiles, active, err := r.readStored(entries, allIndices(entries), limit)
	if len(fromFiles) > 0 {
		r.cacheRead(entries, fromFiles, active)
	}
	return err
}

// cacheRead caches the entries at the given indices, unless a flush that may have newer values has begun since they were read.
func (r *rowStore) cacheRead(entries []entry, indices []int32, active *buffer) {
	r.applying.RLock()
	defer r.applying.RUnlock()
	if r.active != active {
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
	r.cached.store(p.pack(read))
	r.o.Env.fitBlockCache()
}

// Lookup returns the durable rows that match keys, in the keys' order. keys has the first columns of the primary key,
// or all, with the table's types and no nulls. More than limit bytes of rows are an [ErrResultTooLarge].
func (t *Tablet) Lookup(keys arrow.RecordBatch, limit int) (Rows, error) {
	var found *rowSet
	err := t.life.use(func() (err error) {
		if int(keys.NumCols()) == len(t.o.Table.PrimaryKey) {
			found, err = t.rows.lookupKeys(keys, limit)
		} else {
			found, err = t.rows.lookupPrefixes(keys, limit)
		}
		return err
	})
	if err != nil {
		return Rows{}, err
	}
	t.o.Env.counters.LookedUpKeys.Add(keys.NumRows())
	return Rows{found.decode(), found.newest}, nil
}

func (r *rowStore) lookupKeys(keys arrow.RecordBatch, limit int) (*rowSet, error) {
	entries, entryOf := distinctKeys(keys, r.o.Table.PrimaryKey)
	if err := r.get(entries, limit); err != nil {
		return nil, err
	}
	found := newRowSet(r.o.Versions())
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

func (r *rowStore) lookupPrefixes(keys arrow.RecordBatch, limit int) (found *rowSet, err error) {
	encoder := rowcodec.NewKeys(keys, r.o.Table.PrimaryKey[:keys.NumCols()])
	err = r.iterate(r.currentRows, func(it *iterator) error {
		found = newRowSet(r.o.Versions())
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

// Scan reads the rows of one moment in key order. Between calls it holds no memory of its own.
type Scan struct {
	// Offset is the first change that the rows do not reflect.
	Offset int64

	store    *rowStore
	versions []arrowcast.Version
	source   *rowSource // with a snapshot of Pebble; a flush replaces it by an equal one
	count    rowCount
	// The keys that are still to be read are those in both ranges and rest. Other scans may share ranges.
	ranges     []filter.KeyRange
	rest       filter.KeyRange
	descending bool
	deleted    bool // see [Scan.OnlyDeleted]
	hasTimes   bool // see [Scan.WithWriteTimes]
}

// Scan starts a scan, which the caller must close.
func (t *Tablet) Scan() (s *Scan, err error) {
	err = t.life.use(func() error {
		s = t.rows.startScan()
		return nil
	})
	return s, err
}

func (r *rowStore) startScan() *Scan {
	r.applying.Lock()
	defer r.applying.Unlock()
	source := r.currentRows()
	source.files = r.db.pebble.NewSnapshot()
	s := &Scan{Offset: r.applied, store: r, count: r.count, versions: r.o.Versions(), source: &source, ranges: []filter.KeyRange{{}}}
	r.scans[s] = s.Offset
	return s
}

func (r *rowStore) endScan(s *Scan) error {
	r.applying.Lock()
	defer r.applying.Unlock()
	delete(r.scans, s)
	return r.life.fail(s.source.files.Close())
}

// Restrict makes the scan read only some ascending, disjoint ranges of keys. It keeps the slice, but does not change it. Call it before Next.
func (s *Scan) Restrict(ranges []filter.KeyRange) { s.ranges = ranges }

// Descend makes the scan begin with its greatest key. Call it before Next, and do not split the scan.
func (s *Scan) Descend() { s.descending = true }

// each passes the next stored keys and values to add for as long as more reports true.
func (s *Scan) each(more func() bool, add func(key, value []byte) error) error {
	return s.store.life.use(func() error {
		return s.store.iterate(func() rowSource { return *s.source }, func(it *iterator) error {
			for len(s.ranges) > 0 {
				r, ok := s.seekNextRange(it)
				for ; ok && hasKey(r, it.Key()); ok = it.Next() {
					if !more() {
						s.skipTo(it.Key())
						return nil
					}
					if err := add(it.Key(), it.Value()); err != nil {
						return err
					}
				}
				if ok && hasKey(s.rest, it.Key()) { // a bucket lacks most keys of a long list, and need not seek those
					s.skipTo(it.Key())
				} else {
					s.ranges = nil
				}
			}
			return nil
		})
	})
}

// seekNextRange returns the next range, and moves to the first key from its beginning on, if there is one.
func (s *Scan) seekNextRange(it *iterator) (_ filter.KeyRange, found bool) {
	if s.descending {
		r := intersect(s.ranges[len(s.ranges)-1], s.rest)
		return r, it.SeekLT(r.To)
	}
	r := intersect(s.ranges[0], s.rest)
	return r, it.SeekGE(r.From)
}

// skipTo makes a key the first that may still be read.
func (s *Scan) skipTo(key []byte) {
	if s.descending {
		s.rest.To = append(bytes.Clone(key), 0)
	} else {
		s.rest.From = bytes.Clone(key)
	}
	s.ranges = overlapping(s.ranges, s.rest)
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
	var times *timeReader
	if s.hasTimes {
		times = s.store.newTimeReader(LastWrite, endOfTime)
	}
	err := s.each(func() bool { return found.bytes() < scanBytes && int64(len(found.rows)) < limit }, func(key, value []byte) error {
		if s.deleted {
			return s.addDeleted(encoded, key, value)
		}
		if times != nil && !isTombstone(value) {
			ms, err := times.timeOf(value)
			if err != nil {
				return err
			}
			encoded.WrittenMs = append(encoded.WrittenMs, ms)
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
	_ = s.store.life.use(func() error { return s.store.endScan(s) }) // a tablet that has stopped closes its scans itself
}

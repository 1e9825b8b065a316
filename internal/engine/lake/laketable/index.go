package laketable

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

const (
	// A bucket's entries are built anew when so many more were written than it has rows, which frees those of deleted keys.
	rebuildFactor = 4
	rebuildSlack  = 1 << 20
	// unusedFor is the time after which the entries of a bucket are freed. It may have been dropped, or be led elsewhere.
	unusedFor = 24 * time.Hour
)

// Index finds the row that a key has in a primary-key table. One serves all tables of a process, concurrently.
//
// It is a cache of committed files, and learns nothing from a round directly, so a round that fails or ran elsewhere needs
// no care. Before a lookup it reads the keys of the data files that it has not seen, and the new delete files. An entry counts
// only if its file is still in the table and its row is not deleted.
//
// The keys are on disk. Beyond the memory that it is given, it holds one bit for each row of a file that has deletes.
type Index struct {
	dir    string
	memory int64

	// The order of locks is using, a bucket's lock, mu.
	using sync.RWMutex // shared while db is in use
	db    *indexDB     // nil if closed, or if it could not be opened again
	ended bool

	mu         sync.Mutex
	buckets    map[indexKey]*bucketIndex
	lastPrefix uint64
	pruned     time.Time
}

type indexKey struct {
	table  string // its prefix in the store
	bucket Bucket
}

// bucketIndex says which files of a bucket the entries under a prefix reflect.
type bucketIndex struct {
	// Guarded by Index.mu.
	users int
	used  time.Time

	lock    chan struct{} // guards the fields below; a query waits for it only briefly
	prefix  uint64
	version int64
	written int64 // entries
	files   map[uint64]*indexedFile
}

type indexedFile struct {
	keysRead    bool
	deletesRead map[string]bool
	deleted     rowSet
}

// OpenIndex empties dir and returns an index that uses about so many bytes of memory. With an empty dir it keeps its
// files in memory too.
func OpenIndex(dir string, memoryBytes int64) (*Index, error) {
	db, err := openIndexDB(dir, memoryBytes)
	if err != nil {
		return nil, err
	}
	return &Index{dir: dir, memory: memoryBytes, db: db, buckets: map[indexKey]*bucketIndex{}}, nil
}

// Close waits for the calls that use the index, and removes its directory.
func (x *Index) Close() error {
	x.using.Lock()
	defer x.using.Unlock()
	db := x.db
	x.db = nil
	x.ended = true
	if db == nil {
		return nil
	}
	return db.close()
}

// Forget frees the entries of a table that is not in use.
func (x *Index) Forget(storage Storage) {
	x.using.RLock()
	defer x.using.RUnlock()
	x.mu.Lock()
	defer x.mu.Unlock()
	x.free(func(key indexKey, _ *bucketIndex) bool { return key.table == storage.Prefix })
}

// free needs x.using and x.mu.
func (x *Index) free(matches func(indexKey, *bucketIndex) bool) {
	for key, b := range x.buckets {
		if b.users == 0 && matches(key, b) {
			x.deletePrefix(b.prefix)
			delete(x.buckets, key)
		}
	}
}

func (x *Index) deletePrefix(prefix uint64) {
	if x.db != nil {
		start, end := binary.BigEndian.AppendUint64(nil, prefix), binary.BigEndian.AppendUint64(nil, prefix+1)
		_ = x.db.check(x.db.pebble.DeleteRange(start, end, pebble.NoSync)) // the next lookup starts anew
	}
}

// recoverFromFailure replaces a database that has had an error, such as a full disk.
func (x *Index) recoverFromFailure() (err error) {
	healthy := func() bool { return x.ended || (x.db != nil && x.db.check(nil) == nil) }
	x.using.RLock()
	ok := healthy()
	x.using.RUnlock()
	if ok {
		return nil
	}
	x.using.Lock()
	defer x.using.Unlock()
	if healthy() {
		return nil
	}
	return x.replaceDB()
}

// Clear removes the keys of all tables from the disk, deleted ones included. It waits for the calls that use the index.
func (x *Index) Clear() error {
	x.using.Lock()
	defer x.using.Unlock()
	if x.ended {
		return nil
	}
	return x.replaceDB()
}

// replaceDB needs x.using exclusively.
func (x *Index) replaceDB() error {
	if x.db != nil {
		_ = x.db.close() // opening empties the directory too
	}
	x.db = nil
	x.buckets = map[indexKey]*bucketIndex{}
	db, err := openIndexDB(x.dir, x.memory)
	if err == nil {
		x.db = db
	}
	return err
}

// purpose says whether a lookup waits for the index, and reads all files that the index lacks.
type purpose int

const (
	forRound purpose = iota
	forQuery         // which gets [ErrNotIndexed] instead
)

// acquire locks the entries of a bucket.
func (x *Index) acquire(key indexKey, p purpose) (b *bucketIndex, release func(), err error) {
	x.mu.Lock()
	if now := time.Now(); now.Sub(x.pruned) > unusedFor/24 {
		x.pruned = now
		x.free(func(_ indexKey, b *bucketIndex) bool { return now.Sub(b.used) > unusedFor })
	}
	if x.buckets[key] == nil {
		x.buckets[key] = &bucketIndex{lock: make(chan struct{}, 1)}
	}
	b = x.buckets[key]
	b.users++
	x.mu.Unlock()
	leave := func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		b.users--
		b.used = time.Now()
	}
	release = func() {
		<-b.lock
		leave()
	}
	var timeout <-chan time.Time
	if p == forQuery {
		timeout = time.After(queryIndexWait)
	}
	select {
	case b.lock <- struct{}{}:
		return b, release, nil
	case <-timeout:
		leave()
		return nil, nil, ErrNotIndexed
	}
}

// locate returns the positions of the rows that sorted keys have in a committed table, by the id of their data file.
func (x *Index) locate(ctx context.Context, t *Table, def Definition, bucket Bucket, keys []string, p purpose) (map[uint64][]int64, error) {
	if len(t.files[bucket]) == 0 {
		return nil, nil
	}
	if err := x.recoverFromFailure(); err != nil {
		return nil, err
	}
	x.using.RLock()
	defer x.using.RUnlock()
	if x.db == nil {
		return nil, errors.New("the index of row positions is closed")
	}
	b, release, err := x.acquire(indexKey{t.storage.Prefix, bucket}, p)
	if err != nil {
		return nil, err
	}
	defer release()
	if p == forQuery && !b.isNear(t.version, t.files[bucket]) {
		return nil, ErrNotIndexed
	}
	if err := x.catchUp(ctx, b, t, def, t.files[bucket]); err != nil {
		return nil, err
	}
	it, err := x.db.pebble.NewIter(&pebble.IterOptions{UseL6Filters: true})
	if err != nil {
		return nil, x.db.check(err)
	}
	positions := map[uint64][]int64{}
	entry := binary.BigEndian.AppendUint64(nil, b.prefix)
	for _, key := range keys {
		entry = append(entry[:8], key...)
		if it.SeekPrefixGE(entry) {
			id := binary.BigEndian.Uint64(it.Value())
			position, _ := binary.Varint(it.Value()[8:])
			if f := b.files[id]; f != nil && !f.deleted.has(position) {
				positions[id] = append(positions[id], position)
			}
		}
		if it.Error() != nil { // the next seek would clear it
			break
		}
	}
	return positions, x.db.check(it.Close())
}

// catchUp makes b reflect the files of a bucket.
func (x *Index) catchUp(ctx context.Context, b *bucketIndex, t *Table, def Definition, files []*dataFile) error {
	present := map[uint64]bool{}
	for _, f := range files {
		present[f.entry.dataID] = true
	}
	if b.files == nil || t.version < b.version || b.isWasteful(files) {
		x.reset(b)
	}
	b.version = t.version
	maps.DeleteFunc(b.files, func(id uint64, _ *indexedFile) bool { return !present[id] })
	for _, f := range files {
		if b.files[f.entry.dataID] == nil {
			b.files[f.entry.dataID] = &indexedFile{}
		}
		indexed := b.files[f.entry.dataID]
		if err := indexed.readDeletes(ctx, t, f); err != nil {
			return err
		}
		if !indexed.keysRead {
			if err := x.readKeys(ctx, b, t, def, f); err != nil {
				return err
			}
			indexed.keysRead = true
		}
	}
	return nil
}

// isWasteful reports whether so many entries are of deleted keys that building all anew pays.
func (b *bucketIndex) isWasteful(files []*dataFile) bool {
	var rows int64
	for _, f := range files {
		rows += f.entry.rows - f.dead
	}
	return b.written > rebuildFactor*rows+rebuildSlack
}

func (x *Index) reset(b *bucketIndex) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if b.files != nil {
		x.deletePrefix(b.prefix)
	}
	x.lastPrefix++
	b.prefix = x.lastPrefix
	b.written = 0
	b.files = map[uint64]*indexedFile{}
}

func (i *indexedFile) readDeletes(ctx context.Context, t *Table, f *dataFile) error {
	var unread []*entry
	names := make(map[string]bool, len(f.deletes))
	for _, d := range f.deletes {
		names[d.name] = true
		if !i.deletesRead[d.name] {
			unread = append(unread, d)
		}
	}
	if len(unread) > 0 && i.deleted == nil {
		i.deleted = newRowSet(f)
	}
	if err := t.readDeletes(ctx, f, unread, i.deleted); err != nil {
		return err
	}
	i.deletesRead = names
	return nil
}

// readKeys writes an entry for each row of a file that is not deleted.
func (x *Index) readKeys(ctx context.Context, b *bucketIndex, t *Table, def Definition, f *dataFile) error {
	columns, err := def.newest().Select(def.PrimaryKey)
	if err != nil {
		return err
	}
	s, err := t.openScan(ctx, def, f, columns, false)
	if err != nil {
		return err
	}
	deleted := b.files[f.entry.dataID].deleted
	key := binary.BigEndian.AppendUint64(nil, b.prefix)
	value := binary.BigEndian.AppendUint64(nil, f.entry.dataID)
	return s.each(ctx, func(part scanned) error {
		keys := rowcodec.NewKeys(part.rows, def.PrimaryKey)
		batch := x.db.pebble.NewBatch()
		defer batch.Close()
		for row := range part.rows.NumRows() {
			if position := part.position + row; !deleted.has(position) {
				key = keys.Append(key[:8], int(row))
				value = binary.AppendVarint(value[:8], position)
				_ = batch.Set(key, value, nil) // only an indexed batch can fail
				b.written++
			}
		}
		return x.db.commit(ctx, batch)
	})
}

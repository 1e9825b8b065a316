package kvtablet

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// flushKeys is how many keys a flush adds to the filter and the row cache at once.
const flushKeys = 4096

// addToBuffer needs t.applying. hashes are those of the keys.
func (t *Tablet) addToBuffer(entries []entry, hashes []uint64) {
	before := t.active.bytes()
	t.active.add(entries, hashes)
	t.o.Env.buffered.Add(t.active.bytes() - before)
}

// activeBuffer returns the active buffer, and whether it is due for a flush.
func (t *Tablet) activeBuffer() (b *buffer, full bool) {
	t.applying.RLock()
	defer t.applying.RUnlock()
	return t.active, t.active.bytes() >= t.bufferBytes
}

// flushIfFull bounds the buffers and level 0. Pebble's own write stall cannot be interrupted, and on a full disk it never ends.
// Only the applier calls it.
func (t *Tablet) flushIfFull() error {
	t.o.Env.fitBlockCache()
	b, full := t.activeBuffer()
	if !full {
		return nil
	}
	for t.db.Metrics().Levels[0].Sublevels >= maxSublevels {
		if err := t.reduceLevel0(); err != nil {
			return err
		}
	}
	return t.startFlush(t.life, b)
}

// reduceLevel0 waits for a compaction. Pebble starts one only if enough files overlap at one key. Ascending keys that are soon
// updated make each file overlap just the one before, which adds a sublevel all the same, so then it asks for one.
func (t *Tablet) reduceLevel0() error {
	levels, err := t.db.SSTables()
	if err != nil || len(levels[0]) == 0 {
		return t.fail(err)
	}
	files := levels[0]
	if overlapDepth(files) > compactionDepth { // at that depth itself, a full base level can still keep Pebble from it
		return t.awaitOpen(t.life, t.compacted)
	}
	key := files[len(files)-1].Smallest.UserKey // Pebble adds all files that are linked to it by overlaps
	return t.fail(t.db.Compact(t.life, key, append(slices.Clip(key), 0), false))
}

// overlapDepth returns the most files whose ranges have one key in common.
func overlapDepth(files []pebble.SSTableInfo) (most int) {
	for _, first := range files {
		depth := 0
		for _, f := range files {
			if isWithin(first.Smallest.UserKey, f) {
				depth++
			}
		}
		most = max(most, depth)
	}
	return most
}

func isWithin(key []byte, file pebble.SSTableInfo) bool {
	return bytes.Compare(file.Smallest.UserKey, key) <= 0 && bytes.Compare(key, file.Largest.UserKey) <= 0
}

// flush returns when all that has been applied is in files.
func (t *Tablet) flush(ctx context.Context) error {
	b, _ := t.activeBuffer()
	if err := t.startFlush(ctx, b); err != nil {
		return err
	}
	return t.awaitOpen(ctx, b.flushed)
}

// startFlush freezes a buffer that was the active one, unless that has happened meanwhile. It waits for the flush before.
func (t *Tablet) startFlush(ctx context.Context, b *buffer) error {
	t.applying.RLock()
	before := t.flushed
	started := t.active != b
	t.applying.RUnlock()
	if started {
		return nil
	}
	if err := t.awaitOpen(ctx, before); err != nil {
		return err
	}
	t.applying.Lock()
	defer t.applying.Unlock()
	if t.active == b {
		t.active, t.frozen = newBuffer(), b
		t.flushed, t.flushPoint = b.flushed, t.appliedPoint()
		t.background.Go(func() { _ = t.fail(t.flushFrozen(b)) })
	}
	return nil
}

// awaitOpen is await with an error if the tablet has stopped.
func (t *Tablet) awaitOpen(ctx context.Context, done <-chan struct{}) error {
	err := t.await(ctx, done)
	return cmp.Or(context.Cause(t.life), err)
}

// flushFrozen alone changes the rows in Pebble, and one runs at a time. After an error the buffer stays frozen, so no other follows.
//
// A scan may last long, and must not keep the buffer in memory. So the rows are written in parts that end where scans began.
func (t *Tablet) flushFrozen(b *buffer) error {
	for written := 0; written < len(b.rows); {
		end := t.oldestViewOf(b)
		if err := t.writeRows(bufferView{buffer: b, pages: b.pages, rows: b.rows[:end]}, written); err != nil {
			return err
		}
		written = end
		if err := t.markWritten(b, written); err != nil {
			return err
		}
	}
	if err := t.rebuildFilterIfDue(); err != nil {
		return err
	}
	t.applying.Lock()
	defer t.applying.Unlock()
	t.frozen = nil
	t.o.Env.buffered.Add(-b.bytes())
	t.o.Env.fitBlockCache()
	defer close(b.flushed)
	return t.moveScansToFiles(b, len(b.rows)) // those that began just now
}

// oldestViewOf returns the least number of rows that a scan reads from the frozen buffer, or all if none reads it.
func (t *Tablet) oldestViewOf(b *buffer) int {
	t.applying.RLock()
	defer t.applying.RUnlock()
	rows := len(b.rows)
	for s := range t.scans {
		for _, v := range s.source.buffered {
			if v.buffer == b {
				rows = min(rows, len(v.rows))
			}
		}
	}
	return rows
}

func (t *Tablet) markWritten(b *buffer, rows int) error {
	t.applying.Lock()
	defer t.applying.Unlock()
	return t.moveScansToFiles(b, rows)
}

// moveScansToFiles makes the scans that read so many rows from the frozen buffer read them from Pebble, which has exactly these. It
// needs t.applying.
func (t *Tablet) moveScansToFiles(b *buffer, rows int) (err error) {
	for s := range t.scans {
		views := s.source.buffered
		last := len(views) - 1
		if last >= 0 && views[last].buffer == b && len(views[last].rows) == rows {
			err = errors.Join(err, s.source.files.Close()) // its iterators stay valid
			*s.source = rowSource{files: t.db.NewSnapshot(), buffered: append([]bufferView(nil), views[:last]...)}
		}
	}
	return err
}

// writeRows writes the rows of a view from an index on to Pebble's files.
//
// Pebble ingests a file at the lowest level where nothing overlaps it. Few rows go through level 0 as a batch instead, because
// only there does Pebble bound the number of files.
func (t *Tablet) writeRows(v bufferView, from int) error {
	t.addingFiles.Lock()
	defer t.addingFiles.Unlock()
	var rows bufferCursor
	rows.include(v, from)
	rows.seek(nil)
	size := v.buffer.pageBytes / len(v.buffer.rows) * (len(v.rows) - from)
	if size >= t.o.Env.minIngestBytes {
		return t.ingest(func(write func(entry) error) error { return t.copyRows(&rows, write) })
	}
	batch := t.db.NewBatchWithSize(size + size/8)
	defer func() { _ = batch.Close() }()
	err := t.copyRows(&rows, func(e entry) error {
		if e.value == nil {
			return batch.Delete(e.key, nil)
		}
		return batch.Set(e.key, e.value, nil)
	})
	if err != nil {
		return err
	}
	if err := batch.Commit(pebble.NoSync); err != nil {
		return err
	}
	flushed, err := t.db.AsyncFlush()
	if err != nil {
		return err
	}
	return t.awaitOpen(t.life, flushed)
}

// ingest adds a file with the entries that fill writes, in ascending order. It needs t.addingFiles, and never waits for Pebble's
// memtable, which writeRows leaves empty.
func (t *Tablet) ingest(fill func(write func(entry) error) error) error {
	e := t.o.Env
	name := e.fs.PathJoin(t.dir, "flush-"+rand.Text()[:10]+".sst")
	file, err := e.fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	options := e.pebbleOptions(nil)
	options.EnsureDefaults()
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(file), options.MakeWriterOptions(0, t.db.TableFormat()))
	err = fill(func(e entry) error {
		if e.value == nil {
			return w.Delete(e.key)
		}
		return w.Set(e.key, e.value)
	})
	if err := cmp.Or(err, w.Close()); err != nil {
		return err
	}
	return t.db.Ingest(context.WithoutCancel(t.life), []string{name})
}

// copyRows passes rows to write, and to the filter and the row cache. Readers do not ask those for a key while a buffer has it.
func (t *Tablet) copyRows(rows *bufferCursor, write func(entry) error) error {
	var entries []entry
	for rows.valid {
		entries = entries[:0]
		for ; rows.valid && len(entries) < flushKeys; rows.next() {
			entries = append(entries, rows.entry)
		}
		t.filter.Load().add(hashKeys(entries))
		t.cached.store(entries)
		for _, e := range entries {
			if err := write(e); err != nil {
				return err
			}
		}
		t.o.Env.fitBlockCache()
		if err := context.Cause(t.life); err != nil {
			return err
		}
	}
	return nil
}

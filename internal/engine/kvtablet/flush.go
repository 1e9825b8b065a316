package kvtablet

import (
	"context"
	"errors"
)

// flushKeys is how many keys a flush adds to the filter and the row cache at once.
const flushKeys = 4096

// addToBuffer needs r.applying. hashes has the hash of each entry's key.
func (r *rowStore) addToBuffer(entries []entry, hashes []uint64) {
	before := r.active.bytes()
	r.active.add(entries, hashes)
	r.accountForBuffer(before, r.active.bytes())
}

// activeBuffer returns the active buffer, and whether it is due for a flush.
func (r *rowStore) activeBuffer() (b *buffer, full bool) {
	r.applying.RLock()
	defer r.applying.RUnlock()
	return r.active, r.active.bytes() >= r.bufferBytes+r.bufferLoan.Load()
}

// flushIfFull bounds the buffers and level 0. Pebble's own write stall cannot be interrupted, and on a full disk it never ends.
// Only the applier calls it.
func (r *rowStore) flushIfFull() error {
	r.o.Env.fitBlockCache()
	b, full := r.activeBuffer()
	if !full {
		return nil
	}
	for r.db.pebble.Metrics().Levels[0].Sublevels >= maxSublevels {
		if err := r.db.reduceLevel0(); err != nil {
			return err
		}
	}
	return r.startFlush(r.life.ctx, b)
}

// flush returns when all that has been applied is in files.
func (r *rowStore) flush(ctx context.Context) error {
	b, _ := r.activeBuffer()
	if err := r.startFlush(ctx, b); err != nil {
		return err
	}
	return r.life.awaitOpen(ctx, b.flushed)
}

// startFlush freezes a buffer that was the active one, unless that has happened meanwhile. It waits for the flush before.
func (r *rowStore) startFlush(ctx context.Context, b *buffer) error {
	r.applying.RLock()
	before := r.flushed
	started := r.active != b
	r.applying.RUnlock()
	if started {
		return nil
	}
	if err := r.life.awaitOpen(ctx, before); err != nil {
		return err
	}
	r.applying.Lock()
	defer r.applying.Unlock()
	if r.active == b {
		r.active, r.frozen = newBuffer(), b
		r.fillsBuffers.Store(b.bytes() >= r.bufferBytes)
		r.flushed, r.flushPoint = b.flushed, r.appliedPoint()
		r.background.Go(func() { _ = r.life.fail(r.flushFrozen(b)) })
	}
	return nil
}

// flushFrozen alone changes the rows in Pebble, and one runs at a time. After an error the buffer stays frozen, so no other follows.
//
// A scan may last long, and must not keep the buffer in memory. So the rows are written in parts that end where scans began.
func (r *rowStore) flushFrozen(b *buffer) error {
	for written := 0; written < len(b.rows); {
		end := r.oldestViewOf(b)
		if err := r.writeRows(bufferView{buffer: b, pages: b.pages, rows: b.rows[:end]}, written); err != nil {
			return err
		}
		written = end
		if err := r.markWritten(b, written); err != nil {
			return err
		}
	}
	if err := r.rebuildFilterIfDue(); err != nil {
		return err
	}
	r.applying.Lock()
	defer r.applying.Unlock()
	r.frozen = nil
	r.accountForBuffer(b.bytes(), 0)
	r.o.Env.fitBlockCache()
	defer close(b.flushed)
	return r.moveScansToFiles(b, len(b.rows)) // those that began just now
}

// oldestViewOf returns the least number of rows that a scan reads from the frozen buffer, or all if none reads it.
func (r *rowStore) oldestViewOf(b *buffer) int {
	r.applying.RLock()
	defer r.applying.RUnlock()
	rows := len(b.rows)
	for s := range r.scans {
		for _, v := range s.source.buffered {
			if v.buffer == b {
				rows = min(rows, len(v.rows))
			}
		}
	}
	return rows
}

func (r *rowStore) markWritten(b *buffer, rows int) error {
	r.applying.Lock()
	defer r.applying.Unlock()
	return r.moveScansToFiles(b, rows)
}

// moveScansToFiles makes the scans that read so many rows from the frozen buffer read them from Pebble, which has exactly these. It
// needs r.applying.
func (r *rowStore) moveScansToFiles(b *buffer, rows int) (err error) {
	for s := range r.scans {
		views := s.source.buffered
		last := len(views) - 1
		if last >= 0 && views[last].buffer == b && len(views[last].rows) == rows {
			err = errors.Join(err, s.source.files.Close()) // its iterators stay valid
			*s.source = rowSource{files: r.db.pebble.NewSnapshot(), buffered: append([]bufferView(nil), views[:last]...)}
		}
	}
	return err
}

// writeRows writes the rows of a view from an index on to Pebble's files.
func (r *rowStore) writeRows(v bufferView, from int) error {
	var rows bufferCursor
	rows.include(v, from)
	rows.seek(nil)
	size := v.buffer.pageBytes / len(v.buffer.rows) * (len(v.rows) - from)
	return r.db.write(size, func(write func(entry) error) error { return r.copyRows(&rows, write) })
}

// copyRows passes rows to write, and to the filter and the row cache. Readers do not ask those for a key while a buffer has it.
func (r *rowStore) copyRows(rows *bufferCursor, write func(entry) error) error {
	var entries []entry
	for rows.valid {
		entries = entries[:0]
		for ; rows.valid && len(entries) < flushKeys; rows.next() {
			entries = append(entries, rows.entry)
		}
		r.filter.Load().add(hashKeys(entries))
		r.cached.store(entries)
		for _, e := range entries {
			if err := write(e); err != nil {
				return err
			}
		}
		r.o.Env.fitBlockCache()
		if err := context.Cause(r.life.ctx); err != nil {
			return err
		}
	}
	return nil
}

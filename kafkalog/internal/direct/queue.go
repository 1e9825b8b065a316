package direct

import (
	"io"
	"math"
	"sync"

	"github.com/tidemark-io/tidemark/vfs"
)

// queue is the state of the bytes that are in the windows and not in the file yet. A goroutine writes them and ends when none
// are left. It is guarded by the lock of its [Tail].
type queue struct {
	written   int64       // the file has the bytes below this position
	file      io.WriterAt // of the latest Enqueue
	running   bool
	err       error      // of a write; final
	progress  *sync.Cond // written or err changed
	lastBlock []byte     // the goroutine's copy of the last block, padded with zeros
}

// Enqueue is [Tail.Append] that returns before the write. It waits only if there is no room, see [Tail.HasRoom]. The file must
// stay open until [Tail.Drain] returns. If the write fails, failed is called with its error, and whatever waits for the bytes
// gets failed's result.
func (t *Tail) Enqueue(file io.WriterAt, buffers [][]byte, n int, failed func(error) error) error {
	if !t.HasRoom(n) {
		if err := t.Drain(); err != nil {
			return err
		}
	}
	grown := t.grow(buffers, n)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.newer.bytes, t.queue.file = grown, file
	if !t.queue.running && t.queue.err == nil {
		t.queue.running = true
		go t.writeQueued(failed)
	}
	return nil
}

// HasRoom reports whether n more bytes can be queued without evicting any that are not written yet.
func (t *Tail) HasRoom(n int) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.queue.err == nil && (len(t.newer.bytes)+n <= cap(t.newer.bytes) || t.queue.written >= t.newer.at)
}

func (t *Tail) writeQueued(failed func(error) error) {
	q := &t.queue
	t.mu.Lock()
	defer t.mu.Unlock()
	for q.err == nil && q.written < t.newer.end() {
		file, to := q.file, t.newer.end()
		parts, from := t.unwrittenLocked()
		t.mu.Unlock()
		err := writeParts(file, parts, from)
		if err != nil {
			err = failed(err)
		}
		t.mu.Lock()
		q.err = err
		if err == nil {
			q.written = to
		}
		q.progress.Broadcast()
	}
	q.running = false
}

// unwrittenLocked returns the whole blocks from the first unwritten byte on, and their position. They lie in the windows, which
// evict no unwritten byte. Only the last block is copied, since appends change it meanwhile.
func (t *Tail) unwrittenLocked() (parts [][]byte, from int64) {
	q := &t.queue
	from = q.written - q.written%block
	if from < t.newer.at {
		parts = append(parts, t.older.bytes[from-t.older.at:t.newer.at-t.older.at])
	}
	first := int(max(from-t.newer.at, 0))
	whole := len(t.newer.bytes) / block * block
	if first < whole {
		parts = append(parts, t.newer.bytes[first:whole])
	}
	if whole < len(t.newer.bytes) {
		n := copy(q.lastBlock, t.newer.bytes[whole:])
		clear(q.lastBlock[n:])
		parts = append(parts, q.lastBlock)
	}
	return parts, from
}

func writeParts(file io.WriterAt, parts [][]byte, position int64) error {
	if vector, ok := file.(vfs.VectorWriter); ok {
		_, err := vector.WriteVectorAt(parts, position)
		return err
	}
	for _, part := range parts {
		if _, err := file.WriteAt(part, position); err != nil {
			return err
		}
		position += int64(len(part))
	}
	return nil
}

// Await returns when the file has the bytes below a position, as far as they were appended. A nil Tail has none queued.
func (t *Tail) Await(position int64) error {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	position = min(position, t.newer.end())
	for t.queue.written < position {
		if t.queue.err != nil {
			return t.queue.err
		}
		t.queue.progress.Wait()
	}
	return nil
}

// Drain is [Tail.Await] for all bytes appended so far.
func (t *Tail) Drain() error { return t.Await(math.MaxInt64) }

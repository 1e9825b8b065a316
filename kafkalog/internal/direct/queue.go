package direct

import (
	"io"
	"math"
	"sync"
)

// queue is the state of the bytes that are in the windows and not in the file yet. A goroutine writes them and ends when none
// are left. It is guarded by the lock of its [Tail].
type queue struct {
	written  int64       // the file has the bytes below this position
	file     io.WriterAt // of the latest Enqueue
	running  bool
	err      error      // of a write; final
	progress *sync.Cond // written or err changed
	staging  []byte     // the goroutine's copy: the last block changes while it is written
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
		file, from, to := q.file, q.written-q.written%block, t.newer.end()
		t.mu.Unlock()
		err := t.writeRange(file, from, to)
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

// writeRange writes cached bytes from an aligned position on, padded with zeros.
func (t *Tail) writeRange(file io.WriterAt, from, to int64) error {
	n := int(to - from)
	if need := max(t.size, roundUp(n)); cap(t.queue.staging) < need || cap(t.queue.staging) > 4*need {
		t.queue.staging = aligned(need)
	}
	padded := t.queue.staging[:roundUp(n)]
	t.Read(padded[:n], from) // unwritten bytes are never evicted
	clear(padded[n:])
	_, err := file.WriteAt(padded, from)
	return err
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

// Package direct appends to a file that bypasses the page cache, and keeps the newest bytes for its readers.
package direct

import (
	"io"
	"sync"
	"unsafe"

	"github.com/tidemark-io/tidemark/vfs"
)

const block = vfs.DirectAlignment

// Tail is the end of a file in two aligned buffers that are filled in turn. They are both the source of the writes and the
// cache, so each byte is copied once. One goroutine appends; any may read.
type Tail struct {
	size int // of a buffer

	mu           sync.RWMutex
	older, newer window // newer begins in the last block of older, or just after it
	queue        queue
}

// window holds the bytes of a file from an aligned position on.
type window struct {
	at    int64
	bytes []byte
}

func (w window) end() int64 { return w.at + int64(len(w.bytes)) }

func roundUp(n int) int { return (n + block - 1) / block * block }

// aligned returns an empty buffer whose address and capacity are aligned.
func aligned(capacity int) []byte {
	b := make([]byte, capacity+block)
	skip := int(-uintptr(unsafe.Pointer(&b[0])) % block)
	return b[skip : skip : skip+capacity]
}

// NewTail returns the tail of a file whose content ends at end, and reads its last partial block. It caches about size bytes at
// least, and takes twice that in memory.
func NewTail(file io.ReaderAt, end int64, size int) (*Tail, error) {
	t := &Tail{size: roundUp(max(size, block))}
	t.newer = window{end - end%block, aligned(t.size)[:end%block]}
	t.older.at = t.newer.at
	t.queue.written, t.queue.progress = end, sync.NewCond(&t.mu)
	t.queue.lastBlock = aligned(block)[:block]
	if n, err := file.ReadAt(t.newer.bytes, t.newer.at); n < len(t.newer.bytes) {
		return nil, err
	}
	return t, nil
}

// Append writes the buffers, n bytes in all, with one aligned write: it repeats the last partial block and pads with zeros. After
// an error the tail ends where it did. It waits for queued bytes first.
func (t *Tail) Append(file io.WriterAt, buffers [][]byte, n int) error {
	if err := t.Drain(); err != nil {
		return err
	}
	grown := t.grow(buffers, n)
	from := len(t.newer.bytes) / block * block
	padded := grown[:roundUp(len(grown))]
	clear(padded[len(grown):])
	if _, err := file.WriteAt(padded[from:], t.newer.at+int64(from)); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.newer.bytes = grown
	t.queue.written = t.newer.end()
	return nil
}

// grow copies the buffers behind the newer window and returns it with them. Readers do not see them yet.
func (t *Tail) grow(buffers [][]byte, n int) []byte {
	if len(t.newer.bytes)+n > cap(t.newer.bytes) {
		t.turn(n)
	}
	grown := t.newer.bytes
	for _, b := range buffers {
		grown = append(grown, b...)
	}
	return grown
}

// turn evicts the older buffer and makes it the newer one, with room for n bytes.
func (t *Tail) turn(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	whole := len(t.newer.bytes) / block * block
	partial, next := t.newer.bytes[whole:], t.older.bytes[:0]
	if need := max(t.size, roundUp(len(partial)+n)); cap(next) < need || cap(next) > 2*need {
		next = aligned(need)
	}
	t.older, t.newer = t.newer, window{t.newer.at + int64(whole), append(next, partial...)}
}

// Covers reports whether everything from the position on is cached. A nil Tail covers nothing.
func (t *Tail) Covers(position int64) bool {
	if t == nil {
		return false
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	return position >= t.older.at
}

// Read fills p from the position if all of it is cached, and reports whether it was.
func (t *Tail) Read(p []byte, position int64) bool {
	if t == nil {
		return false
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	if position < t.older.at || position+int64(len(p)) > t.newer.end() {
		return false
	}
	for _, w := range [...]window{t.older, t.newer} {
		if len(p) > 0 && position < w.end() {
			n := copy(p, w.bytes[position-w.at:])
			p, position = p[n:], position+int64(n)
		}
	}
	return true
}

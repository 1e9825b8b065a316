package tails

import (
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/vfs"
)

const block = vfs.DirectAlignment

// The sizes for a tail of a pool that gathers. Each is less if there are many tails; see [Pool.share].
const (
	pieceBytes       = 256 << 10 // gathers before it is written through the page cache
	directPieceBytes = 1 << 20   // likewise for a direct write
	keptBytes        = 128 << 10 // stays once it is written, for the readers who have yet to come
	unwrittenBytes   = 8 << 20   // may wait; an append beyond that writes them itself
)

// Owner is the log of a [Tail]. Its methods are called without the tail's lock, from any goroutine.
type Owner interface {
	// WriteFailed is told that queued bytes could not be written. Whatever waits for them, now or later, gets its result.
	WriteFailed(err error) error
	// WriteBack asks the device to take bytes that are in the page cache, so that the next sync has little left to do.
	WriteBack(position, bytes int64)
	// Idle says that nothing was appended for a while, and all is written. The owner may release the tail.
	Idle(t *Tail)
}

// Target says where and how appended bytes are written. The files must stay open until [Tail.Drain] has returned.
type Target struct {
	Cached io.WriterAt
	// Direct is the same file, opened to bypass the page cache, or nil. It gets the writes of at least DirectMinBytes, which it pads
	// with zeros to whole blocks.
	Direct         io.WriterAt
	DirectMinBytes int64
	// KeptBytes is how much of the end stays in memory at least, if the pool has room.
	KeptBytes int64
}

// Tail is the end of a file in memory. Every byte before it is in the file. One goroutine at a time appends to it or releases it, and
// any may read or drain it. A nil Tail holds nothing.
type Tail struct {
	pool  *Pool
	owner Owner

	group    int  // guarded by the pool's lock
	isQueued bool // likewise
	isSwept  atomic.Bool

	mu      sync.RWMutex
	changed sync.Cond // isWriting became false
	chunks  [][]byte  // the first one holds the position start
	// Positions in the file, in rising order. The tail holds the bytes from start to end, and the file those below written.
	start, written, end int64
	writtenBack         int64 // the device was asked to take what is below
	sweptEnd            int64 // end at the last sweep
	target              Target
	wasDirect           bool // the last write bypassed the page cache
	isReleased          bool
	err                 error // of writing queued bytes; final

	// isWriting gives one goroutine the file and the fields below it. Chunks are freed only while it is false.
	isWriting bool
	parts     [][]byte
	lastBlock []byte
}

// New returns the empty tail of a file whose content ends at a position. The caller releases it.
func (p *Pool) New(owner Owner, end int64) *Tail {
	t := &Tail{pool: p, owner: owner, start: end, written: end, end: end, writtenBack: end}
	t.changed.L = &t.mu
	p.register(t)
	return t
}

// LoadLastBlock gives an empty tail the bytes of the file's last, partial block, if the pool has room. A direct write repeats them, so
// without them the first write goes through the page cache.
func (t *Tail) LoadLastBlock(file io.ReaderAt) error {
	partial := make([]byte, t.end%block)
	if n, err := file.ReadAt(partial, t.end-int64(len(partial))); n < len(partial) {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.start -= int64(len(partial))
	t.end = t.start
	if !t.addLocked([][]byte{partial}, int64(len(partial))) {
		t.start, t.end = t.written, t.written
	}
	return nil
}

// Queue appends the buffers, n bytes in all, and leaves their write for later. It writes only if there is no room otherwise; see
// [Tail.HasRoom]. It is false, and has appended nothing, if the pool lacks the memory. The error is that of [Tail.Drain].
func (t *Tail) Queue(to Target, buffers [][]byte, n int64) (bool, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.target = to
	if !t.hasRoomLocked(n) || !t.addLocked(buffers, n) {
		if err := t.drainLocked(); err != nil {
			return false, err
		}
		if !t.addLocked(buffers, n) {
			return false, nil
		}
	}
	if !t.isWriting && t.isDueLocked() {
		t.pool.writeSoon(t)
	}
	return true, nil
}

// Write is [Tail.Queue] that returns when the file has the bytes. If their own write fails, that is not final: the tail ends where
// it did, and the caller cuts the file.
func (t *Tail) Write(to Target, buffers [][]byte, n int64) (bool, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.drainLocked(); err != nil {
		return false, err
	}
	t.target = to
	if !t.addLocked(buffers, n) {
		return false, nil
	}
	if err := t.writeLocked(func(err error) error { return err }); err != nil {
		t.end = t.written
		return false, err
	}
	if t.pool.Gathers() && t.written-t.writtenBack >= pieceBytes {
		t.pool.writeSoon(t)
	}
	return true, nil
}

// HasRoom reports whether n more bytes can be queued without waiting for a write, provided that the pool has the memory.
func (t *Tail) HasRoom(n int64) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.hasRoomLocked(n)
}

func (t *Tail) hasRoomLocked(n int64) bool {
	most := 2 * max(t.target.KeptBytes, block)
	if t.pool.Gathers() {
		most = min(unwrittenBytes, t.pool.limit/4)
	}
	return t.err == nil && (t.written == t.end || t.end-t.written+n <= most)
}

// addLocked copies the buffers to the end, unless the pool lacks the memory.
func (t *Tail) addLocked(buffers [][]byte, n int64) bool {
	needed := int((t.end+n+chunkBytes-1)/chunkBytes - t.start/chunkBytes)
	if missing := needed - len(t.chunks); missing > 0 {
		chunks, ok := t.pool.take(t.chunks, missing)
		if !ok {
			return false
		}
		t.chunks = chunks
	}
	for _, b := range buffers {
		for len(b) > 0 {
			copied := copy(t.chunkFrom(t.end), b)
			b = b[copied:]
			t.end += int64(copied)
		}
	}
	return true
}

// chunkFrom returns the memory from a position to the end of its chunk.
func (t *Tail) chunkFrom(position int64) []byte {
	return t.chunks[position/chunkBytes-t.start/chunkBytes][position%chunkBytes:]
}

// freeLocked gives the chunks back that are written, and too old to keep.
func (t *Tail) freeLocked() {
	kept := t.target.KeptBytes
	if t.pool.Gathers() {
		kept = t.pool.share(2*max(kept, keptBytes)) / 2
	}
	first := min(t.written, t.end-kept) / chunkBytes
	if n := first - t.start/chunkBytes; n > 0 {
		t.pool.give(t.chunks[:n])
		t.chunks = slices.Delete(t.chunks, 0, int(n))
		t.start = first * chunkBytes
	}
}

// Release gives the memory back, with any bytes that were not drained. Readers then find nothing in the tail.
func (t *Tail) Release() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.isWriting {
		t.changed.Wait()
	}
	t.isReleased = true
	t.pool.give(t.chunks)
	t.chunks = nil
	t.start, t.end = t.written, t.written
	t.pool.forget(t)
}

// Covers reports whether the tail holds everything from a position on.
func (t *Tail) Covers(position int64) bool {
	if t == nil {
		return false
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	return !t.isReleased && position >= t.start
}

// InFile returns how many of n bytes from a position on are better taken from the file. If some may have bypassed the page
// cache, those are only the bytes that the tail lacks.
func (t *Tail) InFile(position, n int64, mayBeUncached bool) int64 {
	if t == nil {
		return n
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	switch {
	case t.isReleased:
		return n
	case mayBeUncached:
		return min(max(t.start-position, 0), n)
	}
	return min(max(t.written-position, 0), n)
}

// ReadEnd fills as much of the end of p as the tail holds, and returns how many bytes at its start only the file has.
func (t *Tail) ReadEnd(p []byte, position int64) (missing int) {
	if t == nil {
		return len(p)
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	if position+int64(len(p)) > t.end { // it was released, and the file has grown since
		return len(p)
	}
	missing = int(min(max(t.start-position, 0), int64(len(p))))
	for at := missing; at < len(p); {
		at += copy(p[at:], t.chunkFrom(position+int64(at)))
	}
	return missing
}

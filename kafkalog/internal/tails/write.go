package tails

import (
	"io"

	"github.com/tidemark-io/tidemark/vfs"
)

// writeBackBytes is the least that is worth a request to the device.
const writeBackBytes = 64 << 10

// Drain returns when the file has all bytes that were appended before the call. Its error is final, and the bytes stay readable.
func (t *Tail) Drain() error {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.drainLocked()
}

func (t *Tail) drainLocked() error {
	// The end goes back if the bytes are those of a Write that fails.
	for end := t.end; t.err == nil && t.written < min(end, t.end); {
		if t.isWriting {
			t.changed.Wait()
		} else {
			t.writeQueuedLocked()
		}
	}
	return t.err
}

// isDueLocked reports whether enough has gathered for a write.
func (t *Tail) isDueLocked() bool {
	piece := int64(pieceBytes)
	if t.target.Direct != nil {
		piece = directPieceBytes
	}
	return t.err == nil && t.end-t.written >= max(t.pool.share(piece), 1)
}

// visit does in the background what is due.
func (t *Tail) visit() {
	isSwept := t.isSwept.Swap(false)
	t.mu.Lock()
	if isSwept {
		_ = t.drainLocked() // the owner was told
	} else if !t.isWriting && t.isDueLocked() {
		t.writeQueuedLocked()
	}
	isUsable := !t.isReleased && t.err == nil
	isIdle := isSwept && t.end == t.sweptEnd
	if isSwept {
		t.sweptEnd = t.end
	}
	from, bytes := t.writtenBack, t.written-t.writtenBack
	writesBack := t.pool.Gathers() && bytes >= writeBackBytes
	if writesBack {
		t.writtenBack = t.written
	}
	t.mu.Unlock()
	if isUsable && writesBack {
		t.owner.WriteBack(from, bytes)
	}
	if isUsable && isIdle {
		t.owner.Idle(t)
	}
}

// writeQueuedLocked writes bytes whose appends have returned, so a failure is final.
func (t *Tail) writeQueuedLocked() {
	t.err = t.writeLocked(t.owner.WriteFailed)
	if t.isDueLocked() { // the appends during the write have left that to it
		t.pool.writeSoon(t)
	}
}

// writeLocked writes up to the end, which is that of an append: a file that a crash leaves has no part of one. It gives up the lock
// meanwhile, and passes an error through failed.
func (t *Tail) writeLocked(failed func(error) error) error {
	from, to := t.written, t.end
	file := t.target.Cached
	isDirect := t.target.Direct != nil && to-from >= t.target.DirectMinBytes && from-from%block >= t.start
	if isDirect {
		file = t.target.Direct
	}
	// After a direct write, the system would read the block from the device to change a part of it.
	if isDirect || t.wasDirect {
		from -= from % block
		t.sliceLocked(from, to-to%block)
		t.padLocked(to)
	} else {
		t.sliceLocked(from, to)
	}
	t.isWriting = true
	t.mu.Unlock()
	err := writeParts(file, t.parts, from)
	if err != nil {
		err = failed(err)
	}
	t.mu.Lock()
	t.isWriting = false
	t.changed.Broadcast()
	if err != nil {
		return err
	}
	t.written, t.wasDirect = to, isDirect
	if isDirect {
		t.writtenBack = to
	}
	t.freeLocked()
	return nil
}

// sliceLocked makes the bytes between two positions the parts of the next write.
func (t *Tail) sliceLocked(from, to int64) {
	t.parts = t.parts[:0]
	for from < to {
		part := t.chunkFrom(from)
		part = part[:min(int64(len(part)), to-from)]
		t.parts = append(t.parts, part)
		from += int64(len(part))
	}
}

// padLocked adds the partial block before a position as a whole one. It is a copy, since appends go on behind it.
func (t *Tail) padLocked(end int64) {
	partial := end % block
	if partial == 0 {
		return
	}
	if t.lastBlock == nil {
		t.lastBlock = vfs.AlignedBuffer(block)
	}
	copy(t.lastBlock, t.chunkFrom(end - partial)[:partial])
	clear(t.lastBlock[partial:])
	t.parts = append(t.parts, t.lastBlock)
}

func writeParts(file io.WriterAt, parts [][]byte, position int64) error {
	if vector, ok := file.(vfs.VectorWriter); ok {
		_, err := vector.WriteVectorAt(parts, position)
		return err
	}
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	joined := vfs.AlignedBuffer(size)[:0]
	for _, part := range parts {
		joined = append(joined, part...)
	}
	_, err := file.WriteAt(joined, position)
	return err
}

package wal

import "slices"

// LastRecord returns the offset of the last record in an object that has not been deleted, or -1.
func (t *Trimmer) LastRecord() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	last := int64(-1)
	for _, o := range t.mu.ledger.objects {
		last = max(last, o.lastData)
	}
	return last
}

// HoldsUpTo reports whether the store still has a record of this epoch at or below an offset.
func (t *Trimmer) HoldsUpTo(offset int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.mu.ledger
	return slices.ContainsFunc(l.objects, func(o walStored) bool {
		emptied := l.emptied && o.window == l.first
		return o.lastData >= 0 && o.lastData <= offset && !emptied
	})
}

// HasDeleted reports whether the object of a window of this epoch was acknowledged and has been deleted.
func (t *Trimmer) HasDeleted(window int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	objects := t.mu.ledger.objects // the first and the newest are never deleted
	if len(objects) == 0 || window < objects[0].window || window > objects[len(objects)-1].window {
		return false
	}
	return !slices.ContainsFunc(objects, func(o walStored) bool { return o.window == window })
}

// Objects returns how many acknowledged objects have not been deleted.
func (t *Trimmer) Objects() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.mu.ledger.objects)
}

// IsDeleting reports whether objects may be deleted and are still there.
func (t *Trimmer) IsDeleting() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.mu.ledger.deletable()) > 0
}

// PersistNow writes the trim offset without waiting for an append, so that the objects below it are deleted.
func (t *Trimmer) PersistNow() {
	t.submitSentinel()
	t.Writer.Seal()
}

package kvtablet

import (
	"context"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// entry is the stored value of a key, which may be a tombstone, or nil if it has none.
type entry struct{ key, value []byte }

// Estimates of the memory of an entry beside its bytes, in the prewrite buffer and in a memtable.
const entryOverhead, memtableOverhead = 100, 48

// update is the effect of one changelog batch, or of several that are replayed.
type update struct {
	entries    []entry
	end        int64 // offset after the batch
	replacing  int64 // offset of its first change that replaces a row, or purged
	bytes      int   // of keys and values
	added      int64 // rows, less those removed
	uncounted  bool  // added is unknown
	replayCost int64
	replayed   bool  // before the tablet was open, when it had no cached rows to replace
	held       int64 // of the prewrite budget
	done       chan struct{}
}

func newUpdate(entries []entry) *update {
	return &update{entries: entries, bytes: entryBytes(entries), done: make(chan struct{})}
}

func entryBytes(entries []entry) (n int) {
	for _, e := range entries {
		n += len(e.key) + len(e.value)
	}
	return n
}

// prewrite holds the updates that are in the changelog but not yet in Pebble.
type prewrite struct {
	wake chan struct{}

	mu    sync.Mutex
	queue []*update
	keys  pendingKeys
}

func (p *prewrite) push(u *update) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys.add(u.entries)
	p.queue = append(p.queue, u)
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

func (p *prewrite) oldest() *update {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) == 0 {
		return nil
	}
	return p.queue[0]
}

// drained returns a channel that is closed when the current updates have left, or nil if there are none.
func (p *prewrite) drained() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) == 0 {
		return nil
	}
	return p.queue[len(p.queue)-1].done
}

func (p *prewrite) pop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	u := p.queue[0]
	p.queue[0] = nil
	p.queue = p.queue[1:]
	p.keys.dropOldest(len(u.entries))
}

// resolve fills in the values that the buffer has, and returns the indices of the other entries.
func (p *prewrite) resolve(entries []entry) (missing []int32) {
	missing = make([]int32, 0, len(entries))
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, e := range entries {
		if found := p.keys.newest(e.key); found != nil {
			entries[i].value = found.value
		} else {
			missing = append(missing, int32(i))
		}
	}
	return missing
}

// applyDurable moves updates to Pebble as the high watermark passes them.
func (t *Tablet) applyDurable() {
	for t.life.Err() == nil {
		u := t.prewrite.oldest()
		if u == nil {
			select {
			case <-t.prewrite.wake:
			case <-t.life.Done():
			}
			continue
		}
		hw, err := t.o.Log.WaitPast(t.life, u.end-1, time.Hour)
		if err != nil {
			t.stop(err)
		} else if hw >= u.end && t.apply(u) == nil {
			t.finish(u)
		}
	}
}

func (t *Tablet) finish(u *update) {
	t.prewrite.pop()
	t.o.Env.prewrite.Release(u.held)
	close(u.done)
}

// makeRoom bounds the memtables and level 0. Pebble's own write stall cannot be interrupted, and on a full disk it never ends.
func (t *Tablet) makeRoom(bytes int64) error {
	t.applying.RLock()
	fits, flushed := t.unflushed+bytes <= t.memtable, t.flushed
	t.applying.RUnlock()
	if fits {
		return nil
	}
	if t.await(t.life, flushed) != nil || t.life.Err() != nil {
		return t.Err()
	}
	for t.db.Metrics().Levels[0].Sublevels >= maxSublevels {
		select {
		case <-t.compacted:
		case <-t.life.Done():
			return t.Err()
		}
	}
	_, err := t.startFlush()
	return err
}

// startFlush returns a channel that is closed when all that has been applied is in files.
func (t *Tablet) startFlush() (<-chan struct{}, error) {
	t.applying.Lock()
	defer t.applying.Unlock()
	flushed, err := t.db.AsyncFlush()
	if err != nil {
		return nil, t.fail(err)
	}
	t.unflushed, t.flushed = 0, flushed
	t.flushPoint = t.appliedPoint()
	t.unflushedKeys.rotate(flushed)
	return flushed, nil
}

func (t *Tablet) apply(u *update) error {
	p := packers.Get().(*packer)
	defer p.release()
	entries := u.entries
	if t.o.MayPack == nil || t.o.MayPack() {
		entries = p.pack(entries)
	}
	size := entryBytes(entries)
	memtableBytes := int64(size + memtableOverhead*len(entries))
	if err := t.makeRoom(memtableBytes); err != nil {
		return err
	}
	batch := t.db.NewBatchWithSize(size + 12*len(entries) + 64)
	defer func() { _ = batch.Close() }()
	if err := t.expireTombstones(batch, u); err != nil { // first, so that the update overrides it
		return err
	}
	for _, e := range entries {
		var err error
		if e.value == nil {
			err = batch.Delete(e.key, nil)
		} else {
			err = batch.Set(e.key, e.value, nil)
		}
		if err != nil {
			return t.fail(err)
		}
	}
	t.applying.Lock()
	defer t.applying.Unlock()
	if err := batch.Commit(pebble.NoSync); err != nil {
		return t.fail(err)
	}
	t.unflushed += memtableBytes
	t.unflushedKeys.add(u.entries)
	if !u.replayed {
		t.cached.store(entries)
		t.o.Env.fitBlockCache()
	}
	t.applied, t.unpurged, t.count = u.end, min(t.unpurged, u.replacing), t.count.after(u)
	t.appliedCost += u.replayCost
	t.unsaved.Add(u.replayCost)
	return nil
}

// await waits for a channel that may be nil, or until the tablet stops serving reads.
func (t *Tablet) await(ctx context.Context, drained <-chan struct{}) error {
	if drained == nil {
		return nil
	}
	select {
	case <-drained:
	case <-t.life.Done():
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

package kvtablet

import "sync"

// entry is the stored value of a key, which may be a tombstone, or nil if it has none.
type entry struct{ key, value []byte }

// entryOverhead estimates the memory of an entry in the prewrite buffer beside its bytes.
const entryOverhead = 100

// update is the effect of one changelog batch.
type update struct {
	entries    []entry
	end        int64 // offset after the batch
	replacing  int64 // offset of its first change that replaces a row, or purged
	writtenMs  int64 // see [WriteTimeOf]; 0 for the rows of a [Copy]
	bytes      int   // of keys and values
	added      int64 // rows, less those removed
	uncounted  bool  // added is unknown
	replayCost int64
	held       int64 // of the prewrite budget
	done       chan struct{}
	// keepsExpired is set with a [DeleteTime]. Tombstones that have expired by now may still count for the next such write.
	keepsExpired bool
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

// prewrite holds the updates that are in the changelog but not yet applied.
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

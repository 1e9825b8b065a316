package kvtablet

import (
	"sync"
	"sync/atomic"
)

const (
	// reservationStep keeps changes of the reservation rare, since each locks all of Pebble's cache.
	reservationStep = 1 << 20
	// blockBytesPerProcessor is 4 MiB for each shard of Pebble's cache, which must hold the Bloom filters of whole files.
	blockBytesPerProcessor = 16 << 20
)

// reservation is the part of Pebble's block cache that is kept empty.
type reservation struct {
	mu      sync.Mutex // held to change the fields
	bytes   atomic.Int64
	release func() // may be nil
}

// fitBlockCache shrinks the block cache by the memory of buffers, key filters and downloads, and by what the row cache has taken, since it would
// hold the same rows again. Against the row cache it keeps half the size of the snapshots, which is ample for filters and indexes,
// and is all of it for tables that are much larger than the row cache.
func (e *Env) fitBlockCache() {
	urgent, _ := e.urgentReads.Used()
	bulk, _ := e.bulkReads.Used()
	taken := e.buffered.Load() + e.filterBytes.Load() + urgent + bulk
	needed := taken + max(e.snapshotBytes.Load()/2, e.minBlockBytes)
	spare := taken + max(min(e.rows.allocated.Load(), e.cache.MaxSize()-needed), 0)
	spare -= spare % reservationStep
	r := &e.reserved
	if r.bytes.Load() == spare {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.release != nil {
		r.release()
	}
	r.release = e.cache.Reserve(int(spare))
	r.bytes.Store(spare)
}

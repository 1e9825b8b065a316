package tablethost

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

const (
	minBackoff, maxBackoff = 50 * time.Millisecond, 10 * time.Second
	// finalSnapshotTimeout bounds how long a snapshot of current rows delays a handover.
	finalSnapshotTimeout = 5 * time.Second
)

// slot is a bucket that this node leads, with one goroutine that owns its tablets.
type slot struct {
	id    meta.BucketID
	stop  context.CancelFunc
	wake  chan struct{}
	hurry chan struct{} // like wake, but also ends the pause after a step of maintenance
	done  chan struct{} // closed when the goroutine has ended
	// recurring is set if callers have needed the bucket again soon after it was closed.
	recurring bool

	// Guarded by slotTable.mu.
	slotState
	opening time.Time // when the running attempt to open began, or zero
	holders int
	used    time.Time // when a caller last asked for the bucket or released it
	evicted time.Time // when the bucket was told to free its memory, unless it is used after that
	urgent  bool      // others wait for that memory
	// isClosing gives out no more holds, and closes the bucket after the last.
	isClosing bool
}

type slotState struct {
	open *Bucket
	err  error // of the last attempt to open
}

func (s *slot) poke() { signal(s.wake) }

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// slotTable knows which of the node's buckets are open or idle, who holds them, and who waits for them.
type slotTable struct {
	o      *Options
	life   context.Context
	stored *storedState
	run    func(context.Context, *slot) // the goroutine of a slot

	running               sync.WaitGroup
	admitting, discharged chan struct{} // the turn of one bucket that waits for memory, and its signal

	mu        sync.Mutex
	byID      map[meta.BucketID]*slot
	idle      map[meta.BucketID]idleBucket     // closed buckets that this node leads, as far as they have rows
	awaited   map[meta.BucketID]chan struct{}  // closed when the bucket's slot opens, fails or ends, or the bucket is no longer led
	fallbacks map[meta.BucketID]*kvtablet.Copy // a copy of the rows of each bucket that is being repaired
	admitted  map[*slot]bool                   // the primary-key buckets that open on demand and take memory
	crowdedAt time.Time                        // when the log last said that open buckets lack memory
	closed    bool
}

func newSlotTable(life context.Context, o *Options, stored *storedState, run func(context.Context, *slot)) *slotTable {
	return &slotTable{
		o: o, life: life, stored: stored, run: run, admitting: make(chan struct{}, 1), discharged: make(chan struct{}, 1),
		byID: map[meta.BucketID]*slot{}, idle: map[meta.BucketID]idleBucket{}, awaited: map[meta.BucketID]chan struct{}{},
		fallbacks: map[meta.BucketID]*kvtablet.Copy{}, admitted: map[*slot]bool{},
	}
}

// ensure starts a bucket's goroutine unless it runs. The caller holds st.mu.
func (st *slotTable) ensure(id meta.BucketID) {
	if st.byID[id] != nil || st.closed || st.life.Err() != nil {
		return
	}
	ctx, stop := context.WithCancel(st.life)
	s := &slot{id: id, stop: stop, wake: make(chan struct{}, 1), hurry: make(chan struct{}, 1), done: make(chan struct{})}
	s.recurring = id.Partition == meta.NoPartition && time.Since(st.idle[id].unusedAt) < recurringIdleTime
	st.byID[id] = s
	delete(st.idle, id)
	st.running.Go(func() {
		st.run(ctx, s)
		st.mu.Lock()
		defer st.mu.Unlock()
		delete(st.byID, id)
		close(s.done)
		st.wakeAwaiting(id)
		if view := st.o.Meta.View(); st.o.leads(view, id) && !view.OpensOnDemand(id.Table) { // it came back while it was closing
			st.ensure(id)
		}
	})
}

func (st *slotTable) publish(s *slot, state slotState) {
	st.mu.Lock()
	defer st.mu.Unlock()
	s.slotState = state
	s.opening = time.Time{}
	st.wakeAwaiting(s.id)
}

// bucket is [Host.Bucket].
func (st *slotTable) bucket(ctx context.Context, id meta.BucketID) (*Bucket, error) {
	var timeout <-chan time.Time
	for {
		st.mu.Lock()
		changed, view := st.o.Meta.Changes(), st.o.Meta.View()
		b, exists := view.Bucket(id)
		var state slotState
		if st.byID[id] == nil && st.o.leads(view, id) && st.stored.staysClosed(view, id) {
			st.mu.Unlock()
			return nil, errStaysClosed
		}
		if s := st.use(view, id); s != nil {
			state = s.slotState
			changed = st.await(id) // thousands may wait, so not for every change of the metadata
		}
		closed := st.closed
		st.mu.Unlock()
		switch leader := st.o.leader(b); {
		case !exists:
			return nil, fmt.Errorf("bucket %s %w", id, tablecatalog.ErrNotFound)
		case leader >= 0 && leader != st.o.NodeID:
			return nil, ErrNotLeader
		case closed:
			return nil, logtablet.ErrClosed
		case state.open != nil && state.open.Err() == nil && !superseded(view, id, state.open) && state.open.Hold():
			return state.open, nil
		case state.err != nil:
			return nil, fmt.Errorf("%w: opening %s: %w", ErrUnavailable, id, state.err)
		case timeout == nil:
			timeout = time.After(openWait)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-timeout:
			return nil, fmt.Errorf("%w: %s %w", ErrUnavailable, id, errNotOpenYet)
		}
	}
}

// use starts a bucket that this node leads, and counts as its use. It returns nil for any other. The caller holds st.mu.
func (st *slotTable) use(view *meta.State, id meta.BucketID) *slot {
	if !st.o.leads(view, id) {
		return nil
	}
	st.ensure(id)
	s := st.byID[id]
	if s != nil {
		s.used = time.Now()
	}
	return s
}

// peek is [Host.Peek].
func (st *slotTable) peek(id meta.BucketID) (*Bucket, <-chan struct{}) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if s := st.byID[id]; s != nil && s.open != nil && s.open.Err() == nil && !superseded(st.o.Meta.View(), id, s.open) {
		return s.open, nil
	}
	if changed := st.o.Meta.Changes(); !st.o.leads(st.o.Meta.View(), id) {
		return nil, changed
	}
	return nil, st.await(id)
}

// await returns a channel that is closed when the slot of a bucket that this node leads opens, fails or ends, or the node no longer
// leads it. The caller holds st.mu.
func (st *slotTable) await(id meta.BucketID) <-chan struct{} {
	if st.awaited[id] == nil {
		st.awaited[id] = make(chan struct{})
	}
	return st.awaited[id]
}

// wakeAwaiting closes the channel of [slotTable.await]. The caller holds st.mu.
func (st *slotTable) wakeAwaiting(id meta.BucketID) {
	if c := st.awaited[id]; c != nil {
		close(c)
		delete(st.awaited, id)
	}
}

func (st *slotTable) noteOpening(s *slot) {
	st.mu.Lock()
	defer st.mu.Unlock()
	s.opening = time.Now()
}

// stopAll stops the slots, and lets no other start.
func (st *slotTable) stopAll() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.closed = true
	for _, s := range st.byID {
		s.stop()
	}
	for id := range st.awaited {
		st.wakeAwaiting(id)
	}
}

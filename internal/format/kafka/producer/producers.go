package producer

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/invariant"
	"github.com/tidemark-io/tidemark/internal/format/kafka/index"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
)

// Origin says who wrote an appended batch, and thereby what is checked.
type Origin int8

const (
	// Client is a producer. Epoch and sequence must be valid, and a batch that is already stored is recognised.
	Client Origin = 0
	// Replication is the partition's leader, which has checked everything. Nothing is refused.
	Replication Origin = 1
	// Coordinator is a group or transaction coordinator. The epoch must be valid; there are no sequences.
	Coordinator Origin = 2
)

// OpenTxn is a transaction without a marker.
type OpenTxn struct {
	First      int64 // offset
	ProducerID int64
}

// CompletedTxn is a transaction that a marker has just ended.
type CompletedTxn struct {
	index.AbortedTxn
	Aborted bool
}

// heldTxn is a transaction with a marker that the high watermark has not passed.
type heldTxn struct {
	first  int64 // offset
	marker int64 // offset
}

// State is a log's state of its producers and their transactions. It is in memory only: the caller guards it with
// a lock and replays batches into it; the file of a snapshot is made from capture.
//
// Client, replicated and recovered batches change it in the same way, so that a leader, its followers and a log that
// was reopened agree at the same log end.
type State struct {
	Producers map[int64]*Entry
	Ongoing   []OpenTxn // by rising first offset
	held      []heldTxn // by rising first offset

	verifications      map[int64]verification // by producer id
	oldestVerification int64                  // ms; none was last used before

	mapEnd   int64 // the state is complete for the offsets below it
	LastSnap int64 // offset of the newest snapshot that was captured or loaded

	// Widened says that the batches before the remembered ones were looked for in the log, see widen.go.
	Widened bool
}

// NewState returns a state without producers.
func NewState() *State {
	return &State{Producers: make(map[int64]*Entry)}
}

// Check decides whether a data batch may be appended, before anything is. isDup says that the batch is stored already,
// as dup; nothing is appended then. Errors are [*ProducerEpochError], [*OutOfOrderSequenceError] and
// [*TransactionStateError].
func (p *State) Check(h *batch.Header, origin Origin) (dup Batch, isDup bool, err error) {
	e := p.Producers[h.ProducerID]
	if !h.HasProducer() || e == nil {
		return Batch{}, false, nil
	}
	if origin == Client {
		if dup, isDup = e.find(h); isDup {
			return dup, true, nil
		}
	}
	if origin != Replication && h.ProducerEpoch < e.Epoch {
		return Batch{}, false, &logerr.ProducerEpochError{
			ProducerID: h.ProducerID, ProducerEpoch: h.ProducerEpoch, CurrentEpoch: e.Epoch,
		}
	}
	if origin == Client && !e.continuedBy(h) {
		return Batch{}, false, &logerr.OutOfOrderSequenceError{
			ProducerID: h.ProducerID, ProducerEpoch: h.ProducerEpoch, FirstSequence: h.BaseSequence,
			CurrentEpoch: e.Epoch, LastSequence: e.newest().LastSequence,
		}
	}
	return Batch{}, false, e.admits(h)
}

// CheckMarker decides whether a transaction's end marker may be appended by a coordinator. bumped says that the
// coordinator raises the producer's epoch with every marker, as from transaction version 2 on. Errors are
// [*ProducerEpochError] and [*CoordinatorEpochError].
func (p *State) CheckMarker(h *batch.Header, c batch.ControlRecord, bumped bool) error {
	e := p.Producers[h.ProducerID]
	if e == nil {
		return nil
	}
	again := h.ProducerEpoch == e.Epoch && e.TxnFirst < 0 // a marker that is written again
	if h.ProducerEpoch < e.Epoch || bumped && h.ProducerEpoch == e.Epoch && !again {
		return &logerr.ProducerEpochError{ProducerID: h.ProducerID, ProducerEpoch: h.ProducerEpoch, CurrentEpoch: e.Epoch}
	}
	if c.CoordinatorEpoch < e.CoordinatorEpoch {
		return &logerr.CoordinatorEpochError{
			ProducerID: h.ProducerID, CoordinatorEpoch: c.CoordinatorEpoch, CurrentEpoch: e.CoordinatorEpoch,
		}
	}
	return nil
}

// Undo is what append and appendMarker changed. The zero value is nothing.
type Undo struct {
	changed    bool
	existed    bool
	began      bool // the batch opened a transaction
	closed     bool // the marker ended one
	producerID int64
	before     Entry
}

// Append accounts for a data batch that was written. It fails, and changes nothing, with a [*TransactionStateError]; it
// checks nothing else.
func (p *State) Append(h *batch.Header) (Undo, error) {
	if !h.HasProducer() {
		return Undo{}, nil
	}
	if e := p.Producers[h.ProducerID]; e != nil {
		if err := e.admits(h); err != nil {
			return Undo{}, err
		}
	}
	e, undo := p.edit(h.ProducerID)
	e.enter(h.ProducerEpoch)
	e.remember(retained(h))
	p.endVerification(h)
	e.LastTimestamp = h.MaxTimestamp
	if h.IsTransactional() && e.TxnFirst < 0 {
		e.TxnFirst = h.BaseOffset
		undo.began = true
		p.Begin(OpenTxn{First: h.BaseOffset, ProducerID: h.ProducerID})
	}
	return undo, nil
}

// AppendMarker accounts for a control batch with a record that was written. closed says that it ended a transaction,
// which is then done. Records other than end markers change nothing.
func (p *State) AppendMarker(h *batch.Header, c batch.ControlRecord) (done CompletedTxn, closed bool, undo Undo) {
	if !h.HasProducer() || !c.EndsTransaction() {
		return CompletedTxn{}, false, Undo{}
	}
	e, undo := p.edit(h.ProducerID)
	e.enter(h.ProducerEpoch)
	p.endVerification(h)
	e.CoordinatorEpoch = c.CoordinatorEpoch
	e.LastTimestamp = h.MaxTimestamp
	if e.TxnFirst < 0 {
		return CompletedTxn{}, false, undo
	}
	undo.closed = true
	done = CompletedTxn{
		AbortedTxn: index.AbortedTxn{
			ProducerID: h.ProducerID, FirstOffset: e.TxnFirst, LastOffset: h.BaseOffset,
			LastStableOffset: p.stableAfter(h.ProducerID, h.BaseOffset),
		},
		Aborted: c.Type == batch.Abort,
	}
	p.end(e.TxnFirst)
	p.hold(heldTxn{first: e.TxnFirst, marker: h.BaseOffset})
	e.TxnFirst = -1
	return done, true, undo
}

// Undo takes back the last append or appendMarker, whose batch is not in the log after all.
func (p *State) Undo(u Undo) {
	if !u.changed {
		return
	}
	p.Widened = false // u.before may be from before
	e := p.Producers[u.producerID]
	if u.began {
		p.end(e.TxnFirst)
	}
	if u.closed {
		p.unhold(u.before.TxnFirst)
		p.Begin(OpenTxn{First: u.before.TxnFirst, ProducerID: u.producerID})
	}
	if !u.existed {
		delete(p.Producers, u.producerID)
		return
	}
	*e = u.before
}

// edit returns the producer's entry, creating it if there is none, and what undoes the change.
func (p *State) edit(id int64) (*Entry, Undo) {
	e := p.Producers[id]
	if e == nil {
		e = newProducerEntry()
		p.Producers[id] = e
		return e, Undo{changed: true, producerID: id}
	}
	return e, Undo{changed: true, existed: true, producerID: id, before: *e}
}

// Replay accounts for a batch of the log that this process did not append, or not since the log was opened. A control
// batch that cannot be decoded is a [*BatchError]; a data batch may be refused as in append.
func (p *State) Replay(b batch.Batch) (done CompletedTxn, closed bool, err error) {
	h := b.Header()
	switch {
	case !h.HasProducer():
	case h.IsControl():
		c, found, err := b.Control()
		if err != nil {
			return CompletedTxn{}, false, &logerr.BatchError{Offset: h.BaseOffset, Err: err}
		}
		if found {
			done, closed, _ = p.AppendMarker(&h, c)
		}
	default:
		if _, err := p.Append(&h); err != nil {
			return CompletedTxn{}, false, err
		}
	}
	p.mapEnd = h.NextOffset()
	return done, closed, nil
}

// Begin adds an open transaction.
func (p *State) Begin(t OpenTxn) {
	i := sort.Search(len(p.Ongoing), func(i int) bool { return p.Ongoing[i].First >= t.First })
	p.Ongoing = slices.Insert(p.Ongoing, i, t)
}

// end removes the open transaction with the given first offset.
func (p *State) end(first int64) {
	i := sort.Search(len(p.Ongoing), func(i int) bool { return p.Ongoing[i].First >= first })
	p.Ongoing = slices.Delete(p.Ongoing, i, i+1)
}

// hold adds a transaction whose marker the high watermark has not passed.
func (p *State) hold(t heldTxn) {
	i := sort.Search(len(p.held), func(i int) bool { return p.held[i].first >= t.first })
	p.held = slices.Insert(p.held, i, t)
}

// unhold removes the transaction with the given first offset, unless it was released.
func (p *State) unhold(first int64) {
	p.held = slices.DeleteFunc(p.held, func(t heldTxn) bool { return t.first == first })
}

// stableAfter returns the last stable offset behind a marker: the first offset of the earliest transaction of another
// producer, or the offset after the marker.
func (p *State) stableAfter(producerID, marker int64) int64 {
	for _, t := range p.Ongoing {
		if t.ProducerID != producerID {
			return t.First
		}
	}
	return marker + 1
}

// FirstUnstable returns the first offset of the earliest transaction that is open or whose marker the high watermark
// has not passed, but no offset below the log start. It is false when there is none.
func (p *State) FirstUnstable(logStart int64) (int64, bool) {
	switch {
	case len(p.Ongoing) == 0 && len(p.held) == 0:
		return 0, false
	case len(p.Ongoing) == 0:
		return max(p.held[0].first, logStart), true
	case len(p.held) == 0:
		return max(p.Ongoing[0].First, logStart), true
	}
	return max(min(p.Ongoing[0].First, p.held[0].first), logStart), true
}

// LastStable returns the offset up to which committed records may be read, and drops what the high watermark has passed.
func (p *State) LastStable(highWatermark, logStart int64) int64 {
	p.release(highWatermark)
	if invariant.Enabled {
		p.checkTransactions()
	}
	if first, found := p.FirstUnstable(logStart); found {
		return min(first, highWatermark)
	}
	return highWatermark
}

// release forgets the transactions whose marker lies below the high watermark: no change of leader can take it away.
func (p *State) release(highWatermark int64) {
	if len(p.held) > 0 {
		p.held = slices.DeleteFunc(p.held, func(t heldTxn) bool { return t.marker < highWatermark })
	}
}

// RaiseStart says that the log start rose. newest is the offset of the newest snapshot file, if one was found.
func (p *State) RaiseStart(start, newest int64, found bool) {
	p.release(start)
	p.mapEnd = max(p.mapEnd, start)
	p.LastSnap = start
	if found {
		p.LastSnap = newest
	}
}

// SetEnd says that the state is complete for the offsets below end.
func (p *State) SetEnd(end int64) { p.mapEnd = end }

// Reset forgets everything. The log is empty from the offset on.
func (p *State) Reset(offset int64) {
	p.Clear()
	p.mapEnd, p.LastSnap = offset, offset
}

// Clear forgets all producers and transactions.
func (p *State) Clear() {
	clear(p.Producers)
	clear(p.verifications)
	p.Ongoing, p.held = nil, nil
	p.Widened = false
}

// Expire forgets the producers without an open transaction whose last batch or marker is at least expirationMs older
// than nowMs, and the verifications of that age.
func (p *State) Expire(nowMs, expirationMs int64) {
	p.expireVerifications(nowMs, expirationMs)
	maps.DeleteFunc(p.Producers, func(id int64, e *Entry) bool {
		return e.TxnFirst < 0 && nowMs-e.LastTimestamp >= expirationOf(id, expirationMs)
	})
}

// Load adds the producers of a snapshot, except for those that have expired.
func (p *State) Load(entries []ProducerSnapshotEntry, nowMs, expirationMs int64) {
	for _, s := range entries {
		if s.TxnFirstOffset < 0 && nowMs-s.Timestamp >= expirationOf(s.ProducerID, expirationMs) {
			continue
		}
		e := &Entry{
			Epoch: s.ProducerEpoch, CoordinatorEpoch: s.CoordinatorEpoch, LastTimestamp: s.Timestamp, TxnFirst: -1,
		}
		if s.LastOffset >= 0 {
			e.remember(Batch{
				LastSequence: s.LastSequence, OffsetDelta: s.OffsetDelta, LastOffset: s.LastOffset, Timestamp: s.Timestamp,
			})
		}
		if s.TxnFirstOffset >= 0 {
			e.TxnFirst = s.TxnFirstOffset
			p.Begin(OpenTxn{First: s.TxnFirstOffset, ProducerID: s.ProducerID})
		}
		p.Producers[s.ProducerID] = e
	}
}

// Correct gives a state that was replayed up to a snapshot's offset the producers of that snapshot. One that both have keeps its
// replayed entry, which has more batches.
func (p *State) Correct(entries []ProducerSnapshotEntry, nowMs, expirationMs int64) {
	listed := make(map[int64]bool, len(entries))
	var missing []ProducerSnapshotEntry
	for _, s := range entries {
		listed[s.ProducerID] = true
		if p.Producers[s.ProducerID] == nil {
			missing = append(missing, s)
		}
	}
	maps.DeleteFunc(p.Producers, func(id int64, e *Entry) bool { return !listed[id] && e.TxnFirst < 0 })
	p.Load(missing, nowMs, expirationMs)
}

// Capture returns the bytes of a snapshot at mapEnd and the offset for its name, and counts it as taken. It is false
// when there is nothing new since the last one.
func (p *State) Capture() (offset int64, data []byte, due bool) {
	if p.mapEnd <= p.LastSnap {
		return 0, nil, false
	}
	p.LastSnap = p.mapEnd
	return p.mapEnd, EncodeSnapshot(p.SnapshotEntries()), true
}

// ids returns the producers in rising order.
func (p *State) ids() []int64 { return slices.Sorted(maps.Keys(p.Producers)) }

// SnapshotEntries returns the entries of a snapshot of the state, in the order of producer ids.
func (p *State) SnapshotEntries() []ProducerSnapshotEntry {
	entries := make([]ProducerSnapshotEntry, 0, len(p.Producers))
	for id, e := range p.Producers {
		entries = append(entries, e.snapshot(id))
	}
	slices.SortFunc(entries, func(a, b ProducerSnapshotEntry) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	return entries
}

// Entry returns one producer's entry of a snapshot.
func (p *State) Entry(id int64) (ProducerSnapshotEntry, bool) {
	e := p.Producers[id]
	if e == nil {
		return ProducerSnapshotEntry{}, false
	}
	return e.snapshot(id), true
}

// Recovered returns the whole state by rising producer id.
func (p *State) Recovered() []RecoveredProducer {
	all := make([]RecoveredProducer, 0, len(p.Producers))
	for _, id := range p.ids() {
		e := p.Producers[id]
		r := RecoveredProducer{ProducerSnapshotEntry: e.snapshot(id)}
		for _, b := range e.Window()[:max(0, e.Retained-1)] {
			r.Earlier = append(r.Earlier, b.export())
		}
		all = append(all, r)
	}
	return all
}

// Active returns every producer by rising id.
func (p *State) Active() []ActiveProducer {
	all := make([]ActiveProducer, 0, len(p.Producers))
	for _, id := range p.ids() {
		e := p.Producers[id]
		all = append(all, ActiveProducer{
			ProducerID: id, ProducerEpoch: e.Epoch, LastSequence: e.newest().LastSequence,
			LastTimestamp: e.LastTimestamp, CoordinatorEpoch: e.CoordinatorEpoch, TxnStartOffset: e.TxnFirst,
		})
	}
	return all
}

package compact

import (
	"errors"
	"fmt"
	"sort"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/index"
	"github.com/tidemark-io/tidemark/internal/format/kafka/producer"
)

// Options describe one pass. Times are ms since the Unix epoch.
type Options struct {
	From, To  int64 // the dirty offsets, [From, To)
	LogStart  int64 // Aborted may lack transactions whose records lie below it
	Now       int64
	Horizon   int64 // the delete horizon for tombstones and markers that have none
	MapBytes  int64
	Limits    batch.Limits
	Aborted   []index.AbortedTxn // all that begin below To, in the order of their markers
	Producers []producer.ProducerSnapshotEntry
	// KeepDeletions keeps the tombstones and markers whose delete horizon has passed.
	KeepDeletions bool
}

// ErrWrongAborts says that a marker contradicts [Options].Aborted, so the pass would remove the wrong records.
var ErrWrongAborts = errors.New("the index of aborted transactions contradicts the marker")

// Pass is the state of one compaction. It is for one goroutine.
type Pass struct {
	// End is the offset below which the log is clean after the pass: Options.To, or less if the offset map filled up.
	End int64
	// LastHorizon is when every tombstone and marker that was kept for its horizon may go, or 0.
	LastHorizon int64
	// ExpiredBelow is the offset after the last tombstone or marker that was removed because it had expired, or 0.
	ExpiredBelow int64

	o         Options
	keys      *offsetMap
	survivors bitmap // of [From, End); nil if the range is too wide
	deletes   bitmap // one bit for 64 offsets from From on: a batch that begins there has a tombstone
	aborted   map[int64][]index.AbortedTxn
	producers map[int64]producer.ProducerSnapshotEntry
	hasData   map[int64]bool // producers whose current transaction has a batch in the input
	isAborted map[int64]bool // of those, whether Options.Aborted covers the first such batch that can be read

	kept    []bool // by index in the current batch
	builder batch.Builder
	pending []pendingKey
	rebuilt []byte
}

type pendingKey struct {
	hash   slot
	offset int64
}

// NewPass returns a pass that is ready for [Pass.Index].
func NewPass(o Options) *Pass {
	p := &Pass{
		End: o.To, o: o, keys: newOffsetMap(o.MapBytes), aborted: map[int64][]index.AbortedTxn{},
		producers: map[int64]producer.ProducerSnapshotEntry{}, hasData: map[int64]bool{}, isAborted: map[int64]bool{},
		pending: make([]pendingKey, 0, 256),
	}
	p.deletes = make(bitmap, min(o.To-o.From, p.keys.span())/64/64+1)
	for _, t := range o.Aborted {
		p.aborted[t.ProducerID] = append(p.aborted[t.ProducerID], t)
	}
	for _, e := range o.Producers {
		p.producers[e.ProducerID] = e
	}
	return p
}

// abortOf returns the aborted transaction that a batch or marker belongs to, or nil.
func (p *Pass) abortOf(h *batch.Header) *index.AbortedTxn {
	if !h.IsTransactional() {
		return nil
	}
	txns := p.aborted[h.ProducerID]
	i := sort.Search(len(txns), func(i int) bool { return txns[i].LastOffset >= h.BaseOffset })
	if i == len(txns) || txns[i].FirstOffset > h.LastOffset() {
		return nil
	}
	return &txns[i]
}

// Index adds the keys of the next dirty batch. It is false once the offset map is full.
func (p *Pass) Index(b batch.Batch, h *batch.Header) (bool, error) {
	if h.IsControl() || h.LastOffset() < p.o.From || p.abortOf(h) != nil {
		return true, nil
	}
	least, room := h.BaseOffset, true
	var disorder error
	err := b.Scan(p.o.Limits, func(r batch.RecordInfo) bool {
		if r.Offset < least || r.Offset > h.LastOffset() {
			disorder = fmt.Errorf("record offset %d is out of order", r.Offset)
			return false
		}
		least = r.Offset + 1
		if at := h.BaseOffset - p.o.From; r.ValueSize < 0 && at >= 0 && at < p.keys.span() {
			p.deletes.set(at / 64)
		}
		if r.Key != nil && r.Offset >= p.o.From {
			p.pending = append(p.pending, pendingKey{p.keys.hash(r.Key), r.Offset})
			room = len(p.pending) < cap(p.pending) || p.putPending()
		}
		return room
	})
	return room && p.putPending(), errors.Join(err, disorder)
}

func (p *Pass) putPending() bool {
	for _, k := range p.pending {
		p.keys.prefetch(k.hash)
	}
	for _, k := range p.pending {
		if !p.keys.put(k.hash, k.offset) {
			p.End = k.offset
			return false
		}
	}
	p.pending = p.pending[:0]
	return true
}

// EndIndexing prepares the pass for [Pass.Filter].
func (p *Pass) EndIndexing() { p.survivors = p.keys.offsets(p.o.From, p.End) }

// Filtered is what remains of a batch.
type Filtered struct {
	Batch   batch.Batch // nil if nothing does; valid until the next call
	Changed bool
	Aborted *index.AbortedTxn // the entry for the output's transaction index, if the batch is an abort marker that needs one
}

// Filter returns what remains of the next batch, from the start of the log on. With keepHeader that is at least an empty batch,
// or the whole marker: some clients cannot read past a control batch without a record.
func (p *Pass) Filter(b batch.Batch, h *batch.Header, keepHeader bool) (out Filtered, err error) {
	if h.IsControl() {
		out, err = p.filterControl(b, h)
	} else {
		out, err = p.filterData(b, h)
	}
	switch {
	case err != nil || out.Batch != nil:
		return out, err
	case !keepHeader && !p.lastOfProducer(h):
		return Filtered{Changed: true}, nil
	case h.IsEmptyControl():
		return Filtered{Batch: batch.Placeholder(*h), Changed: true}, nil
	case h.IsControl():
		return Filtered{Batch: b}, nil
	}
	return Filtered{Batch: batch.RetainEmpty(*h), Changed: h.Count > 0}, nil
}

// lastOfProducer reports whether the producer's sequence or epoch would be lost with the batch.
func (p *Pass) lastOfProducer(h *batch.Header) bool {
	e, active := p.producers[h.ProducerID]
	if active && e.LastOffset < 0 {
		return h.IsControl() && h.ProducerEpoch == e.ProducerEpoch
	}
	return active && h.LastOffset() == e.LastOffset
}

// filterControl keeps a marker while its transaction has data, and until the delete horizon after that.
func (p *Pass) filterControl(b batch.Batch, h *batch.Header) (Filtered, error) {
	control, found, err := b.Control()
	switch {
	case err != nil || !found:
		return Filtered{}, err
	case !control.EndsTransaction():
		return Filtered{Batch: b}, nil
	case p.hasData[h.ProducerID]:
		delete(p.hasData, h.ProducerID)
		isAborted, isKnown := p.isAborted[h.ProducerID]
		delete(p.isAborted, h.ProducerID)
		if isKnown && isAborted != (control.Type == batch.Abort) {
			return Filtered{}, ErrWrongAborts
		}
		return Filtered{Batch: b, Aborted: p.abortOf(h)}, nil
	case p.expired(h):
		p.ExpiredBelow = max(p.ExpiredBelow, h.NextOffset())
		return Filtered{}, nil
	case p.awaitHorizon(h):
		return p.rebuild(b, h, true)
	}
	return Filtered{Batch: b}, nil
}

func (p *Pass) filterData(b batch.Batch, h *batch.Header) (Filtered, error) {
	if h.IsTransactional() {
		p.hasData[h.ProducerID] = true
		if _, isKnown := p.isAborted[h.ProducerID]; !isKnown && h.Count > 0 && h.LastOffset() >= p.o.LogStart {
			p.isAborted[h.ProducerID] = p.abortOf(h) != nil
		}
	}
	if p.abortOf(h) != nil {
		return Filtered{}, nil
	}
	kept, tombstones, err := p.choose(b, h)
	if err != nil || kept == 0 {
		return Filtered{}, err
	}
	// A tombstone's time starts only when the values before it are removed.
	stamp := tombstones && h.LastOffset() < p.End && p.awaitHorizon(h)
	if kept == h.Count && !stamp {
		return Filtered{Batch: b}, nil
	}
	return p.rebuild(b, h, stamp)
}

// choose fills p.kept, and returns how many records survive and whether a tombstone does. A dirty batch without gaps and
// tombstones is not decoded again.
func (p *Pass) choose(b batch.Batch, h *batch.Header) (kept int32, tombstones bool, err error) {
	p.kept = p.kept[:0]
	note := func(keep bool) {
		p.kept = append(p.kept, keep)
		if keep {
			kept++
		}
	}
	at := h.BaseOffset - p.o.From
	if p.survivors != nil && at >= 0 && h.LastOffset() < p.End && h.Count-1 == h.LastOffsetDelta && !p.deletes.has(at/64) {
		for i := range int64(h.Count) {
			note(p.survivors.has(at + i))
		}
		return kept, false, nil
	}
	err = b.Scan(p.o.Limits, func(r batch.RecordInfo) bool {
		keep := p.keeps(h, &r)
		note(keep)
		tombstones = tombstones || (keep && r.ValueSize < 0)
		return true
	})
	return kept, tombstones, err
}

func (p *Pass) keeps(h *batch.Header, r *batch.RecordInfo) bool {
	switch {
	case r.Offset >= p.End:
		return true
	case r.Key == nil:
		return false
	case r.ValueSize < 0 && p.expired(h):
		p.ExpiredBelow = max(p.ExpiredBelow, r.Offset+1)
		return false
	case p.survivors != nil && r.Offset >= p.o.From:
		return p.survivors.has(r.Offset - p.o.From)
	}
	return r.Offset >= p.keys.latest(r.Key)
}

func (p *Pass) expired(h *batch.Header) bool {
	return h.Attributes.HasDeleteHorizon() && h.BaseTimestamp <= p.o.Now && !p.o.KeepDeletions
}

// awaitHorizon notes that a batch is kept until its delete horizon, and reports whether it still has to get one.
func (p *Pass) awaitHorizon(h *batch.Header) bool {
	if h.Attributes.HasDeleteHorizon() {
		p.LastHorizon = max(p.LastHorizon, h.BaseTimestamp)
		return false
	}
	p.LastHorizon = max(p.LastHorizon, p.o.Horizon)
	return true
}

// rebuild encodes the survivors under the batch's header. stamp adds the delete horizon.
func (p *Pass) rebuild(b batch.Batch, h *batch.Header, stamp bool) (Filtered, error) {
	o := h.BuilderOptions()
	if stamp {
		o.HasDeleteHorizon, o.DeleteHorizon = true, p.o.Horizon
	}
	p.builder.Reset(o)
	p.builder.CopyRecords(b, p.o.Limits, func(i int) bool { return o.Control || p.kept[i] })
	out, err := p.builder.AppendTo(p.rebuilt[:0])
	if cap(out) > cap(p.rebuilt) {
		p.rebuilt = out
	}
	return Filtered{Batch: out, Changed: true}, err
}

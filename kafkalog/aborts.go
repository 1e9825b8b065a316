package kafkalog

import (
	"fmt"

	"github.com/tidemark-io/tidemark/batch"
)

// txnBatch is a batch of a transaction: records, or the marker of its end.
type txnBatch struct {
	header  batch.Header
	control batch.ControlRecord
	marker  bool
}

// asTxnBatch reports false for a batch outside transactions. The batch's checksum must be right.
func asTxnBatch(b batch.Batch, h *batch.Header) (txnBatch, bool) {
	if h.Magic != batch.Magic || !h.HasProducer() {
		return txnBatch{}, false
	}
	if !h.IsControl() {
		return txnBatch{header: *h}, h.IsTransactional()
	}
	control, found, err := b.Control()
	return txnBatch{header: *h, control: control, marker: true}, err == nil && found && control.EndsTransaction()
}

// isFiller reports whether a batch stands for offsets that were lost, as those that a repair writes do.
func isFiller(h *batch.Header) bool { return h.Count == 0 && !h.HasProducer() && h.MaxTimestamp < 0 }

// openTxns has the first offset of each open transaction, by producer.
type openTxns map[int64]int64

// follow takes in the next batch of a log. If that ends a transaction, it returns the entry that an abort would have in the
// transaction index.
func (open openTxns) follow(t *txnBatch) (entry AbortedTxn, ended bool) {
	h := &t.header
	first, isOpen := open[h.ProducerID]
	if !t.marker && !isOpen {
		open[h.ProducerID] = h.BaseOffset
	}
	if !t.marker || !isOpen {
		return AbortedTxn{}, false
	}
	delete(open, h.ProducerID)
	stable := h.NextOffset()
	for _, other := range open {
		stable = min(stable, other)
	}
	return AbortedTxn{ProducerID: h.ProducerID, FirstOffset: first, LastOffset: h.BaseOffset, LastStableOffset: stable}, true
}

// abortAudit compares the transaction indexes of a log with its batches, oldest first. An index is right if it hides exactly the
// aborted records. It may know more than the batches: of records that retention or compaction has removed, or that are lost.
type abortAudit struct {
	start int64 // the log start; records below it do not count
	wrong func(base int64, reason string)

	open    openTxns
	ended   map[int64]int64 // by producer, the marker of its last transaction that has records
	base    int64           // of the current segment
	entries []AbortedTxn    // of its index, without those that were passed

	stable     int64 // the highest last stable offset of the entries that were passed
	stableBase int64 // of the segment with that entry
}

// newAbortAudit returns an audit that calls wrong for each fault, with the base offset of the index's segment.
func newAbortAudit(start int64, wrong func(base int64, reason string)) *abortAudit {
	return &abortAudit{start: start, wrong: wrong, open: openTxns{}, ended: map[int64]int64{}}
}

// beginSegment goes on to a segment, given the entries of its index.
func (a *abortAudit) beginSegment(base int64, entries []AbortedTxn) {
	a.base, a.entries = base, entries
}

// pass says that the segment has no further marker below an offset.
func (a *abortAudit) pass(offset int64) {
	for len(a.entries) > 0 && a.entries[0].LastOffset < offset {
		if last := a.entries[0].LastOffset; last >= a.start {
			a.wrong(a.base, fmt.Sprintf("it has an abort at offset %d, where there is no marker", last))
		}
		a.entries = a.entries[1:]
	}
}

// lose says that the offsets from first up to next are lost or damaged. Any open transaction may have ended there.
func (a *abortAudit) lose(first, next int64) {
	a.pass(first)
	for len(a.entries) > 0 && a.entries[0].LastOffset < next {
		a.entries = a.entries[1:]
	}
	clear(a.open)
}

// take compares the next batch of a transaction with the index.
func (a *abortAudit) take(t *txnBatch) {
	h := &t.header
	a.pass(h.BaseOffset)
	if h.LastOffset() < a.start {
		return
	}
	want, hasRecords := a.open.follow(t)
	if !t.marker {
		return
	}
	aborts := t.control.Type == batch.Abort
	if aborts && hasRecords && a.stable > want.FirstOffset { // a search for aborts would stop too early
		a.wrong(a.stableBase, fmt.Sprintf("it has the last stable offset %d while a transaction was open from %d", a.stable, want.FirstOffset))
		a.stable = 0
	}
	if len(a.entries) > 0 && a.entries[0].LastOffset == h.BaseOffset {
		a.compare(a.entries[0], t, want, hasRecords)
		a.entries = a.entries[1:]
	} else if aborts && hasRecords {
		a.wrong(a.base, fmt.Sprintf("it lacks the transaction of producer %d that is aborted at offset %d", h.ProducerID, h.BaseOffset))
	}
	if hasRecords {
		a.ended[h.ProducerID] = h.BaseOffset
	}
}

// compare checks the entry that the index has for a marker.
func (a *abortAudit) compare(got AbortedTxn, t *txnBatch, want AbortedTxn, hasRecords bool) {
	previous, hasPrevious := a.ended[got.ProducerID]
	switch {
	case t.control.Type != batch.Abort || got.ProducerID != t.header.ProducerID:
		a.wrong(a.base, fmt.Sprintf("it has an abort of producer %d at offset %d, where another marker is", got.ProducerID, got.LastOffset))
	case (hasRecords && got.FirstOffset > want.FirstOffset) || (hasPrevious && got.FirstOffset < previous):
		a.wrong(a.base, fmt.Sprintf("the transaction that is aborted at offset %d does not begin at %d", got.LastOffset, got.FirstOffset))
	case got.LastStableOffset > got.LastOffset+1:
		a.wrong(a.base, fmt.Sprintf("it has the last stable offset %d for the marker at offset %d", got.LastStableOffset, got.LastOffset))
	case got.LastStableOffset > a.stable:
		a.stable, a.stableBase = got.LastStableOffset, a.base
	}
}

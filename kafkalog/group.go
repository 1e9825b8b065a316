package kafkalog

import (
	"cmp"
	"errors"
	"math"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/poison"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/internal/format/kafka/producer"
	"github.com/tidemark-io/tidemark/kafkalog/internal/stamps"
	"github.com/tidemark-io/tidemark/vfs"
)

// NextOffset as [GroupItem.At] lets the log choose the offset.
const NextOffset int64 = math.MinInt64

// GroupItem is one batch of [Log.AppendGroup] and its result.
type GroupItem struct {
	Batch   batch.Batch
	Options AppendOptions
	// At is the offset to append at, as for [Log.AppendAt], or [NextOffset].
	At int64
	// Verbatim leaves the bytes of Batch alone, as [Log.AppendVerbatim] does.
	Verbatim bool

	// Result and Err are set by the call. They are what a single append would have returned.
	Result Appended
	Err    error

	commitStamp *uint64
}

// AppendGroup appends batches in order, under the log's lock as a whole, and writes adjacent batches with one call.
// Every item gets its own result or error, as if the items had been appended one after the other; only a failed write
// fails all batches of the same call. The items may come from different callers: none of them waits for another's turn.
// Items with an offset of their own are one sequence: behind one that could not be appended the others fail with its
// error, since they would leave a hole in its place. One that lies below the log end is no such failure.
//
// If the configuration asks for a flush, one covers all; its failure is the error of every item that was appended.
func (l *Log) AppendGroup(items []GroupItem) {
	l.mu.Lock()
	l.beginStage()
	flush := l.appendLocked(items)
	l.endStage()
	l.mu.Unlock()
	if !flush {
		return
	}
	if _, err := l.flush(false); err != nil {
		for i := range items {
			if items[i].Err == nil && !items[i].Result.Duplicate {
				items[i].Err = err
			}
		}
	}
}

const (
	// stageBatches and stageBytes bound one write.
	stageBatches = 64
	stageBytes   = 1 << 20
	// A batch up to smallBatchBytes is copied into the stage, since the system takes longer over one more buffer.
	smallBatchBytes = 4 << 10
)

// stage is the batches that wait for one write. Their offsets are assigned and the producers know them; nothing else
// does. A log has one while it appends. Its memory is used again and again, by whichever log appends next: that of a
// thousand logs at rest would be much.
type stage struct {
	batches []staged
	headers []headerSpace // patched headers of verbatim batches, by index in batches
	buffers [][]byte
	bytes   int64
	end     int64  // log end behind the last batch
	missing error  // why a batch with an offset of its own is not in the log, nil if none is missing
	join    []byte // for a file that cannot write several buffers at once
	small   []byte // copies of small batches
	// isLastSmall means that the last of buffers is the end of small.
	isLastSmall bool
	// hasOneItem spares a small batch its copy. A group needs the copies, since calls that share a write may pass the same memory.
	hasOneItem bool
	one        [1]GroupItem
}

type staged struct {
	header  batch.Header
	item    *GroupItem
	stamp   int64 // append time, -1 none
	control batch.ControlRecord
	marker  bool // control ends a transaction
	done    producer.CompletedTxn
	closed  bool // done was ended
	undo    producer.Undo
}

// header returns room for the i-th batch's header. Growing leaves what was handed out before as it is.
func (st *stage) header(i int) *headerSpace {
	for i >= len(st.headers) {
		st.headers = append(st.headers, headerSpace{})
	}
	return &st.headers[i]
}

func (st *stage) clear() {
	clear(st.batches)
	clear(st.buffers)
	st.batches, st.buffers = st.batches[:0], st.buffers[:0]
	st.small = st.small[:0]
	st.isLastSmall = false
	st.bytes = 0
}

// queue adds the bytes of a batch, which may be in two parts. Growing leaves the buffers that were queued before as they are.
func (st *stage) queue(header, payload []byte) {
	size := len(header) + len(payload)
	isOnlyBuffer := st.hasOneItem && len(payload) == 0
	if size > smallBatchBytes || isOnlyBuffer {
		st.buffers = append(st.buffers, header)
		if len(payload) > 0 {
			st.buffers = append(st.buffers, payload)
		}
		st.isLastSmall = false
		return
	}
	if st.isLastSmall {
		size += len(st.buffers[len(st.buffers)-1])
		st.buffers = st.buffers[:len(st.buffers)-1]
	}
	st.small = append(append(st.small, header...), payload...)
	st.buffers = append(st.buffers, st.small[len(st.small)-size:])
	st.isLastSmall = true
}

// beginStage gives the log a stage for the appends, or the question, at hand.
func (l *Log) beginStage() *stage {
	l.mu.stage = l.env.stages.Get().(*stage)
	return l.mu.stage
}

// endStage gives the stage back. It is empty.
func (l *Log) endStage() {
	if poison.On {
		for i := range l.mu.stage.headers {
			poison.Fill(l.mu.stage.headers[i][:])
		}
		poison.Fill(l.mu.stage.join[:cap(l.mu.stage.join)])
		poison.Fill(l.mu.stage.small[:cap(l.mu.stage.small)])
	}
	l.mu.stage.missing = nil
	l.env.stages.Put(l.mu.stage)
	l.mu.stage = nil
}

// appendLocked appends the items and reports whether the flush policy wants a flush now. The log has a stage.
func (l *Log) appendLocked(items []GroupItem) (flush bool) {
	c := l.config.Load()
	now := l.env.nowMs()
	l.mu.stage.hasOneItem = len(items) == 1
	for i := range items {
		items[i].Result, items[i].Err = Appended{}, nil
		l.stageItem(c, now, &items[i])
		l.noteMissing(&items[i])
	}
	l.writeStaged(c)
	return l.flushWanted(c, now)
}

// noteMissing remembers that an item with an offset of its own was not appended.
func (l *Log) noteMissing(it *GroupItem) {
	if it.Err == nil || it.At == NextOffset || l.mu.stage.missing != nil {
		return
	}
	if _, isBelow := errors.AsType[*OffsetMismatchError](it.Err); !isBelow {
		l.mu.stage.missing = it.Err
	}
}

// flushWanted applies the flush policy after an append.
func (l *Log) flushWanted(c *Config, now int64) bool {
	if !c.flushesOnAppend() {
		return false
	}
	unflushed := l.end.Load() - l.flushed.Load()
	return unflushed > 0 && (c.FlushOnAppend || unflushed >= c.FlushMessages || now >= addMs(l.mu.lastFlush, c.FlushMs))
}

// stageItem takes a batch in, after the staged ones were written if it cannot go with them. Refused or stored already,
// it gets its answer at once.
func (l *Log) stageItem(c *Config, now int64, it *GroupItem) {
	h, err := checkAppend(it.Batch)
	if err != nil {
		it.Err = err
		return
	}
	st := l.mu.stage
	if it.At == NextOffset {
		h.LeaderEpoch = l.epochOf(it.Options)
	}
	alone := h.IsControl() || l.startsEpoch(h.LeaderEpoch) || l.mu.stamps.source != nil || c.monotonic()
	if alone || len(st.batches) == stageBatches || st.bytes+int64(h.Size()) > stageBytes {
		l.writeStaged(c)
	}
	b := staged{header: h, item: it, stamp: -1}
	if err := b.readControl(); err != nil {
		it.Err = err
		return
	}
	if err := l.place(c, now, &b); err != nil {
		it.Err = err
		return
	}
	if err := l.admit(&b); err != nil || it.Result.Duplicate {
		it.Err = err
		if it.Result.Duplicate && it.Result.LastOffset >= l.end.Load() {
			l.restage(c, now, it)
		}
		return
	}
	l.stageBatch(c, now, &b)
	if alone {
		l.writeStaged(c)
	}
}

// restage takes a batch in again whose first copy is staged, and not in the log for sure.
func (l *Log) restage(c *Config, now int64, it *GroupItem) {
	l.writeStaged(c)
	it.Result, it.Err = Appended{}, nil
	l.stageItem(c, now, it)
}

// place assigns the offset and starts a new segment if the batch needs one. A refused batch changes nothing.
func (l *Log) place(c *Config, now int64, b *staged) error {
	h, it := &b.header, b.item
	for {
		if err := l.writable(); err != nil {
			return err
		}
		if err := l.settle(); err != nil {
			return err
		}
		st := l.mu.stage
		end := l.end.Load()
		if len(st.batches) > 0 {
			end = st.end
		}
		h.BaseOffset = max(end, l.mu.frontier)
		if it.At != NextOffset {
			if it.At < h.BaseOffset {
				return &OffsetMismatchError{Expected: h.BaseOffset, Actual: it.At}
			}
			if st.missing != nil {
				return st.missing
			}
			h.BaseOffset = it.At
		}
		if h.BaseOffset >= math.MaxInt64-int64(h.LastOffsetDelta) {
			return &ArgumentError{Argument: "base offset", Value: h.BaseOffset, Reason: "leaves no room for the batch"}
		}
		if l.contiguous && h.BaseOffset > end {
			if err := l.allowGapBefore(h.BaseOffset); err != nil {
				return err
			}
		}
		roll, err := l.mustRoll(c, now, h)
		if err != nil || !roll {
			return err
		}
		if len(st.batches) > 0 {
			l.writeStaged(c) // and look again, since the log end may not be what it was going to be
			continue
		}
		// A batch that is refused must not roll, so its producer is asked before.
		if err := l.admit(b); err != nil || it.Result.Duplicate {
			return err
		}
		return l.rollLocked(h.BaseOffset)
	}
}

// admit decides whether a batch may be appended.
func (l *Log) admit(b *staged) error {
	if err := l.checkCommitStamp(b); err != nil {
		return err
	}
	if err := l.admitProducer(b); err != nil || b.item.Result.Duplicate {
		return err
	}
	return l.checkSchedule(b)
}

// admitProducer checks the producer of a batch, or the coordinator of a marker. A duplicate gets the first copy's offsets as its
// result.
func (l *Log) admitProducer(b *staged) error {
	h, it := &b.header, b.item
	if !h.HasProducer() {
		return nil
	}
	if h.IsControl() {
		if !b.marker || it.Options.Origin == Replication {
			return nil
		}
		l.producers.Lock()
		defer l.producers.Unlock()
		return l.producers.state.CheckMarker(h, b.control, it.Options.EpochBumped)
	}
	stored, duplicate, err := l.checkProducer(h, it.Options.Origin)
	if it.Options.Verify && !duplicate {
		err = cmp.Or(l.CheckTransactionalAppend(*h, it.Options.Guard), err)
	}
	if err != nil || !duplicate {
		return err
	}
	it.Result = Appended{BaseOffset: stored.FirstOffset(), LastOffset: stored.LastOffset, AppendTime: -1, Duplicate: true}
	if l.config.Load().LogAppendTime {
		it.Result.AppendTime = stored.Timestamp
	}
	return nil
}

// stageBatch patches the header and queues the bytes.
func (l *Log) stageBatch(c *Config, now int64, b *staged) {
	st, h, it := l.mu.stage, &b.header, b.item
	if c.LogAppendTime && it.At == NextOffset {
		b.stamp = now
	}
	var header, payload []byte = it.Batch, nil
	if it.Verbatim {
		header, payload = st.header(len(st.batches))[:], it.Batch.Payload()
		copy(header, it.Batch)
	}
	patch(header, it.Batch.Payload(), h, b.stamp)
	if err := l.enterProducer(b); err != nil {
		it.Err = err
		return
	}
	st.queue(header, payload)
	st.batches = append(st.batches, *b)
	st.bytes += int64(h.Size())
	st.end = h.NextOffset()
}

// readControl decodes the record of a control batch.
func (b *staged) readControl() error {
	if !b.header.IsControl() {
		return nil
	}
	control, found, err := b.item.Batch.Control()
	if err != nil {
		return &BatchError{Offset: -1, Err: err}
	}
	b.control, b.marker = control, found && control.EndsTransaction()
	return nil
}

// enterProducer updates the producer state with the batch, which can be undone.
func (l *Log) enterProducer(b *staged) (err error) {
	if !b.header.HasProducer() {
		return nil
	}
	l.producers.Lock()
	defer l.producers.Unlock()
	switch {
	case b.marker:
		b.done, b.closed, b.undo = l.producers.state.AppendMarker(&b.header, b.control)
	case !b.header.IsControl():
		b.undo, err = l.producers.state.Append(&b.header)
	}
	return err
}

// writeStaged writes the staged batches in one go and answers their items.
func (l *Log) writeStaged(c *Config) {
	st := l.mu.stage
	if len(st.batches) == 0 {
		return
	}
	err := l.commitStaged(c)
	for i := range st.batches {
		b := &st.batches[i]
		if err != nil {
			b.item.Err = err
			l.noteMissing(b.item)
			continue
		}
		b.item.Result = Appended{BaseOffset: b.header.BaseOffset, LastOffset: b.header.LastOffset(), AppendTime: b.stamp}
	}
	st.clear()
}

// commitStaged makes the staged batches part of the log, or leaves everything as it was.
func (l *Log) commitStaged(c *Config) error {
	st := l.mu.stage
	active := l.view.Load().active()
	held := l.mu.tail.handle != nil
	before, err := l.markAppend(active)
	if err == nil {
		err = l.mu.tail.hold(active)
	}
	written := false
	if err == nil {
		l.noteMade(active)
		err = l.prepareWrite(c, active)
	}
	var stamped []stamps.Entry
	if err == nil && l.mu.stamps.source != nil {
		stamped, err = l.writeStamps(&st.batches[0]) // the only one
	}
	if err == nil {
		err = l.writeBuffers(c, active)
		written = err == nil
	}
	if written {
		err = l.applyStaged(c, active)
	}
	if err == nil && l.mu.stamps.source != nil {
		err = l.finishStamps(&st.batches[0], stamped, active)
	}
	if err != nil {
		err = l.rollBack(active, before, err)
		l.dropStamps(stamped)
		if !written && deviceFailed(err) {
			l.fail(err)
		}
		if !held {
			l.mu.tail.letGo()
		}
		return err
	}
	active.dirty = true
	l.mu.fresh = false
	l.mu.hole = never
	active.size.Add(st.bytes)
	active.recordsEnd = st.end
	l.producers.Lock()
	l.producers.state.SetEnd(st.end)
	l.producers.Unlock()
	l.end.Store(st.end)
	l.writeBackAppended(active, st.bytes)
	return nil
}

// deviceFailed reports whether a write failed for another reason than a lack of room, or of descriptors, which may pass.
func deviceFailed(err error) bool {
	var failed *IOError
	return errors.As(err, &failed) && failed.Op == logerr.OpAppend && !vfs.IsNoSpace(err)
}

// writeBuffers writes what is staged at the end of the active segment.
func (l *Log) writeBuffers(c *Config, active *segment) (err error) {
	st, t, position := l.mu.stage, &l.mu.tail, active.size.Load()
	if isDone, err := l.writeToTail(c, active); isDone || err != nil {
		return err
	}
	switch {
	case len(st.buffers) == 1:
		_, err = t.file.WriteAt(st.buffers[0], position)
	case t.vector != nil:
		_, err = t.vector.WriteVectorAt(st.buffers, position)
	default:
		st.join = st.join[:0]
		for _, b := range st.buffers {
			st.join = append(st.join, b...)
		}
		_, err = t.file.WriteAt(st.join, position)
		if cap(st.join) > 2*stageBytes {
			st.join = nil
		}
	}
	if err != nil {
		return &IOError{Op: logerr.OpAppend, Path: l.view.Load().active().file.Path(), Err: err}
	}
	return nil
}

// applyStaged brings the sidecars up to what was written: first those that are files.
func (l *Log) applyStaged(c *Config, active *segment) error {
	st := l.mu.stage
	position := active.size.Load()
	for i := range st.batches {
		b := &st.batches[i]
		if b.closed && b.done.Aborted {
			if err := l.noteAborted(active, b.done.AbortedTxn); err != nil {
				return err
			}
		}
		if l.startsEpoch(b.header.LeaderEpoch) {
			if err := l.epochs.assign(b.header.LeaderEpoch, b.header.BaseOffset); err != nil {
				return err
			}
		}
		if latest, found := l.epochs.latest(); found && latest.Start == b.header.BaseOffset && b.header.LeaderEpoch < 0 {
			l.beyondRecords.Store(true) // the epoch was assigned, and its first batch does not carry it
		}
		if position == 0 {
			active.firstStamp = b.header.MaxTimestamp
		}
		if err := active.indexBatch(&b.header, position, c.IndexIntervalBytes); err != nil {
			return err
		}
		position += int64(b.header.Size())
	}
	return nil
}

// noteAborted adds to the transaction index, whose first entry makes its file.
func (l *Log) noteAborted(active *segment, t AbortedTxn) error {
	there, err := active.txns.Exists()
	if err != nil {
		return err
	}
	err = active.txns.Append(t)
	if !there {
		l.names.changed.Add(1)
	}
	return err
}

// appendMark is what an append that fails is rolled back to.
type appendMark struct {
	timestamp, stampOffset int64
	unindexed              int64
	firstStamp             int64
	index, times, aborted  int
	epochs                 []EpochEntry
}

func (l *Log) markAppend(active *segment) (appendMark, error) {
	timestamp, offset, err := active.largest()
	if err != nil {
		return appendMark{}, err
	}
	m := appendMark{
		timestamp: timestamp, stampOffset: offset, unindexed: active.unindexed, firstStamp: active.firstStamp,
		epochs: l.epochs.entries(), index: active.index.Mark(), times: active.times.Mark(),
	}
	m.aborted, err = active.txns.Mark()
	return m, err
}

// rollBack undoes everything that the staged batches changed and returns cause. If that fails the log accepts no
// more appends, since what is on disk is not known.
func (l *Log) rollBack(active *segment, m appendMark, cause error) error {
	l.undoProducers()
	active.unindexed, active.firstStamp = m.unindexed, m.firstStamp
	active.max.set(m.timestamp, m.stampOffset)
	err := active.index.Rewind(m.index)
	err = errors.Join(err, active.times.Rewind(m.times), active.txns.Rewind(m.aborted), l.epochs.restore(m.epochs))
	err = errors.Join(err, l.mu.tail.cut(active))
	if err != nil {
		err = errors.Join(cause, err)
		l.fail(err)
		return err
	}
	return cause
}

// undoProducers takes the staged batches out of the producer state.
func (l *Log) undoProducers() {
	st := l.mu.stage
	l.producers.Lock()
	for i := len(st.batches) - 1; i >= 0; i-- {
		l.producers.state.Undo(st.batches[i].undo)
	}
	l.producers.Unlock()
}

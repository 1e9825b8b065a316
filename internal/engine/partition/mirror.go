package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// MirrorState says who may append to a log that began as a copy of a partition of another cluster.
type MirrorState int8

// The states of a mirrored log, in their order.
const (
	NotMirrored MirrorState = iota
	Mirroring               // only [Log.AppendMirrored] appends
	Promoting               // only [Log.EndMirroring] appends
	Promoted                // producers append
)

// Mirror is what the metadata says about a mirrored log. The zero value is an ordinary log.
type Mirror struct {
	Name  string
	State MirrorState
	// FirstEpoch is the lowest leader epoch of this cluster. Lower ones are the source's, and no batch here has them.
	FirstEpoch int32
	// End is the first offset that producers of this cluster got, once the log is [Promoted].
	End int64
}

func (m Mirror) readOnly() bool { return m.State == Mirroring || m.State == Promoting }

// refusal is the answer to a producer, or nil.
func (m Mirror) refusal() error {
	if m.readOnly() {
		return &MirroredError{Mirror: m.Name}
	}
	return nil
}

// MirroredError refuses a producer of a mirrored topic. Nothing was appended.
type MirroredError struct{ Mirror string }

func (e *MirroredError) Error() string {
	return fmt.Sprintf("the topic is read-only while mirror %q copies it: write to its source, or run 'tidemark mirror promote %s'",
		e.Mirror, e.Mirror)
}

// Is reports that a MirroredError matches [ErrPolicy].
func (e *MirroredError) Is(target error) bool { return target == ErrPolicy }

// ErrMirrorMoved says that the log's end or its [MirrorState] is not what the caller assumed.
var ErrMirrorMoved = errors.New("the mirrored log has changed in the meantime")

// RaiseLeaderEpoch begins a later leader epoch in the only copy of a partition; a replica has [Replica.SetRole]. An epoch that
// is not later changes nothing. Errors match [ErrStorage].
func (l *Log) RaiseLeaderEpoch(epoch int32) error {
	l.appending.Lock()
	defer l.appending.Unlock()
	if epoch <= l.epoch.Load() {
		return nil
	}
	if err := l.disk.store.AssignEpoch(epoch, l.disk.store.LogEnd()); err != nil {
		return l.storageError("write the leader epoch", err, true)
	}
	l.epoch.Store(epoch)
	return nil
}

// MirrorPosition is the end of a mirrored log in one leader epoch of this cluster.
type MirrorPosition struct {
	LeaderEpoch int32
	LogEnd      int64
}

// checkMirrorLocked returns an error unless this node leads the log at the position, in the given state.
func (l *Log) checkMirrorLocked(at MirrorPosition, state MirrorState) error {
	if err := cmp.Or(l.refusal(), l.Replica().admit(-1)); err != nil {
		return err
	}
	m := l.mirror()
	if m.State != state || at.LeaderEpoch < m.FirstEpoch || at != (MirrorPosition{l.epoch.Load(), l.Offsets().LogEnd}) {
		return ErrMirrorMoved
	}
	return nil
}

// StartMirrorAt durably deletes all records of a log, and makes it begin at an offset above its end. It returns the errors of
// [Log.AppendMirrored].
func (l *Log) StartMirrorAt(at MirrorPosition, offset int64) error {
	defer l.moved()
	l.appending.Lock()
	defer l.appending.Unlock()
	if err := l.checkMirrorLocked(at, Mirroring); err != nil {
		return err
	}
	if !l.OnDisk() {
		markers := l.closingMarkers(at, l.backend.Producers(), func(int64) bool { return false })
		if int64(len(markers)) > offset-at.LogEnd {
			return fmt.Errorf("%w: %d transactions are open", ErrInvalidTxnState, len(markers))
		}
		return l.copier.StartMirrorAt(offset, markers)
	}
	err := l.disk.cutLocked(func(files *kafkalog.Log) error {
		return errors.Join(files.ResetTo(offset), files.AssignEpoch(at.LeaderEpoch, offset))
	})
	if err == nil {
		l.disk.stored(offset)
	}
	return err
}

// AppendMirrored appends verified batches of the source at their own offsets, which rise from at.LogEnd on. It writes the leader
// epoch into them, which replication relies on and the checksum does not cover, and keeps no reference. It blocks, and its result
// completes, as [Log.Append] does with acks=all. After an error a prefix of the batches may be in the log. Errors:
// [ErrMirrorMoved], [ErrNotEnoughReplicas], [ErrInvalidTxnState], [ErrStorage], [ErrNotLeader], [ErrClosed], [ErrDeleted].
func (l *Log) AppendMirrored(ctx context.Context, at MirrorPosition, batches []batch.Batch) (*Append, error) {
	size, records := 0, int32(0)
	for _, b := range batches {
		size += len(b)
		records += b.Count()
	}
	if err := l.checkRoom(size, false); err != nil {
		return nil, err
	}
	var held shares
	if l.OnDisk() {
		var err error
		if held, err = l.disk.admit(ctx, int64(size), l.settings.Load().mode); err != nil {
			return nil, err
		}
	}
	a, err := l.writeMirrored(ctx, at, Mirroring, batches, held)
	if err == nil {
		l.events.Appended(Appended{Topic: l.topic, Partition: l.index, Records: records, Bytes: size})
	}
	return a, err
}

// writeMirrored is [Log.write] for batches that have their offsets.
func (l *Log) writeMirrored(ctx context.Context, at MirrorPosition, state MirrorState, batches []batch.Batch, held shares) (_ *Append, err error) {
	if !l.OnDisk() {
		return l.copyMirrored(ctx, at, state, batches)
	}
	defer func() {
		if final(err) {
			l.disk.wakeFailed()
		}
		l.disk.syncer.start()
		l.moved()
	}()
	l.appending.Lock()
	defer l.appending.Unlock()
	defer func() { l.disk.syncer.release(held) }()
	if err := l.checkMirrorLocked(at, state); err != nil {
		return nil, err
	}
	items := make([]kafkalog.GroupItem, len(batches))
	options := kafkalog.AppendOptions{Origin: kafkalog.Replication, Queue: l.settings.Load().queues()}
	for i, b := range batches {
		b.SetLeaderEpoch(at.LeaderEpoch)
		items[i] = kafkalog.GroupItem{Batch: b, At: b.BaseOffset(), Options: options}
	}
	l.disk.files().AppendGroup(items)
	a := &Append{BaseOffset: at.LogEnd, LastOffset: l.disk.store.LogEnd() - 1, AppendTime: -1, LogStart: l.disk.store.LogStart()}
	for i, item := range items {
		if item.Err != nil {
			return nil, l.disk.appendError(item.Err)
		}
		l.disk.noteAppend(item.Batch)
		if l.disk.coveredLocked(item.Result.LastOffset, l.settings.Load()) {
			continue
		}
		var share shares
		if i == len(items)-1 {
			share = held
		}
		if a.round, err = l.disk.syncer.join(int64(len(item.Batch)), share); err != nil {
			return nil, err
		}
		if share == held {
			held = shares{} // the round releases them
		}
	}
	return l.disk.replica.replicate(a, -1), nil
}

func (l *Log) copyMirrored(ctx context.Context, at MirrorPosition, state MirrorState, batches []batch.Batch) (*Append, error) {
	l.appending.Lock()
	defer l.appending.Unlock()
	if err := l.checkMirrorLocked(at, state); err != nil {
		return nil, err
	}
	for _, b := range batches {
		b.SetLeaderEpoch(at.LeaderEpoch)
	}
	pending, err := l.copier.AppendMirrored(ctx, batches)
	if err != nil {
		return nil, err
	}
	now := l.Offsets()
	return &Append{BaseOffset: at.LogEnd, LastOffset: now.LogEnd - 1, AppendTime: -1, LogStart: now.LogStart, Pending: pending}, nil
}

// LastBatch returns a copy of the batch that holds the offset before end, durable or not, or nil if the log no longer has
// one. It may wait for the tier. It returns the errors of [Log.Read].
func (l *Log) LastBatch(ctx context.Context, end int64) (batch.Batch, error) {
	if end <= l.Offsets().LogStart {
		return nil, nil
	}
	if !l.OnDisk() {
		return l.copier.LastBatch(ctx, end)
	}
	records, _, err := l.backend.Read(ctx, end-1, end, ReadUncommitted, 1)
	if err != nil {
		return nil, err
	}
	defer records.Release()
	data, err := records.AppendTo(nil)
	if err != nil || len(data) == 0 {
		return nil, err
	}
	b, _, err := batch.Next(data)
	return b, err
}

// EndMirroring prepares a [Promoting] log for producers, and returns its end once all of it is committed. It aborts the open
// transactions of the source, and clears the state of each producer whose id mayCollide with one of this cluster. Both are done with
// abort markers, so that replicas and recovery agree. It may be repeated. It returns the errors of [Log.AppendMirrored].
func (l *Log) EndMirroring(ctx context.Context, mayCollide func(producerID int64) bool) (end int64, err error) {
	l.appending.Lock()
	at := MirrorPosition{LeaderEpoch: l.epoch.Load(), LogEnd: l.Offsets().LogEnd}
	producers := l.backend.Producers()
	l.appending.Unlock()

	markers := l.closingMarkers(at, producers, mayCollide)
	if _, err := l.writeMirrored(ctx, at, Promoting, markers, shares{}); err != nil {
		return 0, err
	}
	end = at.LogEnd + int64(len(markers))
	w := NewWaker()
	l.Watch(w)
	defer l.Unwatch(w)
	for l.Offsets().HighWatermark < end && l.LeadsIn(at.LeaderEpoch) {
		select {
		case <-w.C():
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
	if !l.LeadsIn(at.LeaderEpoch) {
		return 0, ErrNotLeader
	}
	return end, nil
}

// closingMarkers returns the abort markers of [closingEpochs], to be appended at a position.
func (l *Log) closingMarkers(at MirrorPosition, producers []Producer, reset func(producerID int64) bool) (markers []batch.Batch) {
	for _, p := range producers {
		for _, epoch := range closingEpochs(p, reset(p.ID)) {
			b := batch.EndMarker(batch.EndMarkerOptions{ProducerID: p.ID, ProducerEpoch: epoch, Timestamp: l.now().UnixMilli()})
			b.SetBaseOffset(at.LogEnd + int64(len(markers)))
			b.SetLeaderEpoch(at.LeaderEpoch)
			markers = append(markers, b)
		}
	}
	return markers
}

// closingEpochs returns the producer epochs of the abort markers that a producer of the source needs. A marker of another epoch
// drops the sequences, and after one of epoch 0 and coordinator epoch 0 nobody is fenced.
func closingEpochs(p Producer, reset bool) []int16 {
	open := p.TxnStart >= 0
	switch {
	case !reset && open:
		return []int16{p.Epoch}
	case !reset:
		return nil
	case p.Epoch == 0 && p.LastSequence >= 0:
		return []int16{1, 0}
	case p.Epoch != 0 || p.CoordinatorEpoch > 0 || open:
		return []int16{0}
	}
	return nil
}

// sourceEpochEnd answers a client that asks where a leader epoch of the source ended: all that was mirrored counts as of that epoch.
func (l *Log) sourceEpochEnd(requested int32) (end int64, ok bool) {
	m := l.mirror()
	switch {
	case requested < 0 || requested >= m.FirstEpoch:
		return 0, false
	case m.State == Promoted:
		return m.End, true
	}
	return l.Offsets().LogEnd, true
}

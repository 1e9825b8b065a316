package grouphost

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/records"
	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharegroup"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/service/group/statetopic"
)

// So that committed offsets on disk outlive the disks, the leader of each such partition of the offsets topic
// attaches them to the catalog in the object store, and a shard takes back what a recovery found there before it loads.
// Members of groups are not kept: they join again.
const (
	backupInterval = 20 * time.Second
	lastBackupTime = 2 * time.Second
	watermarkWait  = time.Second // for all partitions of a backup together
	backupVersion  = 1
)

// Backups is where committed offsets are saved.
type Backups interface {
	// InUse reports whether the cluster keeps anything in an object store.
	InUse() bool
	// Attach is [storecatalog.Keeper.Attach].
	Attach(ctx context.Context, node int32, owned *meta.State, values map[string][]byte) error
}

// savedOffsets is the attachment of one partition, as JSON: the current records in the order of the log.
type savedOffsets struct {
	Version int           `json:"v"`
	Records []savedRecord `json:"records"`
}

type savedRecord struct {
	Key   []byte `json:"k"`
	Value []byte `json:"v"`

	offset int64
}

func attachmentName(partition int32) string { return fmt.Sprintf("offsets-%d", partition) }

// offsetTable is the offsets that a partition holds up to a position in its log.
type offsetTable struct {
	epoch    int32
	next     int64
	firstEnd int64 // the log end when the table was begun
	unsaved  bool
	current  map[string]savedRecord
	pending  map[int64][]savedRecord // by the producer of an open transaction
}

func newOffsetTable(epoch int32) *offsetTable {
	return &offsetTable{epoch: epoch, current: map[string]savedRecord{}, pending: map[int64][]savedRecord{}}
}

func (t *offsetTable) replay(e runner.Entry) error {
	if e.Marker != runner.NoMarker {
		if e.Marker == runner.CommitMarker {
			t.put(t.pending[e.ProducerID]...)
		}
		delete(t.pending, e.ProducerID)
		return nil
	}
	if !isPosition(e) {
		return nil
	}
	r := savedRecord{Key: bytes.Clone(e.Key), Value: bytes.Clone(e.Value), offset: e.Offset}
	if e.ProducerID >= 0 {
		t.pending[e.ProducerID] = append(t.pending[e.ProducerID], r)
		return nil
	}
	if r.Value == nil { // a deletion also cancels what open transactions hold
		for producer, held := range t.pending {
			t.pending[producer] = slices.DeleteFunc(held, func(other savedRecord) bool { return bytes.Equal(other.Key, r.Key) })
		}
	}
	t.put(r)
	return nil
}

func (t *offsetTable) put(all ...savedRecord) {
	for _, r := range all {
		t.unsaved = true
		switch {
		case t.current[string(r.Key)].offset > r.offset:
		case r.Value == nil:
			delete(t.current, string(r.Key))
		default:
			t.current[string(r.Key)] = r
		}
	}
}

// isPosition reports whether a record says how far a group has read.
func isPosition(e runner.Entry) bool {
	decoded, _ := records.Decode(e.Key, e.Value) // the shard reports what cannot be read
	switch r := decoded.(type) {
	case coordinator.OffsetRecord:
		return true
	case coordinator.ShareRecord:
		return r.Kind != sharegroup.MemberKind
	}
	return false
}

func (t *offsetTable) encode() ([]byte, error) {
	inOrder := slices.SortedFunc(maps.Values(t.current), func(a, b savedRecord) int { return cmp.Compare(a.offset, b.offset) })
	return json.Marshal(savedOffsets{Version: backupVersion, Records: inOrder})
}

// keepBackups saves the offsets that have changed, periodically and once more when life ends.
func (h *Host) keepBackups(life context.Context) {
	tables := map[int32]*offsetTable{}
	for backoff.Sleep(life, backupInterval) == nil {
		err := h.backUp(life, tables)
		h.config.Env.Failures.Report(failing.Task{Kind: failing.Upload, Part: "committed offsets"}, backupInterval, err)
		if err != nil && life.Err() == nil {
			h.config.Env.Log.Warn("committed offsets were not saved in the object store; retrying", "error", err)
		}
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(life), lastBackupTime)
	defer cancel()
	_ = h.backUp(last, tables) // the previous backup is recent
}

// backUp saves all partitions whose offsets have changed in one call, so that its cost does not depend on their number.
func (h *Host) backUp(ctx context.Context, tables map[int32]*offsetTable) error {
	if !h.config.Backups.InUse() {
		return nil
	}
	failed := h.catchUp(ctx, tables)
	owned := h.config.Meta.View()
	values := map[string][]byte{}
	var saved []*offsetTable
	for partition, t := range tables {
		if !t.unsaved || t.next < t.firstEnd { // a new leader's high watermark may be behind the last backup
			continue
		}
		// An epoch that this node led both before and after it took the view is the view's.
		if log, err := h.topic.Open(partition); err != nil || log.LeaderEpoch() != t.epoch {
			continue
		}
		value, err := t.encode()
		if err != nil {
			return errors.Join(failed, err)
		}
		values[attachmentName(partition)] = value
		saved = append(saved, t)
	}
	if len(saved) == 0 {
		return failed
	}
	if err := h.config.Backups.Attach(ctx, h.config.Env.NodeID, owned, values); err != nil {
		return errors.Join(failed, err)
	}
	for _, t := range saved {
		t.unsaved = false
	}
	return failed
}

// catchUp leaves a table for each partition on disk that this node leads, with what is committed now.
func (h *Host) catchUp(ctx context.Context, tables map[int32]*offsetTable) (failed error) {
	briefly, cancel := context.WithTimeout(ctx, watermarkWait)
	defer cancel()
	for partition := range h.topic.Partitions() {
		log, err := h.topic.Open(partition)
		if err != nil || !log.OnDisk() || storecatalog.Recovered(h.config.Meta.View(), attachmentName(partition)) != nil {
			delete(tables, partition)
			continue
		}
		t := tables[partition]
		if t == nil || t.epoch != log.LeaderEpoch() {
			t = newOffsetTable(log.LeaderEpoch())
			t.firstEnd = log.End()
			tables[partition] = t
			_ = log.AwaitCommitted(briefly) // otherwise a later backup has the partition
		}
		t.next, err = log.ReplayFrom(ctx, t.next, t.replay)
		if err != nil {
			delete(tables, partition)
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

// recoveringLog is a partition of the offsets topic that takes back recovered offsets before it is read.
type recoveringLog struct {
	statetopic.Log
	meta *meta.Log
	name string
}

// Empty implements [runner.Log].
func (l recoveringLog) Empty() bool {
	return l.Log.Empty() && storecatalog.Recovered(l.meta.View(), l.name) == nil
}

// Replay implements [runner.Log].
func (l recoveringLog) Replay(ctx context.Context, visit func(runner.Entry) error) error {
	if value := storecatalog.Recovered(l.meta.View(), l.name); value != nil {
		if err := l.restore(ctx, value); err != nil {
			return fmt.Errorf("restoring the offsets that were saved in the object store: %w", err)
		}
	}
	return l.Log.Replay(ctx, visit)
}

// restore appends the saved positions that the log lacks. So a log that has survived wins, and a restore can be repeated.
func (l recoveringLog) restore(ctx context.Context, value []byte) error {
	var saved savedOffsets
	if err := json.Unmarshal(value, &saved); err != nil {
		return err
	}
	if saved.Version != backupVersion {
		return fmt.Errorf("they have version %d, and this build reads version %d", saved.Version, backupVersion)
	}
	missing, err := saved.missingFrom(func(visit func(runner.Entry) error) error { return l.Log.Replay(ctx, visit) })
	if err != nil {
		return err
	}
	if !l.OnDisk() { // a log that has moved to the object store lost nothing
		missing = nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	const recordsPerBatch = 200
	for batch := range slices.Chunk(missing, recordsPerBatch) {
		if err := l.appendDurably(ctx, batch); err != nil {
			return err
		}
	}
	_, err = l.meta.Propose(ctx, storecatalog.Forget(l.meta.View(), l.name)...)
	return err
}

// missingFrom returns the saved records to append to a log. Each position comes whole from one of the two: that of a share group has
// several records, and a mixture of two times would count records as finished that were never delivered. A log whose records of a
// position are all among the saved ones is the result of a restore that was interrupted, or loses nothing by getting the rest.
func (s savedOffsets) missingFrom(replay func(visit func(runner.Entry) error) error) (missing []runner.KeyValue, _ error) {
	values := map[string][]byte{}
	for _, r := range s.Records {
		values[string(r.Key)] = r.Value
	}
	present, survived := map[string]bool{}, map[string]bool{}
	err := replay(func(e runner.Entry) error {
		present[string(e.Key)] = true
		if saved, isSaved := values[string(e.Key)]; !isSaved || !bytes.Equal(saved, e.Value) {
			survived[positionOf(e.Key)] = true
		}
		return nil
	})
	for _, r := range s.Records {
		if !present[string(r.Key)] && !survived[positionOf(r.Key)] {
			missing = append(missing, runner.KeyValue{Key: r.Key, Value: r.Value})
		}
	}
	return missing, err
}

// positionOf returns a text that the keys of all records of one position share.
func positionOf(key []byte) string {
	decoded, _ := records.Decode(key, nil) // the shard reports what cannot be read
	if r, isShare := decoded.(coordinator.ShareRecord); isShare && r.Kind >= sharegroup.PageKind {
		key, _, _ = records.Encode(coordinator.ShareRecord{ // it was decoded from the same fields
			Group: r.Group, Kind: sharegroup.PositionKind, Partition: r.Partition,
		})
	}
	return string(key)
}

func (l recoveringLog) appendDurably(ctx context.Context, batch []runner.KeyValue) error {
	pending, err := l.AppendAtomic(ctx, l.meta.View().ClockMs(), batch, nil)
	if err != nil {
		return err
	}
	select {
	case <-pending.Done():
		return pending.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

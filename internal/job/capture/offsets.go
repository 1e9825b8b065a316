package capture

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// No write spans buckets, so the tables often end within a transaction. But rounds end at a commit unless a transaction is too large,
// and the offsets of the buckets after such a round are a state of the source. SQL reads at those. The owner has the newest in memory,
// and saves them with its progress for the times when it cannot be asked.

// ownerTimeout is how long a query waits for the owner of a capture, before it takes the saved offsets.
const ownerTimeout = 2 * time.Second

// commitOffsets has the end of each table's buckets after one commit of the source. It is not changed once it is shared.
type commitOffsets map[meta.TableID][]int64

// reached is what a session has stored up to a commit. Its maps are not changed once they are shared.
type reached struct {
	offsets commitOffsets
	// isComplete has the tables that have every change up to their offsets.
	isComplete map[meta.TableID]bool
}

// latestOffsets has what the sessions of this node have reached, by the slot of their capture.
type latestOffsets struct {
	mu     sync.Mutex
	bySlot map[string]reached
}

func (l *latestOffsets) get(slot string) reached {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bySlot[slot]
}

func (l *latestOffsets) set(slot string, r reached) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bySlot == nil {
		l.bySlot = map[string]reached{}
	}
	l.bySlot[slot] = r
}

// offsetTracker measures where the buckets end after the rounds of a session. Only the session's goroutine calls its methods.
type offsetTracker struct {
	def     *definition
	log     *slog.Logger
	service *tableservice.Service
	tables  *tableSet
	latest  *latestOffsets

	// isCurrent is set once every table was measured. From then on, only the written ones can have other offsets.
	isCurrent bool
	written   map[meta.TableID]bool
}

// invalidate makes the next round at a commit measure every table.
func (o *offsetTracker) invalidate() { o.isCurrent = false }

// planMeasuring takes the writes of a round that is about to start. If the round ends at a commit and any offset may have changed,
// it returns what must run after them, and before the next round.
func (o *offsetTracker) planMeasuring(writes []*tableWrite, at *streamPosition) func(context.Context) error {
	for _, w := range writes {
		o.written[w.target.table.ID] = true
	}
	if at.isInTransaction || !at.isVerified() || (o.isCurrent && len(o.written) == 0) {
		return nil
	}
	before, isComplete := o.latest.get(o.def.Slot).offsets, o.completeTables()
	offsets := commitOffsets{}
	var measured []meta.BucketID
	for _, t := range o.tables.byName {
		if t.target == nil { // it does not change, and a fault of its buckets must not hold up the others
			continue
		}
		stored := t.target.table
		if known := before[stored.ID]; o.isCurrent && !o.written[stored.ID] && known != nil {
			offsets[stored.ID] = known
			continue
		}
		offsets[stored.ID] = make([]int64, stored.Buckets)
		for bucket := range stored.Buckets {
			measured = append(measured, meta.BucketID{Table: stored.ID, Partition: meta.NoPartition, Bucket: bucket})
		}
	}
	o.isCurrent = true
	clear(o.written)
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
		defer cancel()
		err := concurrently(o.log, len(measured), func(i int) error {
			id := measured[i]
			state, err := o.service.Buckets.BucketState(ctx, tableservice.WireBucket(id)) // this node's metadata may be behind
			offsets[id.Table][id.Bucket] = state.HighWatermark
			return err
		})
		if err == nil {
			o.latest.set(o.def.Slot, reached{offsets: offsets, isComplete: isComplete})
		}
		return err
	}
}

// completeTables returns those that take the stream's changes, and are neither copied nor repaired.
func (o *offsetTracker) completeTables() map[meta.TableID]bool {
	isComplete := map[meta.TableID]bool{}
	for _, t := range o.tables.byName {
		if t.target != nil && (t.Repair == nil || t.Repair.Kind == verifying) {
			isComplete[t.target.table.ID] = true
		}
	}
	return isComplete
}

// save adds the latest offsets to a command, if they have changed. No round may be running.
func (o *offsetTracker) save(view *meta.State, command *meta.ChangeTables) {
	offsets := o.latest.get(o.def.Slot).offsets
	if offsets == nil {
		return
	}
	o.latest.set(o.def.Slot, reached{offsets: offsets, isComplete: o.completeTables()}) // a repair can end without a round
	saveOffsets(view, o.def.Name, offsets, command)
}

// Offsets implements [tableservice.CaptureOffsetsFunc].
func (s *Service) Offsets(ctx context.Context, tables []*tablecatalog.Table, isForwarded bool) (tableservice.CaptureOffsets, error) {
	result := tableservice.CaptureOffsets{Problems: map[string]tableservice.Problem{}}
	result.Tables = map[string][]protocol.BucketOffset{}
	byCapture := map[string][]*tablecatalog.Table{}
	for _, t := range tables {
		name, err := s.FillerOf(t)
		if err != nil {
			return result, err
		}
		if name != "" {
			byCapture[name] = append(byCapture[name], t)
			result.Problems[t.Name] = outOfStep(name, t.Name)
		}
	}
	for name, tables := range byCapture {
		if !isForwarded && s.askOwner(ctx, name, tables, &result) {
			continue
		}
		if err := s.addOffsets(name, tables, &result); err != nil {
			return result, err
		}
	}
	return result, nil
}

// askOwner adds to result what another node knows, and reports whether that has answered.
func (s *Service) askOwner(ctx context.Context, name string, tables []*tablecatalog.Table, result *tableservice.CaptureOffsets) bool {
	owner := s.o.Owner(s.o.Meta.View(), name)
	nodes := s.o.Tables.Nodes.OtherNodes()
	at := slices.IndexFunc(nodes, func(node protocol.Node) bool { return node.ID == owner })
	if at < 0 {
		return false
	}
	request := flightrpc.OnTables{Forwarded: true}
	for _, t := range tables {
		request.Names = append(request.Names, t.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, ownerTimeout)
	defer cancel()
	var answer tableservice.CaptureOffsets
	if s.o.Tables.Nodes.CallNode(ctx, nodes[at], flightrpc.ActionCaptureOffsets, request, &answer) != nil {
		return false
	}
	maps.Copy(result.Tables, answer.Tables)
	result.OutOfStep = append(result.OutOfStep, answer.OutOfStep...)
	return true
}

// addOffsets adds the later of the saved offsets and this node's own. Offsets only rise, so that one has the higher for each bucket.
func (s *Service) addOffsets(name string, tables []*tablecatalog.Table, result *tableservice.CaptureOffsets) error {
	view := s.o.Meta.View()
	d, err := loadDefinition(view, name)
	if err != nil {
		return err
	}
	saved, err := loadOffsets(view, name)
	if err != nil {
		return err
	}
	own := s.latest.get(d.Slot)
	isOwner := own.offsets != nil && s.o.Owner(view, name) == s.o.NodeID
	for _, t := range tables {
		at := make([]protocol.BucketOffset, t.Buckets)
		for _, offsets := range [][]int64{saved[t.ID], own.offsets[t.ID]} {
			if len(offsets) != len(at) { // the table is new
				continue
			}
			for bucket, offset := range offsets {
				at[bucket].Bucket = protocol.Bucket{Table: uint64(t.ID), Bucket: int32(bucket)}
				at[bucket].Offset = max(at[bucket].Offset, offset)
			}
			result.Tables[t.Name] = at
		}
		if result.Tables[t.Name] != nil && (!isOwner || own.isComplete[t.ID]) {
			continue
		}
		var state tableState
		if _, err := jobrecord.Read(view, tablesPrefix(name)+t.Name, &state); err != nil {
			return err
		}
		if state.Stopped == "" { // which has a warning of its own
			result.OutOfStep = append(result.OutOfStep, t.Name)
		}
	}
	return nil
}

package grouphost

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// machine carries out the outputs of one txn.Shard.
type machine struct {
	host  *TxnHost
	shard *runner.Shard
	state *txn.Shard

	interrupted map[string]txn.Producer // by transactional id; see [TxnHost.mayHaveLostRecords]
}

func (h *TxnHost) newMachine(s *runner.Shard) runner.Machine {
	return &machine{host: h, shard: s, interrupted: map[string]txn.Producer{}, state: txn.NewShard(txn.Config{
		NewProducerID: h.newProducerID,
		MaxTimeoutMs:  int32(min(cmp.Or(h.options.MaxTimeout, DefaultTxnMaxTimeout).Milliseconds(), math.MaxInt32)),
		ExpirationMs:  cmp.Or(h.options.IDExpiration, DefaultTxnIDExpiration).Milliseconds(),
	})}
}

// producerIDTimeout bounds how long a shard stands still when the node needs a new block of ids.
const producerIDTimeout = 2 * time.Second

func (h *TxnHost) newProducerID() (int64, error) {
	ctx, cancel := context.WithTimeout(h.options.Env.Life, producerIDTimeout)
	defer cancel()
	id, err := h.options.NewProducerID(ctx)
	if err != nil {
		h.options.Env.Log.Warn("no producer id could be allocated", "error", err)
		return -1, coordinator.ErrNotAvailable
	}
	return id, nil
}

// Replay implements runner.Machine.
func (m *machine) Replay(e runner.Entry) error {
	if e.Marker != runner.NoMarker {
		return nil
	}
	r, err := txn.Decode(e.Key, e.Value)
	if err != nil {
		return err
	}
	m.state.Replay(r)
	m.host.shortened.noteOutcome(r.State)
	delete(m.interrupted, r.ID)
	if m.host.mayHaveLostRecords(r.State) {
		m.interrupted[r.ID] = r.State.Producer
	}
	return nil
}

// Loaded implements runner.Machine.
func (m *machine) Loaded(now int64) {
	m.state.SetSkew(m.shard.Skew())
	m.state.Loaded(now)
}

// Next implements runner.Machine.
func (m *machine) Next() (int64, bool) { return m.state.Next() }

// Len implements runner.Machine.
func (m *machine) Len() int { return m.state.Len() }

// Handle implements runner.Machine.
func (m *machine) Handle(now int64, t coordinator.Ticket, r runner.Request) {
	m.state.SetSkew(m.shard.Skew())
	if !m.abortInterrupted(now) {
		return
	}
	if add, isAdd := r.(*txn.Add); isAdd && m.host.shortened.blocks(add) {
		m.shard.Reply(coordinator.Reply{To: t, Answer: add.Refuse(txn.ErrConcurrent)})
		return
	}
	out := m.state.Handle(now, t, r.(txn.Request))
	m.apply(out)
	// The end of a transaction holds up only the requests that waited for its markers.
	if _, ended := r.(*txn.MarkersWritten); len(out.Records) > 0 && (!ended || len(out.Replies) > 1) {
		m.shard.Expedite()
	}
}

// Tick implements runner.Machine.
func (m *machine) Tick(now int64) bool {
	m.state.SetSkew(m.shard.Skew())
	if !m.abortInterrupted(now) {
		return false
	}
	out, due := m.state.Tick(now)
	m.apply(out)
	return due
}

func (m *machine) apply(out txn.Output) {
	if len(out.Records) > 0 {
		pairs := make([]runner.KeyValue, len(out.Records))
		for i, r := range out.Records {
			pairs[i].Key, pairs[i].Value = r.Encode()
		}
		if err := m.shard.Append(pairs); err != nil {
			m.shard.Fail(err)
			return
		}
	}
	m.shard.Reply(out.Replies...)
	for _, d := range out.Decisions {
		marker := partition.Marker{
			ProducerID: d.State.Producer.ID, ProducerEpoch: d.State.Producer.Epoch, EpochBumped: d.State.EpochBumped,
			CoordinatorEpoch: m.shard.Log().(runner.PartitionLog).LeaderEpoch(), Commit: d.State.Status == txn.PrepareCommit,
		}
		m.shard.Go(func(ctx context.Context) { m.complete(ctx, d, marker) })
	}
}

func (m *machine) complete(ctx context.Context, d txn.Decision, marker partition.Marker) {
	h := m.host
	outcome := h.metrics.Aborted
	switch {
	case marker.Commit:
		outcome = h.metrics.Committed
	case d.TimedOut:
		outcome = h.metrics.TimedOut
		h.options.Env.Log.Warn("transaction timed out and is aborted", "transactional_id", d.ID, "timeout_ms", d.State.TimeoutMs)
	}
	began := h.options.Env.Now()
	if h.abortEarlier(ctx, d.Record) != nil {
		return
	}
	if h.deliverMarkers(ctx, d.ID, marker, d.State.Partitions) != nil {
		return
	}
	if h.unanswered.has(h.partitionOf(d.ID), marker.CoordinatorEpoch, d.ID) {
		h.leaveEpoch(ctx, d.ID, marker.CoordinatorEpoch)
		return
	}
	outcome.Inc()
	h.metrics.MarkerSeconds.Observe(h.options.Env.Now().Sub(began).Seconds())
	m.shard.Submit(&txn.MarkersWritten{ID: txn.ID(d.ID)})
}

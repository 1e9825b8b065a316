package runner

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/records"
)

// groupMachine runs a coordinator.Shard.
type groupMachine struct {
	shard   *Shard
	groups  *coordinator.Shard
	options *Options

	// For checkpoints.
	unknown unknownRecords
	held    int64 // bytes of the last one
}

// groupRequest is a request of a group. Its records belong to the transaction, if there is one.
type groupRequest struct {
	request     coordinator.Request
	transaction *Transaction
}

// Refuse implements [Request].
func (r groupRequest) Refuse(err error) coordinator.Answer { return coordinator.Refuse(r.request, err) }

type markerRequest EndMarker

// Refuse implements [Request].
func (markerRequest) Refuse(err error) coordinator.Answer { return &coordinator.Done{Err: err} }

var errNoTransactions = errors.New("the offsets log does not support transactions")

// Replay implements [Machine].
func (m *groupMachine) Replay(e Entry) error {
	if e.Marker != NoMarker {
		m.groups.ReplayMarker(e.ProducerID, e.Marker == CommitMarker)
		return nil
	}
	r, err := records.Decode(e.Key, e.Value)
	if errors.Is(err, records.ErrUnknownType) && !m.options.Compacted {
		m.unknown.note(e)
	}
	if err == nil {
		m.groups.Replay(coordinator.Entry{At: e.Offset, Record: r, ProducerID: e.ProducerID})
	}
	return err
}

// Loaded implements [Machine].
func (m *groupMachine) Loaded(now int64) { m.groups.Loaded(now) }

// Next implements [Machine].
func (m *groupMachine) Next() (int64, bool) { return m.groups.Next() }

// Len implements [Machine].
func (m *groupMachine) Len() int { return m.groups.Len() }

// Handle implements [Machine].
func (m *groupMachine) Handle(now int64, t coordinator.Ticket, r Request) {
	m.groups.SetSkew(m.shard.Skew())
	switch r := r.(type) {
	case groupRequest:
		// Most offset commits block no consumer, and they are so frequent that every write would be expedited.
		commit, isCommit := r.request.(*coordinator.Commit)
		m.apply(m.groups.Handle(now, t, r.request), r.transaction, !isCommit || commit.Blocked)
	case markerRequest:
		m.shard.Reply(coordinator.Reply{To: t, Answer: &coordinator.Done{Err: m.endTransaction(EndMarker(r))}})
		m.shard.Expedite()
	}
}

// Tick implements [Machine].
func (m *groupMachine) Tick(now int64) bool {
	m.groups.SetSkew(m.shard.Skew())
	out := m.groups.Tick(now)
	if out == nil {
		m.checkpointIfDue()
		return false
	}
	m.apply(out, nil, true)
	return true
}

func (m *groupMachine) apply(out *coordinator.Output, t *Transaction, urgent bool) {
	var err error
	switch {
	case len(out.Records) == 0:
	case t != nil || out.Applied:
		err = m.appendAtomic(out.Records, t)
	default:
		err = m.shard.track(m.shard.append(out.Records))
	}
	if err != nil && out.Applied {
		m.shard.Fail(err)
	}
	wrote, replies := len(out.Records) > 0, out.Settle(clientError(err))
	m.shard.Reply(replies...)
	if urgent && wrote && len(replies) > 0 {
		m.shard.Expedite()
	}
}

func (m *groupMachine) appendAtomic(rs []coordinator.Record, t *Transaction) error {
	pairs := make([]KeyValue, 0, len(rs))
	for pair, err := range encoded(rs) {
		if err != nil {
			return err
		}
		pairs = append(pairs, pair)
	}
	if t == nil {
		return m.shard.Append(pairs)
	}
	log, ok := m.shard.log.(PartitionLog)
	if !ok {
		return errNoTransactions
	}
	return m.shard.Write(func(ctx context.Context, ms int64) (Pending, error) { return log.AppendAtomic(ctx, ms, pairs, t) })
}

func (m *groupMachine) endTransaction(marker EndMarker) error {
	log, ok := m.shard.log.(PartitionLog)
	if !ok {
		return errNoTransactions
	}
	err := m.shard.Write(func(ctx context.Context, _ int64) (Pending, error) { return log.AppendMarker(ctx, marker) })
	if err == nil {
		m.groups.ReplayMarker(marker.ProducerID, marker.Commit)
	}
	return err
}

package tableservice

import (
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A SQL statement writes to a primary-key table only if the rows that it has read are unchanged. A bucket checks that for a single
// batch. A larger statement locks the table, and checks for itself. docs/developing/protocol.md has the invariants.

// ActionBeginChange takes a [protocol.Named] and returns [ChangeStart].
const ActionBeginChange = "begin_change"

// ChangeStart is what a statement must know before it reads the rows that it will change.
type ChangeStart struct {
	// ReadAt has the [Buckets.AppliedOffsets] of all buckets of a primary-key table, or the offsets up to which to read a log.
	ReadAt []protocol.BucketOffset `json:"read_at,omitempty"`
}

// BeginChange changes nothing. It needs the right to describe the table.
func (s *Plans) BeginChange(ctx context.Context, body protocol.Named) (start ChangeStart, _ error) {
	p, err := s.Plan(ctx, body.Name, flightrpc.Selection{})
	if err != nil {
		return start, err
	}
	if p.snapshot {
		start.ReadAt, err = s.buckets.AppliedOffsets(ctx, p.ticketBuckets())
		return start, err
	}
	if err := s.Pin(ctx, p); err != nil {
		return start, err
	}
	for _, t := range p.Tickets {
		start.ReadAt = append(start.ReadAt, protocol.BucketOffset{Bucket: t.Bucket, Offset: *t.To})
	}
	return start, nil
}

// AppliedOffsets returns for each bucket of a primary-key table an offset below which every later read has all changes. If this
// node knows of a lock on the table, no change follows that offset except those of the lock's holder, for as long as it is held.
func (s *Buckets) AppliedOffsets(ctx context.Context, buckets []protocol.Bucket) ([]protocol.BucketOffset, error) {
	states, err := s.statesOfRemaining(ctx, buckets)
	if err != nil {
		return nil, err
	}
	offsets := make([]protocol.BucketOffset, len(buckets))
	for i, state := range states {
		offsets[i].Bucket = buckets[i]
		if state != nil {
			offsets[i].Offset = state.HighWatermark - state.Unapplied
		}
	}
	return offsets, nil
}

// statesOfRemaining is [Buckets.States], but succeeds with nil for a bucket whose partition was dropped.
func (s *Buckets) statesOfRemaining(ctx context.Context, buckets []protocol.Bucket) ([]*protocol.BucketState, error) {
	states, err := s.States(ctx, buckets)
	for i, state := range states {
		if state == nil && !s.access.partitionGone(ctx, buckets[i], err) {
			return nil, err
		}
	}
	return states, nil
}

// settleIfLocked waits for the writes that a bucket has admitted before this node learned of its table's lock.
func (s *Buckets) settleIfLocked(ctx context.Context, b protocol.Bucket) error {
	if tablecatalog.LockHolder(s.meta.View(), meta.TableID(b.Table)) == "" {
		return nil
	}
	source := &bucketSource{buckets: s, id: bucketID(b)}
	if _, isIdle := source.idle(); isIdle {
		return nil
	}
	err := source.use(ctx, func(open *tablethost.Bucket) error {
		if open.KV == nil {
			return nil
		}
		return open.KV.AwaitSubmitted(ctx)
	})
	return s.nodes.redirect(b, err)
}

// WriteIfUnchanged is [Writer.Write] for rows of one bucket, with the table's newest schema. They replace or delete those of their
// keys, unless one of these has changed from the offset since on. An error with [flightrpc.ReasonConflict] says so. lock may be empty.
// Only [Writer.Close] waits for these rows.
func (w *Writer) WriteIfUnchanged(ctx context.Context, to routing.Target, rows arrow.RecordBatch, changes []byte, since int64, lock string) error {
	if err := w.admitBytes(kvtablet.BatchBytes(rows)); err != nil {
		return err
	}
	if err := w.begin(ctx, Input{}); err != nil {
		return err
	}
	if !rows.Schema().Equal(w.binding.columns.Schema) {
		return conflict(ErrSchemaChanged)
	}
	if err := w.checkLakeRows(rows); err != nil {
		return err
	}
	info := flightrpc.PutBatch{Changes: changes, IfUnchangedSince: &since, Verbatim: true, Lock: lock}
	_, wait, err := w.submitTo(ctx, to, func(to *sink) (durable, error) {
		return to.submitAnywhere(ctx, rows, info, w.compressionOf(Input{Rows: rows}))
	})
	if err != nil {
		return err
	}
	w.acks.addLast(func() error {
		_, err := wait()
		return err
	})
	return nil
}

func conflict(cause error) error {
	return flightrpc.WithReasons(Errorf(Aborted, "%v", cause), flightrpc.Reason{Code: flightrpc.ReasonConflict})
}

var errLocked = errors.New("a statement has locked the table")

// submitUnlocked submits a write to a primary-key bucket once no other statement than that of lock has locked its table.
func (s *sink) submitUnlocked(ctx context.Context, write kvtablet.Write, lock string) (*kvtablet.Pending, error) {
	w := s.writer
	write.Admit = func() error {
		if holder := tablecatalog.LockHolder(w.writes.meta.View(), w.table.ID); holder != "" && holder != lock {
			return errLocked
		}
		return nil
	}
	for {
		changed := w.writes.meta.Changes()
		if write.Admit() == nil { // which spares a write that must wait the sorting of its keys
			pending, err := s.local.KV.Submit(ctx, write)
			if !errors.Is(err, errLocked) {
				return pending, err
			}
		}
		if w.release != nil { // the holder needs that memory for its own rows
			w.release()
		}
		select {
		case <-changed:
		case <-s.local.KV.Done():
			return nil, s.local.KV.Err()
		case <-w.writes.nodes.life.Done():
			return nil, ErrShutdown
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// AuditDelete logs that the caller deletes rows of a table.
func (s *Access) AuditDelete(ctx context.Context, table string) {
	s.audit(ctx, "delete rows", table, "")
}

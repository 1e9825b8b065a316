package tableservice

import (
	"cmp"
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// SourcedBatch is rows that are stored as one batch, together with their position in a topic.
type SourcedBatch struct {
	// Rows has the table's newest schema.
	Rows arrow.RecordBatch
	// Changes and Omitted have the same meaning as in flightrpc.PutBatch.
	Changes, Omitted []byte
	Source           arrowbatch.Source
	// UnchangedSince has the same meaning as in flightrpc.PutBatch. Upserts do not count where they commute.
	UnchangedSince *int64
	// Verbatim has the same meaning as in flightrpc.PutBatch.
	Verbatim bool
	// Lock has the same meaning as in flightrpc.PutBatch.
	Lock string
	// OfView marks the rows of a view's own round. Its table takes no others.
	OfView bool
}

func (b SourcedBatch) info() flightrpc.PutBatch {
	return flightrpc.PutBatch{Changes: b.Changes, Omitted: b.Omitted, Source: b.Source.Text(), UnchangedSince: b.UnchangedSince, Verbatim: b.Verbatim, Lock: b.Lock}
}

// sourcedBatchesPerCall is within what a leader takes before its acknowledgements are read.
const sourcedBatchesPerCall = 4000

var errAfterOverlap = Errorf(Aborted, "an earlier batch of this write overlapped the stored rows of its source")

// AppendSourced stores batches in order, at whichever node leads their bucket, and returns when they are durable. It stops at
// a batch that does not begin after the bucket's durable positions, and returns those. So it may be repeated. After an
// error, the first few batches may be stored. A batch that is too large is of kind [Invalid].
func (s *Writes) AppendSourced(ctx context.Context, t *tablecatalog.Table, to routing.Target, batches []SourcedBatch) (*arrowbatch.Source, error) {
	if err := authorizeNames(ctx, flightrpc.OpAppend, t.RightsNames()); err != nil {
		return nil, err
	}
	isForeign := len(batches) > 0 && !batches[0].OfView && t.Lifecycle.Phase != tablecatalog.Staged
	if err := checkNoView(s.catalog, t); err != nil && isForeign {
		return nil, err
	}
	for some := range slices.Chunk(batches, sourcedBatchesPerCall) {
		if overlap, err := s.appendAtLeader(auth.WithoutSession(ctx), t, to, some); overlap != nil || err != nil {
			return overlap, err
		}
	}
	return nil, nil
}

func (s *Writes) appendAtLeader(ctx context.Context, t *tablecatalog.Table, to routing.Target, batches []SourcedBatch) (*arrowbatch.Source, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	for {
		partition, err := s.catalog.EnsurePartition(ctx, t.ID, to.Partition)
		if err != nil {
			return nil, err
		}
		bucket := WireBucket(meta.BucketID{Table: t.ID, Partition: partition, Bucket: to.Bucket})
		command := flightrpc.Put{Op: flightrpc.OpAppend, Bucket: &bucket, SchemaID: new(t.Newest().ID)}
		var overlap string
		err = s.nodes.atLeader(ctx, bucket, func(peer Peer) (err error) {
			if peer == nil {
				overlap, err = s.appendSourced(ctx, command, batches)
			} else {
				overlap, err = forwardSourced(ctx, peer, command, batches)
			}
			return err
		})
		if err == nil {
			return arrowbatch.ParseSource(overlap)
		}
		if !s.access.partitionGone(ctx, bucket, err) {
			return nil, err
		}
	}
}

func (s *Writes) appendSourced(ctx context.Context, command flightrpc.Put, batches []SourcedBatch) (overlap string, err error) {
	w, err := s.OpenWriter(ctx, command, batches[0].Rows.Schema(), WriterOptions{Appended: func(a flightrpc.Appended) { overlap = a.Overlap }})
	if err != nil {
		return "", err
	}
	for _, b := range batches {
		err = w.Write(ctx, Input{Rows: b.Rows, PutBatch: b.info()})
		if err != nil || w.overlapped {
			break
		}
	}
	err = cmp.Or(w.Close(), err)
	return overlap, err
}

func forwardSourced(ctx context.Context, peer Peer, command flightrpc.Put, batches []SourcedBatch) (overlap string, err error) {
	w, err := peer.OpenWriter(ctx, command, batches[0].Rows.Schema())
	if err != nil {
		return "", err
	}
	defer w.Close()
	for _, b := range batches {
		m, err := arrowbatch.NewMessage(b.Rows, arrowbatch.None)
		if err != nil {
			return "", err
		}
		if m.Size() > arrowbatch.MaxBytes {
			return "", invalid("the rows take %d bytes, the limit is %d", m.Size(), arrowbatch.MaxBytes)
		}
		w.SendWith(m, b.info())
	}
	for range batches {
		result, err := w.Ack()
		if err != nil || result.Overlap != "" {
			return result.Overlap, err
		}
	}
	w.Finish()
	return "", nil
}

// checkSource refuses the source of a client's batch, which could make an ingestion skip records.
func (w *Writer) checkSource(ctx context.Context, info flightrpc.PutBatch) error {
	switch session := auth.FromContext(ctx); {
	case info.UnchangedSince != nil && (info.Source == "" || !w.table.Keyed()):
		return invalid("unchanged_since needs a source and a primary key")
	case info.Verbatim && info.Source == "" && info.IfUnchangedSince == nil:
		return invalid("verbatim needs a source")
	case !isForNodes(info):
		return nil
	case session != nil && !session.Node:
		return Errorf(Denied, "only nodes may send a batch with a source")
	case w.overlapped: // it would move the positions past rows that were not stored
		return errAfterOverlap
	case info.Sequence != nil:
		return invalid("a batch has a source or a batch_sequence, not both")
	}
	return nil
}

// isForNodes reports whether a batch has a field that clients may not set.
func isForNodes(info flightrpc.PutBatch) bool {
	return info.Source != "" || info.UnchangedSince != nil || info.IfUnchangedSince != nil || info.Verbatim || info.Lock != ""
}

// isBarrier reports whether a batch of a source is one -U row. That changes nothing, so it may have the key of any bucket. It
// is acknowledged once the bucket knows the source, and its earlier writes can be read.
func isBarrier(info flightrpc.PutBatch) bool {
	return info.Source != "" && len(info.Changes) == 1 && info.Changes[0] == arrowbatch.UpdateBefore
}

// isAtomic reports whether a batch must be stored as one.
func isAtomic(info flightrpc.PutBatch) bool {
	return info.Sequence != nil || info.Source != "" || info.IfUnchangedSince != nil
}

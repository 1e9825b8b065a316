package tableservice

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// InitWriter allocates the id of an idempotent writer.
func (s *Service) InitWriter(ctx context.Context) (w protocol.Writer, err error) {
	if err = s.authorize(ctx, protocol.ActionInitWriter, ""); err == nil {
		w.ID, err = s.o.NewWriterID(ctx)
	}
	return w, err
}

// sourceFor authorizes an action and opens its bucket.
func (s *Service) sourceFor(ctx context.Context, action string, b protocol.Bucket) (Source, error) {
	if _, err := s.tableOf(ctx, action, b); err != nil {
		return nil, err
	}
	return s.openSource(ctx, b)
}

// ListOffsets finds an offset in a bucket that this node leads.
func (s *Service) ListOffsets(ctx context.Context, body protocol.ListOffsets) (result protocol.Offset, err error) {
	log, err := s.sourceFor(ctx, protocol.ActionListOffsets, body.Bucket)
	switch spec := body.Spec; {
	case err != nil:
	case spec.Kind == "earliest" && spec.Timestamp == nil:
		result.Offset = log.State().LogStart
	case spec.Kind == "latest" && spec.Timestamp == nil:
		result.Offset = log.State().HighWatermark
	case spec.Kind == "timestamp" && spec.Timestamp != nil:
		result.Offset, err = log.OffsetForTimestamp(ctx, *spec.Timestamp)
	default:
		err = invalid(`the kind of offset is "earliest", "latest", or "timestamp" with a timestamp`)
	}
	return result, err
}

// DescribeBucket returns the offsets and size of a bucket that this node leads.
func (s *Service) DescribeBucket(ctx context.Context, body protocol.OnBucket) (protocol.BucketState, error) {
	log, err := s.sourceFor(ctx, protocol.ActionDescribeBucket, body.Bucket)
	if err != nil {
		return protocol.BucketState{}, err
	}
	return s.stateWithUsage(body.Bucket, log), nil
}

// stateWithUsage returns the state of a bucket that this node leads, with its size in the object store.
func (s *Service) stateWithUsage(b protocol.Bucket, source Source) protocol.BucketState {
	state := source.State()
	if b.Topic == "" {
		state.LiveBytes, state.StoredBytes = s.o.Tablets.Usage(bucketID(b), state.Bytes)
	}
	return state
}

// FindLeader returns a bucket's leader. For a dropped partition that is this node, which takes its late batches.
func (s *Service) FindLeader(ctx context.Context, body protocol.OnBucket) (protocol.Node, error) {
	if _, err := s.tableOf(ctx, protocol.ActionFindLeader, body.Bucket); err != nil {
		return protocol.Node{}, err
	}
	leader, err := s.leader(body.Bucket)
	if s.dropped(body.Bucket) {
		leader, err = s.node(s.o.NodeID), nil
	}
	return s.relative(leader), err
}

// Trim deletes the log below an offset of a bucket that this node leads.
func (s *Service) Trim(ctx context.Context, body protocol.Trim) (protocol.BucketState, error) {
	t, err := s.tableOf(ctx, protocol.ActionTrim, body.Bucket)
	if err != nil {
		return protocol.BucketState{}, err
	}
	if err := checkNotRebuilding(t); err != nil {
		return protocol.BucketState{}, err
	}
	log := &bucketSource{service: s, id: bucketID(body.Bucket)}
	if err := log.refresh(ctx); err != nil {
		return protocol.BucketState{}, s.redirect(body.Bucket, err)
	}
	s.audit(ctx, "trim table", t.Name, fmt.Sprintf("bucket %s below offset %d", body.Bucket, body.Offset))
	err = log.use(ctx, func(open *tablethost.Bucket) error { return open.Trim(ctx, body.Offset) })
	return s.stateWithUsage(body.Bucket, s.withHistory(log)), err
}

// BucketState is [Service.DescribeBucket] for a bucket that any node leads.
func (s *Service) BucketState(ctx context.Context, b protocol.Bucket) (state protocol.BucketState, err error) {
	if _, err := s.tableOf(ctx, protocol.ActionDescribeBucket, b); err != nil {
		return state, err
	}
	err = s.atLeader(ctx, b, func(peer Peer) (err error) {
		state, err = s.stateAt(ctx, peer, b)
		return err
	})
	return state, err
}

// stateAt asks a peer, or this node if that is nil.
func (s *Service) stateAt(ctx context.Context, peer Peer, b protocol.Bucket) (protocol.BucketState, error) {
	if peer != nil {
		return peer.DescribeBucket(ctx, b)
	}
	source, err := s.openSource(ctx, b)
	if err != nil {
		return protocol.BucketState{}, err
	}
	return s.stateWithUsage(b, source), nil
}

// OffsetForTimestamp returns the first offset that is not older than a time in ms since 1970, in a bucket that any node leads.
func (s *Service) OffsetForTimestamp(ctx context.Context, b protocol.Bucket, ms int64) (offset int64, err error) {
	if _, err := s.tableOf(ctx, protocol.ActionListOffsets, b); err != nil {
		return 0, err
	}
	err = s.atLeader(ctx, b, func(peer Peer) (err error) {
		if peer != nil {
			offset, err = peer.OffsetForTimestamp(ctx, b, ms)
			return err
		}
		source, err := s.openSource(ctx, b)
		if err == nil {
			offset, err = source.OffsetForTimestamp(ctx, ms)
		}
		return err
	})
	return offset, err
}

package tableservice

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// sealedEndKind makes list_offsets return [Buckets.SealedEnd]. Nodes use it.
const sealedEndKind = "sealed_end"

// SealedEnd returns an offset above all that a partition or bucket has acknowledged. Any node may lead it. If the caller's metadata
// has the seal of its topic, it acknowledges no higher one while that stays.
func (s *Buckets) SealedEnd(ctx context.Context, b protocol.Bucket) (int64, error) {
	body := flightrpc.ListOffsets{Bucket: b, Spec: flightrpc.OffsetSpec{Kind: sealedEndKind}}
	result, err := callLeader(ctx, s.nodes, b, flightrpc.ActionListOffsets, body, s.ListOffsets)
	return result.Offset, err
}

func (s *Buckets) sealedEnd(ctx context.Context, b protocol.Bucket) (int64, error) {
	if !s.access.catchUp(ctx) {
		return 0, Errorf(Unavailable, "the leader of %s cannot read the newest metadata", b)
	}
	if b.Topic == "" {
		id := bucketID(b)
		if err := s.access.AwaitLoads(ctx, id.Table); err != nil {
			return 0, err
		}
		final, _, err := s.tablets.Final(ctx, id, false)
		return final.End, s.nodes.redirect(b, err)
	}
	source, err := s.openSource(ctx, b)
	if err != nil {
		return 0, err
	}
	if log, ok := source.(Appendable); ok {
		return log.LogEnd(), nil
	}
	return source.State().HighWatermark, nil
}

package tableservice

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/table/tablethost"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// SealBucket returns where a bucket of a sealed table ends. This node must lead it.
func (s *Service) SealBucket(ctx context.Context, body protocol.OnBucket) (protocol.SealedBucket, error) {
	t, err := s.tableOf(ctx, protocol.ActionSealBucket, body.Bucket)
	if err != nil {
		return protocol.SealedBucket{}, err
	}
	if t == nil || !t.Lifecycle.Phase.IsSealed() {
		return protocol.SealedBucket{}, Errorf(Aborted, "bucket %s is not sealed", body.Bucket)
	}
	final, rows, err := s.o.Tablets.Final(ctx, bucketID(body.Bucket), t.Keyed())
	result := protocol.SealedBucket{End: final.End, Rows: rows}
	for _, source := range final.Sources {
		result.Sources = append(result.Sources, source.Text())
	}
	return result, s.redirect(body.Bucket, err)
}

// SealAtLeader is [Service.SealBucket] for a bucket that any node leads.
func (s *Service) SealAtLeader(ctx context.Context, id meta.BucketID) (result protocol.SealedBucket, err error) {
	body := protocol.OnBucket{Bucket: wireBucket(id)}
	err = s.atLeader(ctx, body.Bucket, func(peer Peer) (err error) {
		if peer != nil {
			return peer.Action(ctx, protocol.ActionSealBucket, body, &result)
		}
		result, err = s.SealBucket(ctx, body)
		return err
	})
	return result, err
}

// OtherNodes returns the other live nodes that have a Flight listener.
func (s *Service) OtherNodes() (nodes []protocol.Node) {
	for b := range s.o.Meta.View().Brokers() {
		if node := s.node(b.ID); node.ID >= 0 && node.ID != s.o.NodeID {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// CallNode runs an action on another node, once that has this node's metadata. result may be nil.
func (s *Service) CallNode(ctx context.Context, node protocol.Node, action string, body, result any) error {
	return s.forwardTo(ctx, node, action, body, result)
}

// WireBucket returns the form in which calls name a bucket.
func WireBucket(id meta.BucketID) protocol.Bucket { return wireBucket(id) }

// LogStart returns the offset from which a bucket's log has the rows. Those before it, if any, are only in the lake.
func (s *Service) LogStart(ctx context.Context, id meta.BucketID) (int64, error) {
	state, err := s.BucketState(ctx, wireBucket(id))
	if err != nil {
		return 0, err
	}
	extent, err := tablethost.ExtentOf(s.o.Meta.View(), id)
	return max(state.LogStart, extent.Evicted), err
}

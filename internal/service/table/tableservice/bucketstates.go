package tableservice

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// stateCalls is how many buckets of one leader are described at once, if each needs a call of its own.
const stateCalls = 16

// DescribeBuckets is [Buckets.States] as an action, which fails if any bucket does.
func (s *Buckets) DescribeBuckets(ctx context.Context, body flightrpc.DescribeBuckets) (result flightrpc.BucketStates, err error) {
	if len(body.Buckets) == 0 || len(body.Buckets) > flightrpc.MaxDescribedBuckets {
		return result, invalid("%s takes 1 to %d buckets, not %d", flightrpc.ActionDescribeBuckets, flightrpc.MaxDescribedBuckets, len(body.Buckets))
	}
	if !body.Forwarded {
		result.States, err = s.States(ctx, body.Buckets)
		return result, err
	}
	result.States, err = describeEach(ctx, body.Buckets, func(ctx context.Context, b protocol.Bucket) (protocol.BucketState, error) {
		return s.DescribeBucket(ctx, flightrpc.OnBucket{Bucket: b})
	})
	return result, err
}

// States is [Buckets.BucketState] for many buckets, with few calls of other nodes. Also after an error, the result has an entry for
// each bucket, which is nil if its state is not known.
func (s *Buckets) States(ctx context.Context, buckets []protocol.Bucket) ([]*protocol.BucketState, error) {
	states := make([]*protocol.BucketState, len(buckets))
	byLeader := map[protocol.Node][]int{}
	for i, b := range buckets {
		if i == 0 || b.Table != buckets[i-1].Table || b.Topic != buckets[i-1].Topic { // a peer does not check the caller's rights
			if _, err := s.access.tableOf(ctx, flightrpc.ActionDescribeBucket, b); err != nil {
				return states, err
			}
		}
		leader, err := s.nodes.leader(b)
		if err != nil { // BucketState waits for a leader, or says why there is none
			leader = s.nodes.node(s.nodes.self())
		}
		byLeader[leader] = append(byLeader[leader], i)
	}
	describeLed := func(leader protocol.Node) (failure error) {
		for page := range slices.Chunk(byLeader[leader], flightrpc.MaxDescribedBuckets) {
			led := make([]protocol.Bucket, len(page))
			for i, at := range page {
				led[i] = buckets[at]
			}
			known, err := s.statesAt(ctx, leader, led)
			for i, at := range page {
				states[at] = known[i]
			}
			failure = cmp.Or(failure, err)
		}
		return failure
	}
	// This node's buckets take the caller's goroutine, since starting another costs more than describing one bucket.
	self := s.nodes.node(s.nodes.self())
	var calls errgroup.Group
	for leader := range byLeader {
		if leader != self {
			calls.Go(func() error { return describeLed(leader) })
		}
	}
	err := describeLed(self)
	return states, cmp.Or(err, calls.Wait())
}

// statesAt asks for each bucket by itself if the one call fails, as when a bucket has just moved.
func (s *Buckets) statesAt(ctx context.Context, leader protocol.Node, buckets []protocol.Bucket) ([]*protocol.BucketState, error) {
	if leader.ID != s.nodes.self() {
		var result flightrpc.BucketStates
		err := s.nodes.CallNode(ctx, leader, flightrpc.ActionDescribeBuckets, flightrpc.DescribeBuckets{Buckets: buckets, Forwarded: true}, &result)
		if err == nil && len(result.States) == len(buckets) {
			return result.States, nil
		}
	}
	return describeEach(ctx, buckets, s.BucketState)
}

// describeEach returns nil for each bucket that fails, and the error of the first.
func describeEach(
	ctx context.Context, buckets []protocol.Bucket, describe func(context.Context, protocol.Bucket) (protocol.BucketState, error),
) ([]*protocol.BucketState, error) {
	states := make([]*protocol.BucketState, len(buckets))
	failures := make([]error, len(buckets))
	describeFrom := func(first int) {
		for i := first; i < len(buckets); i += stateCalls {
			if ctx.Err() != nil {
				failures[i] = context.Cause(ctx)
				return
			}
			state, err := describe(ctx, buckets[i])
			if err == nil {
				states[i] = &state
			}
			failures[i] = err
		}
	}
	// A goroutine for each bucket would spend a third of its time on growing its stack.
	var workers sync.WaitGroup
	for first := 1; first < min(stateCalls, len(buckets)); first++ {
		workers.Go(func() { describeFrom(first) })
	}
	describeFrom(0)
	workers.Wait()
	return states, cmp.Or(failures...)
}

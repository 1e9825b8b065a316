package metastore

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// producerIDBlock is how many producer ids are taken from the metadata log at once, as in Kafka. Those not assigned when
// the node stops are never used.
const producerIDBlock = 1000

// ProducerIDs assigns producer ids from blocks that the metadata log reserved for this node.
type ProducerIDs struct {
	log    *meta.Log
	member *meta.Member
	now    func() time.Time

	turn       chan struct{} // holds one token; its holder may use the fields below
	next, left uint64
}

// NewProducerIDs returns an allocator without a block.
func NewProducerIDs(log *meta.Log, member *meta.Member, now func() time.Time) *ProducerIDs {
	p := &ProducerIDs{log: log, member: member, now: now, turn: make(chan struct{}, 1)}
	p.turn <- struct{}{}
	return p
}

// Take returns an id that was never assigned before, even if the metadata is an old copy. When the block is used up it waits for
// the metadata log, for as long as ctx allows.
func (p *ProducerIDs) Take(ctx context.Context) (int64, error) {
	select {
	case <-p.turn:
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	defer func() { p.turn <- struct{}{} }()
	if p.left == 0 {
		if err := p.member.WithEpoch(func(epoch int64) error { return p.reserveBlock(ctx, epoch) }); err != nil {
			return 0, err
		}
	}
	id := p.next
	p.next++
	p.left--
	return int64(id), nil
}

func (p *ProducerIDs) reserveBlock(ctx context.Context, nodeEpoch int64) error {
	allocate := meta.AllocateProducerIDs{Node: p.member.Node(), NodeEpoch: nodeEpoch, Count: producerIDBlock}
	results, err := p.log.Propose(ctx, append(p.log.View().PassProducerIDs(p.now()), allocate)...)
	if err != nil {
		return err
	}
	block := results[len(results)-1]
	if err := block.Err(); err != nil {
		return err
	}
	p.next, p.left = block.ID, block.Count
	return nil
}

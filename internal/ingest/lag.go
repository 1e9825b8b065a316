package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/placement/jobapi"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// backlog is where the partitions of a topic end. An end is -1 if its partition does not answer. The same goes for one that has
// lost records, whose end says nothing about what is left to store.
type backlog struct {
	// committed is how far an ingestion can read. acknowledged is further while a transaction is open.
	committed, acknowledged []int64
	// unmirrored counts the records that a mirror has yet to copy to the topic, unless mirrorErr says why that is not known.
	unmirrored int64
	mirrorErr  error
}

func (s *Service) backlogOf(ctx context.Context, d *definition) backlog {
	topic, exists := s.o.Meta.View().TopicByID(d.TopicID)
	if !exists {
		return backlog{}
	}
	ctx, cancel := context.WithTimeout(auth.WithoutSession(ctx), endsTimeout)
	defer cancel()
	unknown := slices.Repeat([]int64{-1}, int(topic.Partitions()))
	b := backlog{committed: unknown, acknowledged: slices.Clone(unknown)}
	_ = eachPartition(topic, func(bucket protocol.Bucket) error { // an end stays unknown after an error
		if d.Lost[bucket.Bucket] != "" {
			return nil
		}
		held, err := s.o.Tables.Buckets.HeldEnd(ctx, bucket) // first, so that a transaction which ends meanwhile holds up nothing
		if err != nil {
			return err
		}
		state, err := s.o.Tables.Buckets.BucketState(ctx, bucket)
		if err == nil {
			b.committed[bucket.Bucket] = state.HighWatermark
			b.acknowledged[bucket.Bucket] = max(held, state.HighWatermark)
		}
		return err
	})
	return b
}

// wholeBacklogOf also asks the topic's mirror. It does that first, so that records which are copied meanwhile are not missed.
func (s *Service) wholeBacklogOf(ctx context.Context, d *definition) backlog {
	unmirrored, err := s.o.MirrorLag(auth.WithoutSession(ctx), d.TopicID, d.Topic)
	b := s.backlogOf(ctx, d)
	b.unmirrored = unmirrored
	b.mirrorErr = err
	return b
}

// after returns the lag in the partitions whose ends are known, and why the ingestion cannot store all of it now.
func (b backlog) after(p progress) (lag int64, reason string) {
	lag = b.unmirrored
	if b.mirrorErr != nil {
		reason = b.mirrorErr.Error()
	}
	for partition, end := range slices.Backward(b.acknowledged) {
		next := p.position(int32(partition)).Next
		lag += max(end-next, 0)
		switch committed := b.committed[partition]; {
		case end < 0:
			reason = fmt.Sprintf("partition %d of its topic does not answer", partition)
		case end > max(committed, next):
			reason = fmt.Sprintf("an open transaction holds up partition %d at offset %d; see 'tidemark txn list'", partition, committed)
		}
	}
	return lag, reason
}

// measure asks the leaders of the topic's partitions. A pattern has no topic: its members are jobs of their own.
func (s *Service) measure(ctx context.Context, d *definition) (status jobapi.Status) {
	b := s.wholeBacklogOf(ctx, d)
	p, err := s.progressOf(d)
	if err != nil || len(b.acknowledged) == 0 {
		return status
	}
	lag, reason := b.after(p)
	status.Reason = cmp.Or(reason, strings.Join(d.describeDifferences(p.IngestionCounts, p.Caveats), "; "))
	if b.mirrorErr == nil && slices.Min(b.acknowledged) >= 0 {
		status.Records = &lag
	}
	return status
}

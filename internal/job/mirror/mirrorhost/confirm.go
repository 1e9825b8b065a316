package mirrorhost

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
)

// An offset of the source is one of its present log, which may have gone back or begun again since it was copied. So an offset is
// committed here only if a fetch that was sent after it was read has continued the copy. An idle partition is fetched twice a second.
const (
	confirmTimeout = 3 * time.Second
	confirmPoll    = 200 * time.Millisecond
)

type topicPartition struct {
	topic string
	index int32
}

// awaitConfirmed returns the partitions, among those in which the groups have offsets, whose copies the source has continued since a time.
// The others are left to a later pass.
func (p *pass) awaitConfirmed(ctx context.Context, groups []*group, since time.Time) map[topicPartition]bool {
	awaited, confirmed := map[topicPartition]bool{}, map[topicPartition]bool{}
	for _, g := range groups {
		for _, o := range g.source {
			awaited[topicPartition{o.Topic, o.Partition}] = true
		}
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	for len(awaited) > 0 && backoff.Sleep(ctx, confirmPoll) == nil {
		elapsed := time.Since(since) // before the nodes answer, which errs on the safe side
		for topic, partitions := range p.host.gather(ctx, mirrorapi.NodeStatus, p.conn.mirror.Name).Partitions {
			for _, at := range partitions {
				key := topicPartition{topic, at.Index}
				if isConfirmedWithin(at, elapsed) {
					confirmed[key] = true
				}
				if confirmed[key] || at.State == mirrorapi.Paused || at.State == mirrorapi.Failing {
					delete(awaited, key)
				}
			}
		}
	}
	return confirmed
}

// isConfirmedWithin reports whether a partition is being mirrored, and was confirmed at most d ago.
func isConfirmedWithin(p mirrorapi.Partition, d time.Duration) bool {
	return p.State == mirrorapi.Mirroring && p.ConfirmedAgoMs <= d.Milliseconds()
}

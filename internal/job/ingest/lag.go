package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// progresses knows how far ingestions have read, and how far they have to go.
type progresses struct {
	o *Options
	// tracking maps the name of an ingestion to the *worker that has loaded its progress and has yet to save it for the last time.
	tracking sync.Map
}

// track makes a worker's progress the newest of its ingestion, until stop is called.
func (ps *progresses) track(w *worker) (stop func()) {
	ps.tracking.Store(w.def.Name, w)
	return func() { ps.tracking.Delete(w.def.Name) }
}

// trackingWorker returns the worker whose progress may be ahead of the saved one, or nil. Just after a change of the definition, such
// as a pause, that is still the worker of the previous version.
func (ps *progresses) trackingWorker(d *definition) *worker {
	if w, found := ps.tracking.Load(d.Name); found && w.(*worker).def.Source == d.Source {
		return w.(*worker)
	}
	return nil
}

// of returns the newest progress that this node knows.
func (ps *progresses) of(d *definition) (progress, error) {
	if w := ps.trackingWorker(d); w != nil {
		p, _ := w.report()
		return p, nil
	}
	return loadProgress(ps.o.Meta.View(), d)
}

// backlog is where the partitions of a topic end. An end is -1 if its partition does not answer. The same goes for one that has
// lost records, whose end says nothing about what is left to store.
type backlog struct {
	// committed is how far an ingestion can read. acknowledged is further while a transaction is open.
	committed, acknowledged []int64
	// unmirrored counts the records that a mirror has yet to copy to the topic, unless mirrorErr says why that is not known.
	unmirrored int64
	mirrorErr  error
}

func (ps *progresses) backlogOf(ctx context.Context, d *definition) backlog {
	topic, exists := ps.o.Meta.View().TopicByID(d.TopicID)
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
		held, err := ps.o.Tables.Buckets.HeldEnd(ctx, bucket) // first, so that a transaction which ends meanwhile holds up nothing
		if err != nil {
			return err
		}
		state, err := ps.o.Tables.Buckets.BucketState(ctx, bucket)
		if err == nil {
			b.committed[bucket.Bucket] = state.HighWatermark
			b.acknowledged[bucket.Bucket] = max(held, state.HighWatermark)
		}
		return err
	})
	return b
}

// wholeBacklogOf also asks the topic's mirror. It does that first, so that records which are copied meanwhile are not missed.
func (ps *progresses) wholeBacklogOf(ctx context.Context, d *definition) backlog {
	unmirrored, err := ps.o.MirrorLag(auth.WithoutSession(ctx), d.TopicID, d.Topic)
	b := ps.backlogOf(ctx, d)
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
func (ps *progresses) measure(ctx context.Context, d *definition) (status jobapi.Status) {
	if ps.hasEnded(d) {
		status.Records = new(int64(0))
		return status
	}
	b := ps.wholeBacklogOf(ctx, d)
	p, err := ps.of(d)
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

package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/changelogmap"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/meta/topicseal"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// The delay of a deletion is at most sealTimeout, and sealTimeoutEach more for each topic.
	sealTimeout     = 5 * time.Second
	sealTimeoutEach = 20 * time.Millisecond
	// maxSealTime is how long a topic refuses writes if its deletion has failed.
	maxSealTime = time.Minute
)

// SealTopics must run just before topics are deleted. It seals those that have ingestions. It needs no rights, and only logs its
// failures. Like the deletion, it goes on after ctx has ended.
func (s *Service) SealTopics(ctx context.Context, topics []meta.TopicID) {
	if s.o.Meta.View().Level() < meta.LevelRelease0120 {
		return
	}
	readers := s.definitions.index().byTopic
	topics = slices.DeleteFunc(slices.Clone(topics), func(id meta.TopicID) bool { return len(readers[id]) == 0 })
	ctx = auth.WithoutSession(context.WithoutCancel(ctx))
	ctx, cancel := context.WithTimeout(ctx, sealTimeout+time.Duration(len(topics))*sealTimeoutEach)
	defer cancel()
	var seals errgroup.Group
	seals.SetLimit(concurrentCalls)
	for _, id := range topics {
		seals.Go(func() error {
			err := topicseal.Seal(ctx, s.o.Meta, id, func(ctx context.Context) ([]int64, error) { return s.sealedEnds(ctx, id) })
			for _, d := range readers[id] {
				if w := s.progresses.trackingWorker(d); w != nil { // after a crash, the topic could not be read again
					w.save(ctx)
				}
			}
			return err
		})
	}
	if err := seals.Wait(); err != nil {
		s.o.Log.Warn("an ingestion will not know whether it has stored all records of its deleted topic", "error", err)
	}
}

// sealChangelog is [Service.SealTopics] for a table that is about to be dropped.
func (s *Service) sealChangelog(ctx context.Context, t *tablecatalog.Table) {
	if changelog, exists := changelogmap.Find(s.o.Meta.View(), t.Name, t.ID); exists {
		s.SealTopics(ctx, []meta.TopicID{changelog.Topic()})
	}
}

// sealedEnds asks the leaders of a sealed topic. A partition that is added later takes no record.
func (s *Service) sealedEnds(ctx context.Context, id meta.TopicID) ([]int64, error) {
	view := s.o.Meta.View()
	topic, exists := view.TopicByID(id)
	if !exists {
		return nil, errors.New("the topic was deleted at the same time")
	}
	changelog := changelogmap.OfTopic(view, topic.Name, id)
	isChangelog := changelog.Table != nil && changelog.Table.Name == topic.Name
	if isChangelog && changelog.Partitions() > topic.Partitions() {
		return nil, fmt.Errorf("topic %q does not show all buckets of its table yet", topic.Name)
	}
	ends := make([]int64, topic.Partitions())
	err := eachPartition(topic, func(b protocol.Bucket) (err error) {
		if isChangelog && !changelog.Partition(b.Bucket).Dropped { // this waits for the writes that the topic does not show yet
			_, err = s.o.Tables.Buckets.SealedEnd(ctx, tableservice.WireBucket(changelog.Partition(b.Bucket).Bucket))
		}
		if err == nil {
			ends[b.Bucket], err = s.o.Tables.Buckets.SealedEnd(ctx, b)
		}
		return err
	})
	return ends, err
}

// sealLifter removes the seals of topics whose deletion has failed, and of deleted topics that no ingestion names any more. That is
// safe at any time: without its seal, an ingestion only fails.
type sealLifter struct {
	log         *meta.Log
	definitions *definitions
	// due has the time to lift the seal of each topic that exists, by the seal's version.
	due map[uint64]time.Time
}

// LiftSeals returns the function of a reconciler, which every node must run.
func (s *Service) LiftSeals() func(context.Context, *meta.State) error {
	l := &sealLifter{log: s.o.Meta, definitions: s.definitions}
	return l.reconcile
}

// reconcile waits for the next seal that is due, until the metadata changes.
func (l *sealLifter) reconcile(ctx context.Context, _ *meta.State) error {
	changed := l.log.Changes()
	lifts, next := l.plan(l.log.View())
	if len(lifts) == 0 && !next.IsZero() {
		select {
		case <-time.After(time.Until(next)):
			lifts, _ = l.plan(l.log.View())
		case <-changed:
		case <-ctx.Done():
		}
	}
	if len(lifts) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sealTimeout)
	defer cancel()
	return l.log.DoAll(ctx, lifts...)
}

// plan returns the seals to lift now, and when the next one is due. That is zero if none is.
func (l *sealLifter) plan(view *meta.State) (lifts []meta.Command, next time.Time) {
	known := l.due
	l.due = map[uint64]time.Time{}
	for id, version := range topicseal.All(view) {
		if _, exists := view.TopicByID(id); !exists {
			if len(l.definitions.index().byTopic[id]) == 0 {
				lifts = append(lifts, topicseal.Lift(id))
			}
			continue
		}
		due, isKnown := known[version]
		if !isKnown {
			due = time.Now().Add(maxSealTime)
		}
		l.due[version] = due
		if time.Until(due) <= 0 {
			lifts = append(lifts, topicseal.Lift(id))
		} else if next.IsZero() || due.Before(next) {
			next = due
		}
	}
	return lifts, next
}

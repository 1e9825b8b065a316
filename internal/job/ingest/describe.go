package ingest

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// endsTimeout is how long a description waits for the leaders of partitions.
	endsTimeout     = 3 * time.Second
	concurrentCalls = 16
	shownRestPaths  = 5
)

// Describe returns the definition, state and progress of an ingestion.
func (s *Service) Describe(ctx context.Context, body protocol.Named) (*protocol.Ingestion, error) {
	s.o.TryCatchUp(ctx)
	d, err := s.definitions.findKnown(ctx, body.Name)
	if err != nil {
		return nil, err
	}
	return s.describe(ctx, d)
}

// List describes the ingestions that the caller may see, ordered by name.
func (s *Service) List(ctx context.Context, _ struct{}) (flightrpc.Ingestions, error) {
	s.o.TryCatchUp(ctx)
	all, err := s.describeAll(ctx, jobrecord.Names(s.o.Meta.View(), definitionPrefix))
	return flightrpc.Ingestions{Ingestions: all}, err
}

// describeAll leaves out the ingestions that the caller may not see.
func (s *Service) describeAll(ctx context.Context, names []string) ([]protocol.Ingestion, error) {
	found := make([]*protocol.Ingestion, len(names))
	var calls errgroup.Group
	calls.SetLimit(concurrentCalls)
	for i, name := range names {
		calls.Go(func() error {
			d, err := s.definitions.findKnown(ctx, name)
			if err == nil {
				found[i], err = s.describe(ctx, d)
			}
			if errors.Is(err, tablecatalog.ErrNotFound) {
				return nil
			}
			return err
		})
	}
	err := calls.Wait()
	result := []protocol.Ingestion{}
	for _, ingestion := range found {
		if ingestion != nil {
			result = append(result, *ingestion)
		}
	}
	return result, err
}

func (s *Service) describe(ctx context.Context, d *definition) (*protocol.Ingestion, error) {
	p, err := s.progresses.of(d)
	if err != nil {
		if newer, _ := s.definitions.findKnown(ctx, d.Name); newer != nil && newer.Source != d.Source { // it has just started again
			return s.describe(ctx, newer)
		}
		return nil, err
	}
	result := &protocol.Ingestion{
		IngestionSpec: d.IngestionSpec, Creator: d.Creator.Principal, CreatedMs: d.CreatedMs, Node: s.o.Owner(s.o.Meta.View(), d.Name),
		State: protocol.IngestionRunning, ErrorsTable: s.errorsTables.nameOf(d), IngestionCounts: p.IngestionCounts, Partitions: []protocol.IngestionPartition{},
	}
	if s.progresses.isIdle(d) {
		result.State = protocol.IngestionEnded
	} else {
		describeState(result, d, p)
	}
	rejected, missed := d.unresolved(p.IngestionCounts)
	result.Unresolved = rejected + missed + d.resolved().Unreplayable
	if d.Replay != nil {
		result.Replay = d.Replay.Describe()
		result.Records += d.Replay.Moved
		result.Skipped += d.Replay.Skipped
	}
	result.Errors = max(p.Errors-d.removedErrors(), 0)
	if t := s.definitions.tableOf(d); t != nil && !hasRest(t) {
		result.Rest = 0
	}
	if d.Topics != "" {
		return result, s.describeMembers(ctx, d, result)
	}
	caveats := strings.Join(d.describeCaveats(p.Caveats), "; ")
	result.Warning = cmp.Or(result.Warning, s.definitions.collisionWarning(ctx, d), caveats,
		s.checker.compactionWarning(d), s.checker.textWarning(d, p), flattenedWarningOf(p))
	if !auth.Allowed(ctx, auth.Read, auth.Topic(d.Topic)) { // reasons quote records
		result.LastError = ""
		if result.Reason != "" {
			result.Reason = "(shown to those who may read the topic)"
		}
	}
	if auth.Allowed(ctx, auth.Read, auth.Topic(d.Topic)) { // keys are part of the records
		if result.Rest > 0 {
			result.RestPaths = p.RestPaths[:min(len(p.RestPaths), shownRestPaths)]
		}
		result.Misfits = s.describeMisfits(d, p)
		result.Migrations = s.describeMigrations(d, p)
	}
	upstream := s.o.Tables.Feeds.Upstream(ctx, s.definitions.index().sourceTables(d))
	b := s.progresses.wholeBacklogOf(ctx, d)
	for partition, end := range b.committed {
		next := p.position(int32(partition)).Next
		result.Partitions = append(result.Partitions, protocol.IngestionPartition{Partition: int32(partition), Offset: next, End: end})
	}
	lag, waiting := b.after(p)
	result.Lag = lag
	if upstream.Records != nil {
		result.Lag += *upstream.Records
	}
	if result.State == protocol.IngestionRunning {
		result.Reason = cmp.Or(waiting, upstream.Reason)
	}
	return result, nil
}

func describeState(result *protocol.Ingestion, d *definition, p progress) {
	isFailing := p.Failure != "" && p.Failed == d.Version
	isPaused := d.Paused && (!isFailing || !d.isReplaying()) // a replay goes on during a pause
	switch {
	case isPaused && d.Obstacle != nil:
		result.State = protocol.IngestionPaused
		result.Reason = d.Obstacle.Reason
		result.Skippable = true
	case isPaused:
		result.State = protocol.IngestionPaused
	case result.Node == supervisor.NoOwner:
		result.State = protocol.IngestionFailing
		result.Reason = tablejob.NoOwnerReason
	case isFailing && p.Rebuilding:
		result.Warning = p.Failure
	case isFailing:
		result.State = protocol.IngestionFailing
		result.Reason = p.Failure
		result.Skippable = p.Blocked != nil
	case len(d.Lost) > 0: // its worker has yet to report that
		partition := slices.Min(slices.Collect(maps.Keys(d.Lost)))
		result.State = protocol.IngestionFailing
		result.Reason = d.lostError(partition, d.Lost[partition]).Error()
	}
}

func eachPartition(topic *meta.Topic, f func(protocol.Bucket) error) error {
	var calls errgroup.Group
	calls.SetLimit(concurrentCalls)
	for partition := range topic.Partitions() {
		calls.Go(func() error { return f(protocol.Bucket{Topic: topic.Name, Bucket: partition}) })
	}
	return calls.Wait()
}

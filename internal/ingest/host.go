package ingest

import (
	"context"
	"maps"

	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/observe"
)

// owner returns the node that runs an ingestion, or [supervisor.NoOwner].
func (s *Service) owner(view *meta.State, name string) int32 {
	return supervisor.Owner(view, s.o.NodeID, supervisor.IngestionRank(name))
}

// Reconcile starts and stops workers, so that this node runs its ingestions as the metadata defines them.
func (s *Service) Reconcile(_ context.Context, view *meta.State) error {
	wanted := versions(view)
	maps.DeleteFunc(wanted, func(name string, _ uint64) bool { return s.owner(view, name) != s.o.NodeID })
	for _, w := range s.workers.Workers() {
		if version, isWanted := wanted[w.def.Name]; isWanted && version == w.def.stored && (w.def.hasLostName(view) || w.def.isAbandoned(view)) {
			wanted[w.def.Name] = ^version // a new worker deals with that
		}
	}
	return s.workers.Reconcile(wanted, func(name string, job *supervisor.Job) (*worker, error) {
		d, err := loadDefinition(view, name)
		if err != nil {
			return nil, err
		}
		return newWorker(s, d, job), nil
	})
}

// Close stops the workers and waits until they have saved their progress, or ctx ends.
func (s *Service) Close(ctx context.Context) error { return s.workers.Close(ctx) }

// States describes the ingestions that this node runs, without I/O.
func (s *Service) States() (states []observe.IngestionState) {
	for _, w := range s.workers.Workers() {
		p, loaded := w.report()
		if !loaded {
			continue
		}
		states = append(states, observe.IngestionState{
			Name: w.def.Name, Lag: w.tracker.lag(), Records: p.Records, Errors: p.Errors, Missed: p.Missed, Filtered: p.Filtered,
			Paused: w.def.Paused, Stalled: (p.Failure != "" && !p.Rebuilding) || (w.def.Paused && w.def.Obstacle != nil),
		})
	}
	return states
}

// progressOf returns the newest progress that this node knows.
func (s *Service) progressOf(d *definition) (progress, error) {
	if w, found := s.workers.Get(d.Name); found && w.def.stored == d.stored {
		if p, loaded := w.report(); loaded {
			return p, nil
		}
	}
	return loadProgress(s.o.Meta.View(), d)
}

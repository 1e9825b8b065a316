package ingest

import (
	"context"
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/observe"
)

// owner returns the node that runs an ingestion, or -1. Rendezvous hashing moves only the ingestions of a node that comes or goes.
func (s *Service) owner(view *meta.State, name string) int32 {
	if !view.Clustered() {
		return s.o.NodeID
	}
	owner, highest := int32(-1), uint64(0)
	for b := range view.Brokers() {
		if b.State != meta.BrokerActive || b.Flight == "" {
			continue
		}
		if score := xxhash.Sum64String(fmt.Sprint(name, "/", b.ID)); score >= highest {
			owner, highest = b.ID, score
		}
	}
	return owner
}

// Reconcile starts and stops workers, so that this node runs its ingestions as the metadata defines them.
func (s *Service) Reconcile(_ context.Context, view *meta.State) (failed error) {
	wanted := versions(view)
	s.mu.Lock()
	defer s.mu.Unlock()
	previous := map[string]*worker{}
	for name, w := range s.workers {
		if wanted[name] != w.stored || s.owner(view, name) != s.o.NodeID {
			w.stop()
			previous[name] = w
			delete(s.workers, name)
		}
	}
	for name := range wanted {
		if s.closed || s.workers[name] != nil || s.owner(view, name) != s.o.NodeID {
			continue
		}
		d, err := loadDefinition(view, name)
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		s.workers[name] = s.startWorker(d, previous[name])
	}
	return failed
}

// Close stops the workers and waits until they have saved their progress, or ctx ends.
func (s *Service) Close(ctx context.Context) error {
	s.mu.Lock()
	s.closed = true
	for _, w := range s.workers {
		w.stop()
	}
	s.mu.Unlock()
	done := make(chan struct{})
	go func() {
		s.running.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// States describes the ingestions that this node runs, without I/O.
func (s *Service) States() (states []observe.IngestionState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, w := range s.workers {
		p, loaded := w.snapshot()
		if loaded {
			states = append(states, observe.IngestionState{
				Name: name, Lag: w.lag(), Records: p.Records, Errors: p.Errors, Missed: p.Missed,
				Paused: w.Paused, Stalled: p.Failure != "" || w.Paused && w.Obstacle != nil,
			})
		}
	}
	return states
}

// progressOf returns the newest progress that this node knows.
func (s *Service) progressOf(d *definition) (progress, error) {
	s.mu.Lock()
	w := s.workers[d.Name]
	s.mu.Unlock()
	if w != nil && w.stored == d.stored {
		if p, loaded := w.snapshot(); loaded {
			return p, nil
		}
	}
	return loadProgress(s.o.Meta.View(), d)
}

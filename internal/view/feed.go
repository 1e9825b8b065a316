package view

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/placement/jobapi"
	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
)

const (
	// Reads share another node's answer about its views for answerLife, and wait for a new one for at most answerWait.
	answerLife = time.Second
	answerWait = time.Second
)

// recentAnswer is the last one of another node.
type recentAnswer struct {
	mu       sync.Mutex // is held while the node is asked
	answer   answer
	received time.Time
}

// Feeds implements [tableservice.Feeder].
func (s *Service) Feeds(state *meta.State, t *tablecatalog.Table) []tableservice.Feed {
	if !s.o.Catalog.IsView(t.ID) || hasEnded(state, t.ID) {
		return nil
	}
	d, err := loadDefinition(state, t.ID)
	if err != nil {
		problems := problemOf(t, "cannot be checked")
		return []tableservice.Feed{{
			Problems: func(context.Context) []tableservice.Problem { return problems },
			Lag:      func(context.Context) jobapi.Lag { return jobapi.Lag{} },
		}}
	}
	stored := s.storedProblem(state, t, d)
	if note := d.starNote(t.Name, s.hiddenColumns); note != "" {
		problem := problemOf(t, note)[0]
		problem.DelaysNothing = true
		stored = append(stored, problem)
	}
	owner := s.owner(state, t.ID)
	problems := func(ctx context.Context) []tableservice.Problem {
		if d.Paused {
			return stored
		}
		switch isStopped, err := s.isStopped(ctx, owner, d); {
		case err != nil:
			return problemOf(t, "is on a node that does not answer, so it may be out of date")
		case isStopped:
			return problemOf(t, "is stopped, so it may be out of date")
		}
		return stored
	}
	lag := func(ctx context.Context) jobapi.Lag { return s.measure(ctx, d) }
	return []tableservice.Feed{{Sources: d.Planned.Sources, Affects: d.Planned.affects, Problems: problems, Lag: lag, Columns: d.Planned.fedColumns(t)}}
}

// affects implements [tableservice.Feed.Affects].
func (p *planned) affects(source, column string) []string {
	if !slices.Contains(p.Columns[source], column) {
		return nil
	}
	if columns, isConfined := p.Confined[source][column]; isConfined {
		return columns
	}
	return []string{tableservice.AllColumns}
}

func problemOf(t *tablecatalog.Table, state string) []tableservice.Problem {
	return []tableservice.Problem{{Message: fmt.Sprintf("view %q %s; see 'tidemark view describe %[1]s'", t.Name, state)}}
}

// storedProblem returns the one that the metadata shows, if any.
func (s *Service) storedProblem(state *meta.State, t *tablecatalog.Table, d *definition) []tableservice.Problem {
	if d.Paused {
		return problemOf(t, "is paused, so it may be out of date")
	}
	c, err := loadCheckpoint(state, t.ID)
	if err != nil || !c.IsFilled {
		return problemOf(t, "is still being filled, so it lacks rows")
	}
	if s.replacedSource(d) != "" {
		return problemOf(t, "reads a view that was replaced, and is out of date until it is built anew")
	}
	if !t.Lifecycle.Phase.IsRebuilding() {
		return nil
	}
	for name, reached := range c.Sources {
		source, err := s.o.Catalog.Table(name)
		if err == nil && (source.ID != reached.Table || hashColumns(source, d.Planned.Columns[name]) != reached.Columns) {
			return problemOf(t, "is being built again after a change of its source, and may be out of date until then")
		}
	}
	return nil
}

// isStopped costs a call of another node at most once in answerLife.
func (s *Service) isStopped(ctx context.Context, owner int32, d *definition) (bool, error) {
	if owner == s.o.NodeID {
		w, isRunning := s.workers.Get(d.table)
		return isRunning && w.def.Version >= d.Version && w.job.Failure(supervisor.Whole) != nil, nil
	}
	known, _ := s.recent.LoadOrStore(owner, &recentAnswer{})
	recent := known.(*recentAnswer)
	recent.mu.Lock()
	defer recent.mu.Unlock()
	if time.Since(recent.received) > answerLife {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerWait) // other callers get the answer too
		defer cancel()
		recent.answer.Failures, recent.answer.err = s.ask(ctx, owner, FailuresRequest{})
		recent.received = time.Now()
	}
	failure, fails := recent.answer.ByTable[d.table]
	return fails && failure.Definition >= d.Version, recent.answer.err
}

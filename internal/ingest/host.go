package ingest

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/placement/jobapi"
	"github.com/tidemark-io/tidemark/internal/placement/jobrecord"
	"github.com/tidemark-io/tidemark/internal/placement/jobs"
	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablejob"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/observe"
)

// Jobs returns the ingestions as jobs.
func (s *Service) Jobs() jobs.Source { return s.workers }

func (s *Service) assign(view *meta.State) (map[string]jobs.Assignment, error) {
	assigned := map[string]jobs.Assignment{}
	for _, name := range jobrecord.Names(view, definitionPrefix) {
		assigned[name] = s.assignment(view, name)
	}
	return assigned, nil
}

// assignChanged returns the ingestions whose definitions have changed, and those whose tables were created, renamed or dropped.
func (s *Service) assignChanged(earlier, view *meta.State) (map[string]jobs.Assignment, error) {
	assigned := map[string]jobs.Assignment{}
	for _, name := range jobrecord.ChangedNames(earlier, view, definitionPrefix) {
		assigned[name] = s.assignment(view, name)
	}
	for id := range view.ChangedTables(earlier) {
		before, after := tableName(earlier, id), tableName(view, id)
		if before == after {
			continue
		}
		x := s.index() // if it is newer than view, the next call has the definitions that differ
		for _, d := range slices.Concat(x.byTableID[id], x.byTable[before], x.byTable[after]) {
			assigned[d.Name] = s.assignment(view, d.Name)
		}
	}
	return assigned, nil
}

// tableName returns "" for a table that does not exist.
func tableName(view *meta.State, id meta.TableID) string {
	if t, exists := view.TableByID(id); exists {
		return t.Name
	}
	return ""
}

// assignment is Idle for an ingestion that does not exist.
func (s *Service) assignment(view *meta.State, name string) jobs.Assignment {
	stored, exists := view.Get(definitionPrefix + name)
	version := stored.Version
	if w, found := s.workers.Get(name); found && version == w.def.Version && (w.def.hasLostName(view) || w.def.isAbandoned(view)) {
		version = ^version // a new worker deals with that
	}
	return jobs.Assignment{Version: version, Owner: s.o.Owner(view, name), Idle: !exists}
}

func (s *Service) start(view *meta.State, name string, job *supervisor.Job) (*worker, error) {
	d, err := loadDefinition(view, name)
	if err != nil {
		return nil, err
	}
	return newWorker(s, d, job), nil
}

// describeJob calls an ingestion failing that a record has paused, since nobody has asked for that pause.
func (s *Service) describeJob(ctx context.Context, view *meta.State, name string) (jobs.Description, error) {
	d, err := loadDefinition(view, name)
	if err != nil {
		return jobs.Description{}, err
	}
	job := jobs.Description{Name: name, MayDescribe: s.isVisible(ctx, d), MayRead: d.Topics != "" || auth.Allowed(ctx, auth.Read, auth.Topic(d.Topic))}
	job.Topic = d.Topic
	job.Sources = s.index().sourceTables(d)
	switch {
	case d.Paused && d.isReplaying(): // a replay goes on during a pause
	case d.Paused && d.Obstacle != nil:
		job.Status = jobs.Failing("paused by a record: %s", d.Obstacle.Reason)
	case d.Paused:
		job.Status.State = jobapi.Paused
	case s.o.Owner(view, name) == supervisor.NoOwner:
		job.Status = jobs.Failing(tablejob.NoOwnerReason)
	}
	return job, nil
}

func (w *worker) status() jobapi.Status {
	p, _ := w.report()
	switch {
	case p.Failure == "":
		return jobapi.Status{State: jobapi.Running}
	case p.Rebuilding:
		return jobapi.Status{State: jobapi.Running, Reason: p.Failure}
	}
	return jobs.Failing("%s", p.Failure)
}

func (s *Service) measureJob(ctx context.Context, w *worker) jobapi.Status {
	return s.measure(ctx, w.def)
}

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

// trackingWorker returns the worker whose progress may be ahead of the saved one, or nil. Just after a change of the definition, such
// as a pause, that is still the worker of the previous version.
func (s *Service) trackingWorker(d *definition) *worker {
	if w, found := s.tracking.Load(d.Name); found && w.(*worker).def.Source == d.Source {
		return w.(*worker)
	}
	return nil
}

// progressOf returns the newest progress that this node knows.
func (s *Service) progressOf(d *definition) (progress, error) {
	if w := s.trackingWorker(d); w != nil {
		p, _ := w.report()
		return p, nil
	}
	return loadProgress(s.o.Meta.View(), d)
}

package ingest

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// transientTime is how long a failure that says nothing about the ingestion, such as a change of leader, lasts before it is reported.
const transientTime = 10 * time.Second

// Host runs the ingestions of one node.
type Host struct {
	o            *Options
	definitions  *definitions
	errorsTables *errorsTables
	progresses   *progresses
	starter      *starter

	// memory bounds the records that the workers hold.
	memory  *semaphore.Weighted
	workers *jobs.Runner[string, *worker]
}

func (h *Host) newRunner() *jobs.Runner[string, *worker] {
	return jobs.NewRunner(h.o.NodeID, supervisor.Options{
		Clock:        supervisor.Clock{Now: h.o.Now},
		Log:          h.o.Log,
		Backoff:      backoff.Policy{Min: 50 * time.Millisecond, Max: 3 * time.Second},
		Transient:    tablejob.IsTransient,
		TransientFor: transientTime,
	}, jobs.Kind[string, *worker]{
		Name: "ingestion", Assign: h.assign, AssignChanged: h.assignChanged, Start: h.start,
		Describe: h.describeJob, Observe: (*worker).status, Measure: h.measureJob,
	})
}

// Jobs returns the ingestions as jobs.
func (h *Host) Jobs() jobs.Source { return h.workers }

func (h *Host) assign(view *meta.State) (map[string]jobs.Assignment, error) {
	assigned := map[string]jobs.Assignment{}
	for _, name := range jobrecord.Names(view, definitionPrefix) {
		assigned[name] = h.assignment(view, name)
	}
	return assigned, nil
}

// assignChanged returns the ingestions whose definitions have changed, and those whose tables were created, renamed or dropped.
func (h *Host) assignChanged(earlier, view *meta.State) (map[string]jobs.Assignment, error) {
	assigned := map[string]jobs.Assignment{}
	for _, name := range jobrecord.ChangedNames(earlier, view, definitionPrefix) {
		assigned[name] = h.assignment(view, name)
	}
	for id := range view.ChangedTables(earlier) {
		before, after := tableName(earlier, id), tableName(view, id)
		if before == after {
			continue
		}
		x := h.definitions.index() // if it is newer than view, the next call has the definitions that differ
		for _, d := range slices.Concat(x.byTableID[id], x.byTable[before], x.byTable[after]) {
			assigned[d.Name] = h.assignment(view, d.Name)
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
func (h *Host) assignment(view *meta.State, name string) jobs.Assignment {
	stored, exists := view.Get(definitionPrefix + name)
	version := stored.Version
	if w, found := h.workers.Get(name); found && version == w.def.Version && (w.def.hasLostName(view) || w.def.isAbandoned(view)) {
		version = ^version // a new worker deals with that
	}
	return jobs.Assignment{Version: version, Owner: h.o.Owner(view, name), Idle: !exists}
}

func (h *Host) start(view *meta.State, name string, job *supervisor.Job) (*worker, error) {
	d, err := loadDefinition(view, name)
	if err != nil {
		return nil, err
	}
	return h.newWorker(d, job), nil
}

// describeJob calls an ingestion failing that a record has paused, since nobody has asked for that pause.
func (h *Host) describeJob(ctx context.Context, view *meta.State, name string) (jobs.Description, error) {
	d, err := loadDefinition(view, name)
	if err != nil {
		return jobs.Description{}, err
	}
	job := jobs.Description{Name: name, MayDescribe: h.definitions.isVisible(ctx, d), MayRead: d.Topics != "" || auth.Allowed(ctx, auth.Read, auth.Topic(d.Topic))}
	job.Topic = d.Topic
	job.Sources = h.definitions.index().sourceTables(d)
	switch {
	case h.progresses.isIdle(d):
		job.Status = jobapi.Status{State: jobapi.Done, Reason: "its topic was deleted"}
	case d.Paused && d.isReplaying(): // a replay goes on during a pause
	case d.Paused && d.Obstacle != nil:
		job.Status = jobs.Failing("paused by a record: %s", d.Obstacle.Reason)
	case d.Paused:
		job.Status.State = jobapi.Paused
	case h.o.Owner(view, name) == supervisor.NoOwner:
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

func (h *Host) measureJob(ctx context.Context, w *worker) jobapi.Status {
	return h.progresses.measure(ctx, w.def)
}

// States describes the ingestions that this node runs, without I/O.
func (h *Host) States() (states []observe.IngestionState) {
	for _, w := range h.workers.Workers() {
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

// expedite makes those of the ingestions that run on this node store their next rounds without waiting for more records.
func (h *Host) expedite(definitions ...*definition) {
	for _, d := range definitions {
		if w, found := h.workers.Get(d.Name); found {
			supervisor.Wake(w.awaited)
		}
	}
}

// saveProgress stores the progress of this node's ingestions into a table.
func (h *Host) saveProgress(ctx context.Context, table meta.TableID) {
	for _, w := range h.workers.Workers() {
		if w.def.TableID == table {
			w.save(ctx)
		}
	}
}

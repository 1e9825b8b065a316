package view

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// transientTime is how long a failure that may pass, such as a change of leader, lasts before a view counts as stopped.
const transientTime = 30 * time.Second

// Host runs the views of one node, and knows why those of any node are stopped.
type Host struct {
	o           *Options
	definitions *definitions
	observer    *observer
	sql         *sqlWorkers
	refills     *Refills

	workers *jobs.Runner[meta.TableID, *worker]
	// attempts counts the attempts at a round that this node has begun, of all views.
	attempts atomic.Int64
	// recent has a [*recentAnswer] for each other node, by its id.
	recent sync.Map
}

func (h *Host) newRunner() *jobs.Runner[meta.TableID, *worker] {
	return jobs.NewRunner(h.o.NodeID, supervisor.Options{
		Log:          h.o.Log,
		Backoff:      backoff.Policy{Min: 100 * time.Millisecond, Max: 10 * time.Second},
		Transient:    tablejob.IsTransient,
		TransientFor: transientTime,
	}, jobs.Kind[meta.TableID, *worker]{
		Name: "view", Assign: h.assign, AssignChanged: h.assignChanged, Start: h.start, Describe: h.describeJob, Measure: h.measureJob,
	})
}

// Jobs returns the views as jobs.
func (h *Host) Jobs() jobs.Source { return h.workers }

func (h *Host) owner(state *meta.State, id meta.TableID) int32 {
	return supervisor.OwnerWithSQL(state, h.o.NodeID, supervisor.IngestionRank(fmt.Sprint("view/", id)))
}

func (h *Host) assign(state *meta.State) (map[meta.TableID]jobs.Assignment, error) {
	return h.assignEach(state, definedIDs(state)), nil
}

func (h *Host) assignChanged(earlier, state *meta.State) (map[meta.TableID]jobs.Assignment, error) {
	changed := tablecatalog.WithChangedKey(earlier, state, tablecatalog.ViewPrefix)
	maps.Copy(changed, tablecatalog.Changed(earlier, state))
	return h.assignEach(state, changed), nil
}

func (h *Host) assignEach(state *meta.State, ids map[meta.TableID]bool) map[meta.TableID]jobs.Assignment {
	assigned := map[meta.TableID]jobs.Assignment{}
	for id := range ids {
		stored, isView := state.Get(tablecatalog.ViewKey(id))
		if !isView {
			assigned[id] = jobs.Assignment{Idle: true}
			continue
		}
		a := jobs.Assignment{Owner: h.owner(state, id)}
		if !hasEnded(state, id) { // otherwise a new worker removes its keys
			d, err := loadDefinition(state, id) // the start of the worker reports an error
			a.Version = stored.Version
			a.Idle = err == nil && d.Paused
		}
		assigned[id] = a
	}
	return assigned
}

func (h *Host) start(state *meta.State, id meta.TableID, job *supervisor.Job) (*worker, error) {
	d, err := loadDefinition(state, id)
	if err != nil {
		return nil, err
	}
	return &worker{
		o: h.o, definitions: h.definitions, observer: h.observer, sql: h.sql, refills: h.refills, attempts: &h.attempts,
		def: d, program: d.Planned.program(), job: job, wake: make(chan struct{}, 1), sliceRows: sliceRows, failedRequests: map[meta.TableID]uint64{},
	}, nil
}

func (h *Host) describeJob(ctx context.Context, state *meta.State, id meta.TableID) (jobs.Description, error) {
	d, err := loadDefinition(state, id)
	if err != nil {
		return jobs.Description{}, err
	}
	t, exists := state.TableByID(id)
	if !exists || hasEnded(state, id) {
		return jobs.Description{Unlisted: true}, nil
	}
	name := h.o.Catalog.RightsNamesAsOf(state, t)[0]
	job := jobs.OfTopics(ctx, t.Name, name)
	job.Table = id
	job.Sources = d.Planned.Sources
	job.MayRead = h.definitions.mayReadSources(ctx, d)
	if d.Paused {
		job.Status.State = jobapi.Paused
	}
	return job, nil
}

func (h *Host) measureJob(ctx context.Context, w *worker) jobapi.Status {
	return jobapi.Status{Lag: h.observer.measure(ctx, w.def)}
}

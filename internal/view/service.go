package view

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/placement/jobapi"
	"github.com/tidemark-io/tidemark/internal/placement/jobs"
	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
	"github.com/tidemark-io/tidemark/internal/sql/sqlpool"
	"github.com/tidemark-io/tidemark/internal/table/rebuild"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablejob"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
)

// Options configure [New].
type Options struct {
	tablejob.Env
	Rebuilds *rebuild.Service
	Captures Captures
}

// Captures are the jobs that fill tables from PostgreSQL.
type Captures interface {
	// FillerOf returns the name of the one that fills a table, or "".
	FillerOf(*tablecatalog.Table) (string, error)
	// Feeds is a [tableservice.Feeder].
	Feeds(*meta.State, *tablecatalog.Table) []tableservice.Feed
	// Offsets is a [tableservice.CaptureOffsetsFunc].
	Offsets(ctx context.Context, tables []*tablecatalog.Table, isForwarded bool) (tableservice.CaptureOffsets, error)
}

// Service manages the views of a cluster and runs those of one node. It is safe for concurrent use. The caller's session comes
// from the context, and tableservice.KindOf classifies errors.
type Service struct {
	rebuild.NoHandOver
	o       Options
	workers *jobs.Runner[meta.TableID, *worker]
	sql     *sqlpool.Pool // nil if SQL workers are off
	// unfinishedName names a table that a restart of this node drops.
	unfinishedName func(name string) string
	slots          *slots
	// attempts counts the attempts at a round that this node has begun, of all views.
	attempts atomic.Int64
	// recent has a [*recentAnswer] for each other node, by its id.
	recent sync.Map
}

// transientTime is how long a failure that may pass, such as a change of leader, lasts before a view counts as stopped.
const transientTime = 30 * time.Second

// New returns a service that runs nothing until [Service.ConnectSQL] is called and [Service.Jobs] are reconciled.
func New(o Options) *Service {
	s := &Service{o: o}
	s.workers = jobs.NewRunner(o.NodeID, supervisor.Options{
		Log:          o.Log,
		Backoff:      backoff.Policy{Min: 100 * time.Millisecond, Max: 10 * time.Second},
		Transient:    tablejob.IsTransient,
		TransientFor: transientTime,
	}, jobs.Kind[meta.TableID, *worker]{
		Name: "view", Assign: s.assign, AssignChanged: s.assignChanged, Start: s.start, Describe: s.describeJob, Measure: s.measureJob,
	})
	return s
}

// ConnectSQL gives the service the SQL workers, or nil if they are off. Long rounds take half of them, so that queries find the others free.
// unfinishedName returns a temporary name for a new table, under which a restart of this node drops it.
func (s *Service) ConnectSQL(pool *sqlpool.Pool, unfinishedName func(name string) string) {
	s.sql = pool
	s.unfinishedName = unfinishedName
	limit := 1
	if pool != nil {
		limit = max(pool.Workers()/2, 1)
	}
	s.slots = &slots{ordinary: limit}
}

// Jobs returns the views as jobs.
func (s *Service) Jobs() jobs.Source { return s.workers }

func (s *Service) owner(state *meta.State, id meta.TableID) int32 {
	return supervisor.OwnerWithSQL(state, s.o.NodeID, supervisor.IngestionRank(fmt.Sprint("view/", id)))
}

func (s *Service) assign(state *meta.State) (map[meta.TableID]jobs.Assignment, error) {
	return s.assignEach(state, definedIDs(state)), nil
}

func (s *Service) assignChanged(earlier, state *meta.State) (map[meta.TableID]jobs.Assignment, error) {
	changed := tablecatalog.WithChangedKey(earlier, state, tablecatalog.ViewPrefix)
	maps.Copy(changed, tablecatalog.Changed(earlier, state))
	return s.assignEach(state, changed), nil
}

func (s *Service) assignEach(state *meta.State, ids map[meta.TableID]bool) map[meta.TableID]jobs.Assignment {
	assigned := map[meta.TableID]jobs.Assignment{}
	for id := range ids {
		stored, isView := state.Get(tablecatalog.ViewKey(id))
		if !isView {
			assigned[id] = jobs.Assignment{Idle: true}
			continue
		}
		a := jobs.Assignment{Owner: s.owner(state, id)}
		if !hasEnded(state, id) { // otherwise a new worker removes its keys
			d, err := loadDefinition(state, id) // the start of the worker reports an error
			a.Version = stored.Version
			a.Idle = err == nil && d.Paused
		}
		assigned[id] = a
	}
	return assigned
}

func (s *Service) start(state *meta.State, id meta.TableID, job *supervisor.Job) (*worker, error) {
	d, err := loadDefinition(state, id)
	if err != nil {
		return nil, err
	}
	return &worker{
		service: s, o: &s.o, def: d, job: job, wake: make(chan struct{}, 1), sliceRows: sliceRows, failedRequests: map[meta.TableID]uint64{},
	}, nil
}

func (s *Service) describeJob(ctx context.Context, state *meta.State, id meta.TableID) (jobs.Description, error) {
	d, err := loadDefinition(state, id)
	if err != nil {
		return jobs.Description{}, err
	}
	t, exists := state.TableByID(id)
	if !exists || hasEnded(state, id) {
		return jobs.Description{Unlisted: true}, nil
	}
	name := s.o.Catalog.RightsNames(t.Name)[0]
	job := jobs.OfTopics(ctx, t.Name, name)
	job.Table = id
	job.Sources = d.Planned.Sources
	job.MayRead = s.mayReadSources(ctx, d)
	if d.Paused {
		job.Status.State = jobapi.Paused
	}
	return job, nil
}

func (s *Service) measureJob(ctx context.Context, w *worker) jobapi.Status {
	return jobapi.Status{Lag: s.measure(ctx, w.def)}
}

func (s *Service) measure(ctx context.Context, d *definition) jobapi.Lag {
	lag, err := s.lag(ctx, d)
	if err != nil {
		return jobapi.Lag{}
	}
	return jobapi.Lag{Records: &lag}
}

func invalid(format string, args ...any) error {
	return tableservice.Errorf(tableservice.Invalid, format, args...)
}

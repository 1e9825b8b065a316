// Package rebuild gives a table another key, layout or column types while it is in use.
//
// A rebuild fills a staged table beside the old one, and then swaps their names with one command of the metadata. The staged table
// gets a copy of the old one's rows, and then follows its log. Before the swap, writes pause: those that cannot be repeated are
// drained, the buckets are sealed, and the last rows are copied and counted. The old table stays sealed, so it can still tell a
// writer which of its batches it has.
//
// One node runs a rebuild. Every step may be repeated, and every change of the metadata is conditional, so a crash or a second
// owner only repeats work. Each attempt first ends a pause that an earlier one has left.
package rebuild

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"time"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/placement/jobapi"
	"github.com/tidemark-io/tidemark/internal/placement/jobs"
	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// concurrentRebuilds is how many rebuilds and checks share a node's memory. Further ones wait.
const concurrentRebuilds = 2

// Options configure [New].
type Options struct {
	NodeID  int32
	Meta    *meta.Log
	Catalog *tablecatalog.Catalog
	Tables  *tableservice.Service
	// Store opens the object store.
	Store func(context.Context) (objstore.Store, error)
	// MemoryBytes bounds the rows that the rebuilds of this node hold. They draw on Pool, which may be nil.
	MemoryBytes int64
	Pool        *budget.Pool
	Now         func() time.Time
	Log         *slog.Logger
}

// Ingestions are the jobs that write to tables with sources. A bucket's positions do not survive a swap, so their own progress must
// be exact by then.
type Ingestions interface {
	PlanChecker
	// SaveProgress stores the progress of this node's ingestions into a table whose writes are drained.
	SaveProgress(ctx context.Context, table meta.TableID)
	// CheckSettled says why an ingestion could not go on in the successor of a table whose buckets have these positions.
	CheckSettled(table meta.TableID, stored []arrowbatch.Source) error
	// Refill starts to decode an ingestion's topic again into a staged table, unless that has begun, and reports how far it is.
	Refill(ctx context.Context, refill Refill, staged *tablecatalog.Table) (RefillProgress, error)
	// HandOver adds to a swap what makes the refill replace its ingestion. Its error may be a [*StopError].
	HandOver(ctx context.Context, refill Refill, staged *tablecatalog.Table, swap *tablecatalog.Change) error
}

// Service manages the rebuilds of a cluster and runs those of one node. It is safe for concurrent use. The caller's session comes
// from the context, and tableservice.KindOf classifies errors.
type Service struct {
	o          Options
	ingestions Ingestions
	captures   Captures
	views      Views
	memory     *budget.Budget
	workers    *jobs.Runner[meta.TableID, *worker]
}

// New returns a service that runs nothing until [Service.Connect] and [Service.Reconcile] are called.
func New(o Options) *Service {
	s := &Service{o: o, memory: o.Pool.NewBudget(o.MemoryBytes)}
	s.workers = jobs.NewRunner(o.NodeID, supervisor.Options{
		Clock:        supervisor.Clock{Now: o.Now},
		Log:          o.Log,
		Backoff:      backoff.Policy{Min: 100 * time.Millisecond, Max: 10 * time.Second},
		Transient:    func(error) bool { return true },
		TransientFor: 30 * time.Second,
	}, jobs.Kind[meta.TableID, *worker]{Name: "rebuild", Assign: s.assign, AssignChanged: s.assignChanged, Start: s.start, Describe: s.describeJob})
	return s
}

// Connect gives the service the ingestions, which depend on it in turn.
func (s *Service) Connect(ingestions Ingestions) { s.ingestions = ingestions }

// Jobs returns the rebuilds as jobs.
func (s *Service) Jobs() jobs.Source { return s.workers }

// Reconcile starts and stops workers, so that this node runs its rebuilds as the metadata defines them.
func (s *Service) Reconcile(ctx context.Context, view *meta.State) error {
	return s.workers.Reconcile(ctx, view)
}

func (s *Service) assign(view *meta.State) (map[meta.TableID]jobs.Assignment, error) {
	assigned, err := s.assignChanged(meta.Empty(), view)
	maps.DeleteFunc(assigned, func(_ meta.TableID, a jobs.Assignment) bool { return a.Idle })
	return assigned, err
}

func (s *Service) assignChanged(earlier, view *meta.State) (map[meta.TableID]jobs.Assignment, error) {
	changed := tablecatalog.WithChangedKey(earlier, view, recordPrefix)
	for id := range tablecatalog.Changed(earlier, view) {
		changed[id] = true
		for _, state := range []*meta.State{earlier, view} {
			if successor, exists := state.TableByID(id); exists {
				for setAside := range view.TablesWithPrefix(successor.Name + "__old_") {
					changed[setAside.ID] = true
				}
			}
		}
	}
	assigned := map[meta.TableID]jobs.Assignment{}
	for id := range changed {
		assigned[id] = s.assignment(view, id)
	}
	return assigned, nil
}

// assignment is Idle for a table that has no rebuild.
func (s *Service) assignment(view *meta.State, id meta.TableID) jobs.Assignment {
	stored, hasRecord := view.Get(recordKey(id))
	t, exists := view.TableByID(id)
	if !hasRecord && (!exists || successorOfSetAside(view, t) == nil) {
		return jobs.Assignment{Idle: true}
	}
	a := jobs.Assignment{Owner: supervisor.Owner(view, s.o.NodeID, supervisor.IngestionRank(fmt.Sprint("rebuild/", id)))}
	if exists { // otherwise a new worker removes the record
		a.Version = stored.Version
	}
	return a
}

func (s *Service) start(view *meta.State, id meta.TableID, job *supervisor.Job) (*worker, error) {
	r, err := loadRecord(view, id)
	if isNotFound(err) { // the table was set aside
		r = &record{Table: id}
	} else if err != nil {
		return nil, err
	}
	return &worker{service: s, o: &s.o, record: r, job: job, log: job.Label("rebuild", r.Name)}, nil
}

// describeJob names a rebuild as its table is named now. One that is done remains a job until it has dropped the old table,
// but only a table's latest rebuild is listed.
func (s *Service) describeJob(ctx context.Context, view *meta.State, id meta.TableID) (jobs.Description, error) {
	r, err := loadRecord(view, id)
	if isNotFound(err) {
		return jobs.Description{Unlisted: true}, nil
	}
	if err != nil {
		return jobs.Description{}, err
	}
	name := r.Name
	old, exists := view.TableByID(id)
	if exists {
		name = s.o.Catalog.RightsNames(old.Name)[0]
	}
	now, err := s.describe(ctx, name, r)
	if err != nil {
		return jobs.Description{}, err
	}
	job := jobs.OfTopics(ctx, name, name)
	job.Unlisted = !exists || r.Reason == Cancelled
	job.Status.Reason = now.Reason
	switch {
	case r.State == protocol.RebuildDone:
		job.Status.State = jobapi.Done
		job.Unlisted = job.Unlisted || !s.isLatest(name, r)
	case r.State == protocol.RebuildStopped:
		job.Status.State = jobapi.Stopped
	case now.Total > now.Done: // the total is an estimate, so reaching it does not show that nothing is left
		job.Status.Records = new(now.Total - now.Done)
	}
	if p := s.captureProgress(r); p.State != "" {
		job.Status.State = p.State
		job.Status.Reason = p.Failure
	}
	return job, nil
}

func (s *Service) isLatest(table string, r *record) bool {
	t, err := s.o.Catalog.Table(table)
	if err != nil {
		return false
	}
	latest, err := s.find(t, 0)
	return err == nil && latest.Table == r.Table
}

// Close stops the workers and waits for them, or until ctx ends.
func (s *Service) Close(ctx context.Context) error { return s.workers.Close(ctx) }

// takeSlot waits for a share of the memory.
func (s *Service) takeSlot(ctx context.Context) (release func(), err error) {
	if err := s.memory.Acquire(ctx, s.slotBytes()); err != nil {
		return nil, err
	}
	return func() { s.memory.Release(s.slotBytes()) }, nil
}

func (s *Service) slotBytes() int64 { return s.o.MemoryBytes / concurrentRebuilds }

// catchUp makes this node's metadata as new as any that another node has acted on.
func (s *Service) catchUp(ctx context.Context) error {
	if !s.o.Meta.View().Clustered() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	return s.o.Meta.CatchUp(ctx)
}

func (s *Service) commit(ctx context.Context, change *tablecatalog.Change) error {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	return s.o.Catalog.Commit(ctx, change)
}

// StopError ends a rebuild before its swap, because a person must decide.
type StopError struct {
	Reason string
	// Findings names rows, so it is shown only to those who may read the table.
	Findings []string
}

func (e *StopError) Error() string { return e.Reason }

// errRestart begins the errors after which the staged table cannot be completed, while a new one may be.
var errRestart = errors.New("the copy must begin again")

func invalid(format string, args ...any) error {
	return tableservice.Errorf(tableservice.Invalid, format, args...)
}

func isNotFound(err error) bool { return tableservice.KindOf(err) == tableservice.NotFound }

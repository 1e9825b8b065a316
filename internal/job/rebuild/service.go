package rebuild

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// concurrentRebuilds is how many rebuilds and checks share a node's memory. Further ones wait.
const concurrentRebuilds = 2

// Options configure [New].
type Options struct {
	tablejob.Env
	// MayExpire reports whether the clock can be trusted to drop a replaced table. Nil is always.
	MayExpire func() bool
	// IsHeld reports whether an ingestion or a view has yet to go on from a replaced table to the next. Nil is never.
	IsHeld func(meta.TableID) bool
	// Store opens the object store.
	Store func(context.Context) (objstore.Store, error)
	// MemoryBytes bounds the rows that the rebuilds of this node hold. They draw on Pool, which may be nil.
	MemoryBytes int64
	Pool        *budget.Pool
	// SortDir holds the temporary files for the keys of long changelogs, and the rows of large updates. If it is empty, memory does.
	SortDir string
	// Recovery is the object store's copy of the metadata. It may be nil.
	Recovery RecoveryCatalog
	// Grace is how long the objects of a dropped table stay. Zero is longer than minKeepOld.
	Grace time.Duration
	// Disk is nil unless the object store shares the node's disk.
	Disk *Disk
}

// Service manages the rebuilds of a cluster and runs those of one node. It is safe for concurrent use. The caller's session comes
// from the context, and tableservice.KindOf classifies errors.
type Service struct {
	o       Options
	fillers map[Kind]Filler
	memory  *budget.Budget
	workers *jobs.Runner[meta.TableID, *worker]
	// differenceReader may be nil.
	differenceReader DifferenceReader

	freeing sync.Mutex // held while old copies are deleted early
	// hasGarbage is set if a statement may have left objects since then.
	hasGarbage atomic.Bool
}

// New returns a service that runs nothing until [Service.Jobs] are reconciled. It adds its hooks to the table service.
func New(o Options) *Service {
	s := &Service{o: o, fillers: map[Kind]Filler{}, memory: o.Pool.NewBudget(o.MemoryBytes)}
	s.workers = jobs.NewRunner(o.NodeID, supervisor.Options{
		Clock:        supervisor.Clock{Now: o.Now},
		Log:          o.Log,
		Backoff:      backoff.Policy{Min: 100 * time.Millisecond, Max: 10 * time.Second},
		Transient:    tablejob.IsTransient,
		TransientFor: 30 * time.Second,
	}, jobs.Kind[meta.TableID, *worker]{Name: "rebuild", Assign: s.assign, AssignChanged: s.assignChanged, Start: s.start, Describe: s.describeJob})
	o.Tables.Hooks.CheckAlteration.Add(s.CheckAlteration)
	o.Tables.Hooks.EraseObjects.Add(s.Erase)
	o.Tables.Hooks.FreeSpace.Add(s.freeSpace)
	return s
}

// AddFiller is for the constructor of a kind of job that fills tables. It must not run concurrently with any other method.
func (s *Service) AddFiller(kind Kind, filler Filler) { s.fillers[kind] = filler }

// Jobs returns the rebuilds as jobs.
func (s *Service) Jobs() jobs.Source { return s.workers }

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
	a := jobs.Assignment{Owner: s.o.Owner(view, fmt.Sprint("rebuild/", id))}
	if exists { // otherwise a new worker removes the record
		a.Version = stored.Version
	}
	if r, err := loadRecord(view, id); err == nil && r.isRunning() && r.Node != nil {
		if broker, isMember := view.Broker(*r.Node); isMember && broker.Alive() { // otherwise another node stops it
			a.Owner = *r.Node
		}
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
// but only a table's latest rebuild is listed. A table that was set aside is listed under its own name.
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
		name = s.o.Catalog.RightsNamesAsOf(view, old)[0]
	}
	now, err := s.describe(ctx, name, r)
	if err != nil {
		return jobs.Description{}, err
	}
	job := jobs.OfTopics(ctx, name, name)
	job.Unlisted = !exists || r.Reason == Cancelled
	job.Status.Reason = now.Reason
	switch {
	case r.isSetAside() && exists:
		job = jobs.OfTopics(ctx, old.Name, name)
		job.Status = jobapi.Status{State: jobapi.Done, Reason: setAsideNote}
	case r.State == protocol.RebuildDone:
		job.Status.State = jobapi.Done
		job.Unlisted = job.Unlisted || !s.isLatest(name, r)
	case r.State == protocol.RebuildStopped:
		job.Status.State = jobapi.Stopped
	case now.Total > now.Done: // the total is an estimate, so reaching it does not show that nothing is left
		job.Status.Records = new(now.Total - now.Done)
	}
	if staged := s.stagedOf(r); staged != nil && r.isRunning() && r.Refill != nil {
		if p, _ := s.fillers[r.Refill.By].RefillProgress(*r.Refill, staged, nil); p.State != "" { // the worker reports the error
			job.Status.State = p.State
			job.Status.Reason = p.Failure
		}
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

// takeSlot waits for a share of the memory.
func (s *Service) takeSlot(ctx context.Context) (release func(), err error) {
	if err := s.memory.Acquire(ctx, s.slotBytes()); err != nil {
		return nil, err
	}
	return func() { s.memory.Release(s.slotBytes()) }, nil
}

// SortDir returns that of its options.
func (s *Service) SortDir() string { return s.o.SortDir }

func (s *Service) slotBytes() int64 { return s.o.MemoryBytes / concurrentRebuilds }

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

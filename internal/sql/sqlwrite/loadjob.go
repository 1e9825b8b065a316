package sqlwrite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var loadBackoff = backoff.Policy{Min: 100 * time.Millisecond, Max: 5 * time.Second}

// abortWait is how long a failed statement waits for the drop of its staged table.
const abortWait = 5 * time.Second

// Jobs returns the loads as jobs. The node must reconcile and close them.
func (s *Service) Jobs() jobs.Source { return s.jobs }

func (s *Service) newJobs() jobs.Source {
	options := supervisor.Options{Log: s.o.Log, Backoff: loadBackoff, Transient: tablejob.IsTransient, TransientFor: 30 * time.Second}
	start := func(_ *meta.State, name string, job *supervisor.Job) (loadJob, error) {
		job.Label("load", name)
		return loadJob{service: s, name: name}, nil
	}
	return jobs.NewRunner(s.o.NodeID, options, jobs.Kind[string, loadJob]{Name: "load", Assign: s.assignLoads, Start: start, Describe: s.describeLoad})
}

// assignLoads gives a load whose node is down to every live node. The first to change its record keeps it.
func (s *Service) assignLoads(view *meta.State) (map[string]jobs.Assignment, error) {
	assigned := map[string]jobs.Assignment{}
	for _, l := range tablecatalog.Loads(view) {
		assigned[l.Staged] = jobs.Assignment{Owner: s.ownerOf(view, l), Idle: l.IsStopped && s.hasTables(l)}
	}
	return assigned, nil
}

func (s *Service) ownerOf(view *meta.State, l tablecatalog.Load) int32 {
	self, _ := view.Broker(s.o.NodeID)
	node, _ := view.Broker(l.Node)
	if !view.Clustered() || (!node.Alive() && self.State == meta.BrokerActive) {
		return s.o.NodeID
	}
	return l.Node
}

// hasTables reports whether both tables of a committed load are still there.
func (s *Service) hasTables(l tablecatalog.Load) bool {
	_, isStaged := s.o.Meta.View().Table(l.Staged)
	target, err := s.o.Catalog.ByID(l.Target)
	return isStaged && err == nil && target.Lifecycle.Phase != tablecatalog.Retired
}

func (s *Service) describeLoad(ctx context.Context, view *meta.State, name string) (jobs.Description, error) {
	table := s.o.Catalog.RightsNames(name)[0]
	job := jobs.OfTopics(ctx, name, table)
	l, _ := tablecatalog.FindLoad(view, name)
	job.Unlisted = !l.IsStopped && !l.IsInterrupted
	if l.IsStopped {
		job.Status = jobapi.Status{State: jobapi.Stopped, Reason: "the table has only a part of an INSERT or COPY. " + s.stoppedAdvice(table, l)}
	}
	return job, nil
}

// partialLoads is a [tableservice.Feeder] that refuses the reads of a table which has only a part of a statement.
func (s *Service) partialLoads(_ *meta.State, t *tablecatalog.Table) (feeds []tableservice.Feed) {
	for _, l := range s.stoppedLoads(t) {
		problem := tableservice.Problem{
			Message: fmt.Sprintf("table %q has only a part of an INSERT or COPY; 'tidemark jobs' says how to store the rest", t.Name),
			Pause:   "DROP TABLE " + quoted(l.Staged), DelaysNothing: true,
		}
		problems := func(context.Context) []tableservice.Problem { return []tableservice.Problem{problem} }
		lag := func(context.Context) jobapi.Lag { return jobapi.Lag{} } // unknown
		feeds = append(feeds, tableservice.Feed{Problems: problems, Lag: lag, HasNoJob: true})
	}
	return feeds
}

// canResume reports whether the buckets of a stopped load's target know which of its rows they have.
func (s *Service) canResume(l tablecatalog.Load) bool { return !l.IsRebuilt && s.hasTables(l) }

func quoted(name string) string {
	database, table := protocol.SplitName(name)
	return fmt.Sprintf("%q.%q", database, table)
}

func (s *Service) stoppedAdvice(table string, l tablecatalog.Load) string {
	if !s.canResume(l) {
		return fmt.Sprintf("Since the table was rebuilt, it is unknown which rows it lacks. Save what you need from %s, whose last %d rows are those of the statement, "+
			"and then run DROP TABLE %[1]s", quoted(l.Staged), l.Rows)
	}
	return fmt.Sprintf("To store its other rows, remove the cause and run ALTER TABLE %s APPEND FROM %s. To do without them, run DROP TABLE %[2]s",
		quoted(table), quoted(l.Staged))
}

// loadJob waits while this process runs the load's statement. Then it appends the rows if they are committed, and otherwise drops them.
type loadJob struct {
	service *Service
	name    string
}

func (j loadJob) Run(ctx context.Context) error {
	s := j.service
	for ctx.Err() == nil {
		changed := s.o.Meta.Changes()
		statement := s.statements.find(j.name) // first, since one that has ended has left the record as it is read next
		view := s.o.Meta.View()
		l, found := tablecatalog.FindLoad(view, j.name)
		isInterrupted := statement.done == nil || isClosed(statement.canceled)
		if isInterrupted {
			statement.canceled = nil // which would end each wait at once
		}
		var err error
		switch {
		case !found:
			return nil
		case s.ownerOf(view, l) != s.o.NodeID, l.IsStopped && s.hasTables(l): // the runner is about to end this worker
			await(ctx, changed, runningStatement{})
		case l.IsAppending() && isInterrupted && (!l.IsInterrupted || l.Node != s.o.NodeID):
			l.Node = s.o.NodeID
			l.IsInterrupted = true
			err = s.putLoad(ctx, l)
		case statement.done != nil:
			await(ctx, changed, statement)
		case l.IsAppending():
			err = s.appendAlone(ctx, j.name)
		case l.IsStopped:
			err = s.endReplacedLoad(ctx, l)
		case l.Swaps != 0:
			err = s.endLostSwap(ctx, l)
		default:
			err = s.removeLoad(ctx, l)
		}
		if err != nil && !errors.Is(err, meta.ConfigConflict) && !MayHaveChanged(err) {
			return err
		}
	}
	return nil
}

// await returns when the metadata or the statement has changed, or may have.
func await(ctx context.Context, changed <-chan struct{}, statement runningStatement) {
	select {
	case <-ctx.Done():
	case <-changed:
	case <-statement.done:
	case <-statement.canceled:
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// appendAlone is [Service.appendLoad] without a statement. Such calls take turns, and do not wait for the memory of statements, which
// may be waiting for them.
func (s *Service) appendAlone(ctx context.Context, name string) error {
	if err := s.resumed.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.resumed.Release(1)
	// The commit may have applied without its save. It changes no table, so the WAL would not wait for it, and a recovery from the
	// catalog would drop the load and keep the rows that were appended.
	if err := s.o.SaveCatalog(ctx); err != nil {
		return err
	}
	return s.appendLoad(ctx, name, s.removeLoad)
}

// loadEnd is the last step of a load whose target has all its rows.
type loadEnd func(context.Context, tablecatalog.Load) error

// appendLoad gives the target of a committed load the rows that it lacks, and ends the load. After an error it may be repeated,
// unless [MayHaveChanged] holds: the target then keeps a part of the rows.
func (s *Service) appendLoad(ctx context.Context, name string, end loadEnd) error {
	l, found := tablecatalog.FindLoad(s.o.Meta.View(), name)
	if !found || !l.IsCommitted() {
		return nil
	}
	staged, stagedErr := s.o.Catalog.Table(name)
	target, err := s.o.Catalog.ByID(l.Target)
	switch {
	case isMissing(err): // the rows would have gone with it
		return s.removeLoad(ctx, l)
	case err != nil:
		return err
	case isMissing(stagedErr):
		return s.loseLoad(ctx, l, target)
	case stagedErr != nil:
		return stagedErr
	case l.IsStopped:
		return s.stoppedError(errors.New("the table has refused a row"), target, l)
	case target.Lifecycle.Phase == tablecatalog.Retired:
		return s.endReplacedLoad(ctx, l)
	}
	err = s.appendStaged(ctx, l, staged, target)
	switch tableservice.KindOf(err) {
	case tableservice.Invalid, tableservice.OutOfRange, tableservice.DataLoss:
		return s.stopLoad(ctx, l, target, err)
	}
	if err != nil {
		return err
	}
	now, found := tablecatalog.FindLoad(s.o.Meta.View(), name) // the job may have marked it meanwhile
	if !found || !now.HasCommitOf(l) {
		return nil
	}
	return end(ctx, now)
}

// appendStaged matches the columns by their ids, so a later change of the target acts on these rows as on its stored ones.
func (s *Service) appendStaged(ctx context.Context, l tablecatalog.Load, staged, target *tablecatalog.Table) error {
	committed, err := target.Version(l.SchemaID)
	if err != nil {
		return err
	}
	names := arrowcast.Names(staged.Versions[0].Schema)
	if l.HasChanges {
		names = names[:len(names)-1]
	}
	if committed, err = committed.Select(names); err != nil {
		return err
	}
	newest := target.Newest()
	if target.Keyed() { // whose other columns keep their values
		newest = newest.At(newest.Shared(committed))
	}
	c := logAppend{service: s, table: target, source: staged, converter: arrowcast.ByID(committed, newest), buckets: l.Buckets}
	c.staged = stagedRows{first: l.First, count: l.Rows}
	c.hasChanges = l.HasChanges
	if l.Locked != 0 {
		c.lock = l.Staged
	}
	return c.run(ctx)
}

// endReplacedLoad is for a target that another table has replaced. A rebuild copies a part of the rows if the load has stopped, or
// if a node of release 0.9.0 ran it. The load is then a stopped one of the successor.
func (s *Service) endReplacedLoad(ctx context.Context, l tablecatalog.Load) error {
	var successor *tablecatalog.Table
	staged, err := s.o.Catalog.Table(l.Staged)
	if err == nil {
		successor, err = s.o.Catalog.Table(staged.Lifecycle.Owner)
	}
	if err != nil && !isMissing(err) {
		return err
	}
	if err != nil || !isTargetOrCopy(successor, l) {
		return s.removeLoad(ctx, l)
	}
	l.Target = successor.ID
	l.IsRebuilt = true
	return s.stopLoad(ctx, l, successor, errors.New("the table was rebuilt before it had all rows"))
}

// stoppedLoads returns the stopped loads whose rows a table has in part.
func (s *Service) stoppedLoads(t *tablecatalog.Table) []tablecatalog.Load {
	return slices.DeleteFunc(tablecatalog.Loads(s.o.Meta.View()), func(l tablecatalog.Load) bool { return !l.IsStopped || !isTargetOrCopy(t, l) })
}

// isTargetOrCopy reports whether a table has the rows that the target of a load has got.
func isTargetOrCopy(t *tablecatalog.Table, l tablecatalog.Load) bool {
	isCopied := func(p protocol.Predecessor) bool { return p.ID == uint64(l.Target) && p.Source != 0 }
	return t.ID == l.Target || slices.ContainsFunc(t.Lifecycle.Predecessors, isCopied)
}

// loseLoad is for a staged table that was dropped too early, as a node of release 0.9.0 could leave it.
func (s *Service) loseLoad(ctx context.Context, l tablecatalog.Load, target *tablecatalog.Table) error {
	if err := s.removeLoad(ctx, l); err != nil {
		return err
	}
	s.o.Log.Error("the staged rows of a committed INSERT or COPY were dropped, so its table may have only a part of them", "table", target.Name)
	return failure(invalidAs("42000", "the statement's staged rows were dropped"), unknownOutcome(l.Rows), true)
}

func (s *Service) stopLoad(ctx context.Context, l tablecatalog.Load, target *tablecatalog.Table, cause error) error {
	l.IsStopped = true
	change := &tablecatalog.Change{}
	change.Unlock(&l)
	change.PutLoad(l)
	if err := s.commit(ctx, change); err != nil {
		return err
	}
	s.o.Log.Error("a table has only a part of an INSERT or COPY; 'tidemark jobs' says what to do", "table", target.Name, "staged", l.Staged)
	return s.stoppedError(cause, target, l)
}

// stoppedError has a SQLSTATE after which loaders do not try again.
func (s *Service) stoppedError(cause error, target *tablecatalog.Table, l tablecatalog.Load) error {
	return failure(invalidAs("42000", "%.300s", tableservice.Message(cause)), unknownOutcome(l.Rows)+". "+s.stoppedAdvice(target.Name, l), true)
}

func (s *Service) putLoad(ctx context.Context, l tablecatalog.Load) error {
	change := &tablecatalog.Change{}
	change.PutLoad(l)
	return s.commit(ctx, change)
}

// removeLoad drops a load with its staged table, unless its record has changed since it was read.
func (s *Service) removeLoad(ctx context.Context, l tablecatalog.Load) error {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	return s.o.Catalog.DropLoad(ctx, l)
}

func (s *Service) commit(ctx context.Context, change *tablecatalog.Change) error {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	return s.o.Catalog.Commit(ctx, change)
}

// statements has this process's running statements, by the names of their loads. The zero value is ready for concurrent use.
type statements struct {
	mu     sync.Mutex
	byName map[string]runningStatement
}

type runningStatement struct {
	done     chan struct{}
	canceled <-chan struct{}
}

// add reports false if the load has a statement already.
func (s *statements) add(ctx context.Context, name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, exists := s.byName[name]; exists {
		return false
	}
	s.setLocked(ctx, name)
	return true
}

// replace gives a load another statement, or its first.
func (s *statements) replace(ctx context.Context, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if earlier, exists := s.byName[name]; exists {
		close(earlier.done)
	}
	s.setLocked(ctx, name)
}

func (s *statements) setLocked(ctx context.Context, name string) {
	if s.byName == nil {
		s.byName = map[string]runningStatement{}
	}
	s.byName[name] = runningStatement{done: make(chan struct{}), canceled: ctx.Done()}
}

func (s *statements) remove(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.byName[name].done)
	delete(s.byName, name)
}

// find returns the zero value if there is none.
func (s *statements) find(name string) runningStatement {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byName[name]
}

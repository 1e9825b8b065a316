// Package jobs runs, lists and changes the background jobs of all kinds.
//
// A [Kind] says which jobs the metadata defines and which node runs each. From that, a [Runner] keeps this node's workers, and a
// [Lister] lists the jobs of the whole cluster. A job's record combines its definition with the answers of the nodes that run it.
// Records are made on request and never stored, so a job costs nothing here while nobody asks.
//
// A [Lifecycle] carries out what users ask of a job, and [Await] waits until one has caught up.
//
// A new kind supplies its Kind, and for a Lifecycle how to find, store and remove its definition. Go clients wait with flightrpc.Await. To
// fill its table again, a kind is a Filler of package rebuild. A view is a table, so deleting it drops that table, and a lake is an option
// of its table. Lakes, rebuilds and moves cannot be paused.
//
// Snapshots, uploads, compaction, retention and garbage collection are not jobs. They report each outcome to the node's failing.Tracker,
// and the list of jobs shows those that keep failing.
package jobs

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Kind defines one kind of job, whose keys have the type K. Its functions must be safe for concurrent use.
type Kind[K comparable, W supervisor.Worker] struct {
	// Name is a singular noun, as in "ingestion".
	Name string
	// WorksWithoutStore is set if such a job may go on while the object store is unreachable.
	WorksWithoutStore bool
	// Assign returns all jobs of the cluster. Without AssignChanged, it runs after every change of the metadata. If it is nil,
	// they are those that have changed since the metadata was empty.
	Assign func(*meta.State) (map[K]Assignment, error)
	// AssignChanged, if not nil, returns the jobs whose assignments may differ from those of an earlier state with the same brokers.
	// One that has ended is Idle.
	AssignChanged func(earlier, view *meta.State) (map[K]Assignment, error)
	// Start returns the worker of a job. It must not block or call the runner.
	Start func(*meta.State, K, *supervisor.Job) (W, error)
	// Describe returns what the metadata says about a job, without I/O. The context has the caller's session.
	Describe func(context.Context, *meta.State, K) (Description, error)

	// Observe, if not nil, returns a worker's status without I/O. Otherwise that is [StatusOf] its failures.
	Observe func(W) jobapi.Status
	// Measure, if not nil, returns a worker's own lag, and a reason if it waits for its source. It may call other nodes, and returns
	// when the context ends.
	Measure func(context.Context, W) jobapi.Status
}

// Assignment says where a job runs.
type Assignment struct {
	// Version changes whenever the worker must be replaced.
	Version uint64
	// Owner is the node that runs the job, or [supervisor.NoOwner].
	Owner int32
	// OnAllNodes gives the job a worker on every node. Owner then coordinates them.
	OnAllNodes bool
	// Idle means that the job needs no worker now. It is listed from its description alone.
	Idle bool
}

func (a Assignment) runsOn(node int32) bool { return !a.Idle && (a.OnAllNodes || a.Owner == node) }

// Description is what the metadata says about a job, and what the caller may know of it.
type Description struct {
	Name string
	// Topic has the same meaning as in [jobapi.Job].
	Topic string
	// Table, unless it is 0, makes the job fail while that table is offline.
	Table meta.TableID
	// Sources has the full names of the tables that the job reads. The lag of the jobs that fill those is added to its own.
	Sources []string
	// Status may have an empty State, which leaves that to the workers. A Lag here replaces theirs.
	Status jobapi.Status
	// Unlisted marks a job that users need not know of, such as one that only cleans up. It is listed only if it fails.
	Unlisted bool
	// MayDescribe lets the caller see the job, and MayRead its reason too, which may quote records.
	MayDescribe, MayRead bool
}

// OfTopics returns the description of a job that is as visible as all of some topics or tables. Its reasons quote only the first.
func OfTopics(ctx context.Context, name, first string, others ...string) Description {
	isHidden := func(topic string) bool { return !auth.Allowed(ctx, auth.Describe, auth.Topic(topic)) }
	return Description{
		Name:        name,
		MayDescribe: !isHidden(first) && !slices.ContainsFunc(others, isHidden),
		MayRead:     auth.Allowed(ctx, auth.Read, auth.Topic(first)),
	}
}

// OfCluster returns the description of a job that is as visible as the cluster, with its reasons.
func OfCluster(ctx context.Context, name string) Description {
	isAllowed := auth.Allowed(ctx, auth.Describe, auth.Cluster())
	return Description{Name: name, MayDescribe: isAllowed, MayRead: isAllowed}
}

// Failing returns the status of a job that fails for a reason.
func Failing(format string, args ...any) jobapi.Status {
	return jobapi.Status{State: jobapi.Failing, Reason: fmt.Sprintf(format, args...)}
}

// StatusOf returns the status of a worker that has some failures, or none.
func StatusOf(failures []supervisor.Failure) jobapi.Status {
	if len(failures) == 0 {
		return jobapi.Status{State: jobapi.Running}
	}
	return Failing("%s", supervisor.Summarize(failures))
}

// Runner keeps one node's workers of a kind. It is safe for concurrent use.
type Runner[K comparable, W supervisor.Worker] struct {
	*supervisor.Supervisor[K, W]
	kind Kind[K, W]
	node int32

	mu         sync.Mutex  // is held during Reconcile
	reconciled *meta.State // nil unless the last call of Reconcile has succeeded
}

// NewRunner returns a runner that runs nothing until [Runner.Reconcile] is called. The caller must close it.
func NewRunner[K comparable, W supervisor.Worker](node int32, o supervisor.Options, kind Kind[K, W]) *Runner[K, W] {
	if kind.Assign == nil {
		kind.Assign = func(view *meta.State) (map[K]Assignment, error) { return kind.AssignChanged(meta.Empty(), view) }
	}
	return &Runner[K, W]{Supervisor: supervisor.New[K, W](o), kind: kind, node: node}
}

// Reconcile starts and stops workers, so that the node runs its jobs as the metadata defines them. It does not wait for them.
func (r *Runner[K, W]) Reconcile(_ context.Context, view *meta.State) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.reconcile(r.reconciled, view)
	r.reconciled = view
	if err != nil {
		r.reconciled = nil
	}
	return err
}

func (r *Runner[K, W]) reconcile(earlier, view *meta.State) error {
	start := func(key K, job *supervisor.Job) (W, error) { return r.kind.Start(view, key, job) }
	if r.kind.AssignChanged != nil && earlier != nil && supervisor.SameOwners(earlier, view) {
		changed, err := r.kind.AssignChanged(earlier, view)
		if err != nil {
			return err
		}
		return r.Update(maps.Keys(changed), r.wanted(changed), start)
	}
	assigned, err := r.kind.Assign(view)
	if err != nil {
		return err
	}
	return r.Supervisor.Reconcile(r.wanted(assigned), start)
}

// wanted returns the versions of the jobs that this node runs.
func (r *Runner[K, W]) wanted(assigned map[K]Assignment) map[K]uint64 {
	versions := map[K]uint64{}
	for key, a := range assigned {
		if a.runsOn(r.node) {
			versions[key] = a.Version
		}
	}
	return versions
}

// Source is a [Runner] of any kind.
type Source interface {
	Reconcile(context.Context, *meta.State) error
	Close(context.Context) error
	kindName() string
	jobs(*meta.State) ([]definedJob, error)
	addLoad(*meta.State, *jobapi.Load) error
}

type measureFunc = func(context.Context) jobapi.Status

// definedJob is a job of any kind.
type definedJob struct {
	kind string
	// id is the same on all nodes.
	id         string
	assignment Assignment
	needsStore bool
	describe   func(context.Context) Description
	// observe returns the status of this node's worker. measure is nil if there is no worker, or no lag to measure.
	observe func() (status jobapi.Status, measure measureFunc)
}

func (r *Runner[K, W]) kindName() string { return r.kind.Name }

func (r *Runner[K, W]) jobs(view *meta.State) ([]definedJob, error) {
	assigned, err := r.kind.Assign(view)
	if err != nil {
		return nil, fmt.Errorf("listing each %s: %w", r.kind.Name, err)
	}
	all := make([]definedJob, 0, len(assigned))
	for key, a := range assigned {
		all = append(all, definedJob{
			kind: r.kind.Name, id: fmt.Sprint(r.kind.Name, "/", key), assignment: a, needsStore: !r.kind.WorksWithoutStore,
			describe: func(ctx context.Context) Description { return r.describe(ctx, view, key) },
			observe:  func() (jobapi.Status, measureFunc) { return r.observe(key) },
		})
	}
	return all, nil
}

func (r *Runner[K, W]) addLoad(view *meta.State, load *jobapi.Load) error {
	assigned, err := r.kind.Assign(view)
	if err != nil {
		return fmt.Errorf("listing each %s: %w", r.kind.Name, err)
	}
	for _, a := range assigned {
		if !a.Idle && a.Owner == r.node {
			load.Owned++
		}
	}
	for key := range r.Unfinished() {
		if a, exists := assigned[key]; !exists || !a.runsOn(r.node) {
			load.Leaving++
		}
	}
	return nil
}

// describe lists a definition that cannot be read as failing, since no worker can start from it either.
func (r *Runner[K, W]) describe(ctx context.Context, view *meta.State, key K) Description {
	d, err := r.kind.Describe(ctx, view, key)
	if err != nil {
		d = OfCluster(ctx, fmt.Sprint(key))
		d.Status = Failing("%v", err)
	}
	return d
}

func (r *Runner[K, W]) observe(key K) (status jobapi.Status, measure measureFunc) {
	w, job, found := r.Find(key)
	switch {
	case !found:
		return jobapi.Status{State: jobapi.Starting}, nil
	case r.kind.Observe != nil:
		status = r.kind.Observe(w)
	default:
		status = StatusOf(job.Failures())
	}
	if status.State == jobapi.Running && !job.HasStarted() {
		status.State = jobapi.Starting
	}
	if r.kind.Measure != nil {
		measure = func(ctx context.Context) jobapi.Status { return r.kind.Measure(ctx, w) }
	}
	return status, measure
}

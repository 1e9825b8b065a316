package jobs

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

const (
	catchUpTimeout = 2 * time.Second
	// answerTimeout is how long a node may take to report its workers. It measures their lags for at most measureTimeout.
	answerTimeout          = 4 * time.Second
	measureTimeout         = 2 * time.Second
	concurrentMeasurements = 16
)

const hiddenReason = "(shown to those who may read its source)"

// Metadata is the metadata log.
type Metadata interface {
	View() *meta.State
	CatchUp(context.Context) error
	WaitApplied(ctx context.Context, index uint64) (*meta.State, error)
}

// Lister lists the jobs of a cluster. It is safe for concurrent use.
type Lister struct {
	node    int32
	meta    Metadata
	peer    func(node int32) kmsg.Requestor
	tables  Tables
	sources []Source
}

// NewLister returns a lister of the kinds of job in sources. peer reaches another node with a node's rights.
func NewLister(node int32, metadata Metadata, peer func(node int32) kmsg.Requestor, tables Tables, sources ...Source) *Lister {
	return &Lister{node: node, meta: metadata, peer: peer, tables: tables, sources: sources}
}

// Handle answers a client or another node. The caller's session comes from the context.
func (l *Lister) Handle(ctx context.Context, req jobapi.Request) (*jobapi.Response, error) {
	if req.Load {
		load, err := l.load(ctx)
		return &jobapi.Response{Load: load}, err
	}
	if !req.Local {
		list, err := l.List(ctx, req.ProblemsOnly)
		return &jobapi.Response{List: list}, err
	}
	if err := auth.Authorize(ctx, auth.ClusterAction, auth.Cluster()); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	view, err := l.meta.WaitApplied(ctx, req.Index)
	if err != nil {
		return nil, err
	}
	defined, err := l.defined(view)
	if err != nil {
		return nil, err
	}
	return &jobapi.Response{Workers: l.observe(ctx, defined, req.ProblemsOnly), Offline: l.localOutages(), Maintenance: l.localMaintenance()}, nil
}

// load counts this node's jobs by the current metadata, also those that the caller may not describe.
func (l *Lister) load(ctx context.Context) (*jobapi.Load, error) {
	if err := auth.Authorize(ctx, auth.Describe, auth.Cluster()); err != nil {
		return nil, err
	}
	if err := l.catchUp(ctx); err != nil {
		return nil, err
	}
	view := l.meta.View()
	load := &jobapi.Load{}
	for _, source := range l.sources {
		if err := source.addLoad(view, load); err != nil {
			return nil, err
		}
	}
	return load, nil
}

// List returns the jobs, offline tables and failing maintenance that the caller may describe. It asks each running node once. The
// jobs of a node that does not answer are in the state [jobapi.Unknown].
func (l *Lister) List(ctx context.Context, problemsOnly bool) (*jobapi.List, error) {
	list := &jobapi.List{Jobs: []jobapi.Job{}, Stale: l.catchUp(ctx) != nil}
	view := l.meta.View()
	defined, err := l.defined(view)
	if err != nil {
		return nil, err
	}
	var upstream map[string]jobapi.Status
	if !problemsOnly { // before the jobs' own lags, so that rows which move on meanwhile are not missed
		upstream = l.measureUpstream(ctx, defined)
	}
	answers := l.ask(ctx, view, defined, problemsOnly)
	outages := outagesOf(answers)
	for _, job := range slices.Concat(defined, l.offlineTables(view, outages), l.failingMaintenance(view, answers)) {
		d := job.describe(ctx)
		var reported []jobapi.Status
		for _, node := range l.nodesOf(view, job.assignment) {
			reported = append(reported, answers[node].statusOf(job.id))
		}
		status := combine(d.Status, reported)
		if _, isOffline := outages[d.Table]; isOffline {
			status = Failing("its table is offline")
		}
		if l.waitsForStore(view, job, status.State) {
			status.State = jobapi.Failing
			status.Reason = fmt.Sprintf("node %d cannot reach the object store", job.assignment.Owner)
			d.MayRead = true // this reason quotes no records
		}
		isFinished := job.assignment.Idle || d.Unlisted || d.Status.State == jobapi.Done
		if list.Stale && !isFinished { // what a worker reports then follows from the outage, and the job may have moved
			status = jobapi.Status{State: jobapi.Unknown, Reason: fmt.Sprintf("node %d cannot reach etcd, or etcd has no quorum", l.node)}
		}
		isProblem := status.State.IsProblem()
		switch {
		case !isProblem && (problemsOnly || d.Unlisted):
		case d.MayDescribe:
			if status.Reason != "" && status.State != jobapi.Unknown && !d.MayRead {
				status.Reason = hiddenReason
			}
			if feeding, hasSources := upstream[job.id]; hasSources {
				status.Lag = status.Plus(feeding.Lag)
				status.Reason = cmp.Or(status.Reason, feeding.Reason)
			}
			list.Jobs = append(list.Jobs, jobapi.Job{Kind: job.kind, Name: d.Name, Node: job.assignment.Owner, Topic: d.Topic, Status: status})
		case isProblem && auth.Allowed(ctx, auth.Describe, auth.Cluster()):
			list.HiddenProblems++
		}
	}
	slices.SortFunc(list.Jobs, func(a, b jobapi.Job) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node))
	})
	return list, nil
}

// waitsForStore reports whether an outage of the object store holds up a job. Its worker then waits, or has an error that follows
// from the outage.
func (l *Lister) waitsForStore(view *meta.State, job definedJob, state jobapi.State) bool {
	isActive := state == jobapi.Running || state == jobapi.Starting || state == jobapi.Failing
	if !isActive || !job.needsStore || job.assignment.Idle {
		return false
	}
	if lacksStore := l.tables.LacksStore; job.assignment.Owner == l.node && lacksStore != nil && lacksStore() {
		return true
	}
	return placement.StoreReportOf(view, job.assignment.Owner).Failing()
}

// measureUpstream returns by the id of each job what it takes over from its sources.
func (l *Lister) measureUpstream(ctx context.Context, defined []definedJob) map[string]jobapi.Status {
	var ids []string
	var sources [][]string
	for _, job := range defined {
		if d := job.describe(ctx); d.MayDescribe && len(d.Sources) > 0 {
			ids = append(ids, job.id)
			sources = append(sources, d.Sources)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	measured := make([]jobapi.Status, len(ids))
	_ = parallel.Each(ctx, len(ids), concurrentMeasurements, func(i int) { // the error comes from ctx
		measured[i] = l.tables.Upstream(ctx, sources[i])
	})
	byID := map[string]jobapi.Status{}
	for i, id := range ids {
		byID[id] = measured[i]
	}
	return byID
}

// Count reports how many of this node's jobs are in each state, without I/O. A job that no running node has counts on every node.
func (l *Lister) Count(report func(kind, state string, jobs int)) {
	view := l.meta.View()
	defined, err := l.defined(view)
	if err != nil {
		return
	}
	counts := map[string]map[jobapi.State]int{}
	for _, source := range l.sources {
		counts[source.kindName()] = map[jobapi.State]int{}
	}
	for _, job := range defined {
		var reported []jobapi.Status
		absent := l.absence(view, job.assignment.Owner)
		switch a := job.assignment; {
		case a.runsOn(l.node):
			status, _ := job.observe()
			reported = append(reported, status)
		case absent != nil && !a.Idle:
			reported = append(reported, *absent)
		case a.Owner != l.node:
			continue
		}
		d := job.describe(context.Background())
		state := combine(d.Status, reported).State
		if l.waitsForStore(view, job, state) {
			state = jobapi.Failing
		}
		if !d.Unlisted || state.IsProblem() {
			counts[job.kind][state]++
		}
	}
	l.countMaintenance(report)
	for kind, byState := range counts {
		for _, state := range jobapi.States() {
			report(kind, string(state), byState[state])
		}
	}
}

func (l *Lister) catchUp(ctx context.Context) error {
	if !l.meta.View().Clustered() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return l.meta.CatchUp(ctx)
}

func (l *Lister) defined(view *meta.State) (all []definedJob, err error) {
	for _, source := range l.sources {
		some, err := source.jobs(view)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

// nodesOf returns the nodes that should have a worker for a job.
func (l *Lister) nodesOf(view *meta.State, a Assignment) []int32 {
	if a.Idle {
		return nil
	}
	nodes := []int32{a.Owner}
	if a.OnAllNodes {
		for b := range view.Brokers() {
			if b.Alive() && b.ID != a.Owner {
				nodes = append(nodes, b.ID)
			}
		}
	}
	return nodes
}

// absence returns the status of a node's jobs if the metadata shows that it cannot be asked, and otherwise nil.
func (l *Lister) absence(view *meta.State, node int32) *jobapi.Status {
	if node == supervisor.NoOwner {
		return new(Failing("no node can run it"))
	}
	if b, known := view.Broker(node); node != l.node && (!known || !b.Alive()) {
		return &jobapi.Status{State: jobapi.Unknown, Reason: fmt.Sprintf("node %d is not running", node)}
	}
	return nil
}

// answer is what a node has reported about its workers.
type answer struct {
	workers     map[string]jobapi.Status
	offline     map[uint64]string
	maintenance []failing.Failure
	// failure, if not nil, is the status of all its jobs.
	failure *jobapi.Status
}

func (a *answer) statusOf(id string) jobapi.Status {
	if a.failure != nil {
		return *a.failure
	}
	if status, found := a.workers[id]; found {
		return status
	}
	return jobapi.Status{State: jobapi.Starting} // the job has just moved, or only problems were asked for
}

// ask returns the answers of all nodes.
func (l *Lister) ask(ctx context.Context, view *meta.State, defined []definedJob, problemsOnly bool) map[int32]*answer {
	answers := map[int32]*answer{l.node: {offline: l.localOutages(), maintenance: l.localMaintenance()}}
	include := func(node int32) {
		if answers[node] == nil {
			answers[node] = &answer{failure: l.absence(view, node)}
		}
	}
	for _, job := range defined {
		for _, node := range l.nodesOf(view, job.assignment) {
			include(node)
		}
	}
	if view.Clustered() {
		for b := range view.Brokers() {
			include(b.ID)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	var asking sync.WaitGroup
	for node, a := range answers {
		switch {
		case a.failure != nil:
		case node == l.node:
			asking.Go(func() { a.workers = l.observe(ctx, defined, problemsOnly) })
		default:
			asking.Go(func() {
				resp, err := jobapi.Call(ctx, l.peer(node), jobapi.Request{ProblemsOnly: problemsOnly, Local: true, Index: view.Index()})
				if err != nil {
					a.failure = &jobapi.Status{State: jobapi.Unknown, Reason: fmt.Sprintf("node %d cannot be asked: %v", node, err)}
					return
				}
				a.workers = resp.Workers
				a.offline = resp.Offline
				a.maintenance = resp.Maintenance
			})
		}
	}
	asking.Wait()
	return answers
}

// observe returns the statuses of this node's workers by id. A lag that is not measured in time stays unknown.
func (l *Lister) observe(ctx context.Context, defined []definedJob, problemsOnly bool) map[string]jobapi.Status {
	type measurement struct {
		id      string
		measure measureFunc
		result  jobapi.Status
	}
	var measurements []measurement
	workers := map[string]jobapi.Status{}
	for _, job := range defined {
		if !job.assignment.runsOn(l.node) {
			continue
		}
		status, measure := job.observe()
		if !problemsOnly || status.State.IsProblem() {
			workers[job.id] = status
		}
		if !problemsOnly && measure != nil {
			measurements = append(measurements, measurement{id: job.id, measure: measure})
		}
	}
	ctx, cancel := context.WithTimeout(auth.WithoutSession(ctx), measureTimeout)
	defer cancel()
	_ = parallel.Each(ctx, len(measurements), concurrentMeasurements, func(i int) { // the error comes from ctx
		measurements[i].result = measurements[i].measure(ctx)
	})
	for _, m := range measurements {
		status := workers[m.id]
		status.Lag = m.result.Lag
		if status.State == jobapi.Running {
			status.Reason = cmp.Or(status.Reason, m.result.Reason)
		}
		workers[m.id] = status
	}
	return workers
}

// combine returns a job's status from that in the metadata and those of its workers. The lag of several workers is known only if
// each one's is.
func combine(stored jobapi.Status, reported []jobapi.Status) jobapi.Status {
	order := jobapi.States()
	status := stored
	status.State = cmp.Or(status.State, jobapi.Running)
	var lag jobapi.Lag
	for i, r := range reported {
		switch {
		case !slices.Contains(order, r.State): // a later release has added it
			r = jobapi.Status{State: jobapi.Unknown, Reason: fmt.Sprintf("a node reports the state %q", r.State)}
		case r.State == status.State:
			status.Reason = cmp.Or(status.Reason, r.Reason)
		}
		if slices.Index(order, r.State) > slices.Index(order, status.State) {
			status.State = r.State
			status.Reason = r.Reason
		}
		switch {
		case i == 0:
			lag = r.Lag
		case lag.Records != nil && r.Records != nil:
			lag = jobapi.Lag{Records: new(*lag.Records + *r.Records)}
		default:
			lag = jobapi.Lag{}
		}
	}
	status.Lag = cmp.Or(stored.Lag, lag)
	return status
}

// Package topicmove moves disk topics to object storage, at the same offsets and while they are written.
//
// A topic stays a disk topic until one command switches it. Before that, the leader of each partition also holds its bucket and
// copies the committed batches into it. When all keep up, the topic is fenced, the leaders copy the rest and the state of the
// producers, and the switch is proposed on the condition that no leader has changed since. A copy that may no longer continue
// its disk log is dropped, and the move begins again.
//
// A copied batch gets the age of its segment as its commit time, which retention goes by.
package topicmove

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// callTimeout bounds a call to the metadata, the tier or the object store.
const callTimeout = 30 * time.Second

// Options are the dependencies of a [Host].
type Options struct {
	Env     *service.Env
	Meta    *meta.Log
	Catalog *topicview.Catalog

	// Partition works like the method of that name in broker.Backend.
	Partition func(id meta.TopicID, index int32) (*partition.Log, error)
	// Tablet waits for a bucket of this node to open. If it is open, it is returned even though ctx has ended.
	Tablet func(ctx context.Context, id meta.BucketID) (*logtablet.Tablet, error)
	// Prepare checks the object store and makes metadata ready for tables.
	Prepare func(context.Context) error
	// Upload returns when all that this node's tablets have acknowledged is in data objects.
	Upload func(context.Context) error
	// Writable returns why producers may not write to a topic, or nil.
	Writable func(*meta.State, meta.TopicID) error
	// Propagate waits until other nodes have applied a change.
	Propagate func(context.Context)
}

// Host is the moves of a node. It is safe for concurrent use.
type Host struct {
	options Options
	workers *jobs.Runner[meta.TopicID, *worker]
}

// New returns a host that copies nothing before [Host.Reconcile].
func New(o Options) *Host {
	h := &Host{options: o}
	h.workers = jobs.NewRunner(o.Env.NodeID, supervisor.Options{
		Log: o.Env.Log, Backoff: backoff.Policy{Min: 20 * time.Millisecond, Max: time.Second},
		Transient: func(error) bool { return true }, TransientFor: 5 * time.Second, // a bucket that opens, a change of leaders
	}, jobs.Kind[meta.TopicID, *worker]{Name: "move", Assign: h.assign, Start: h.startWorker, Describe: h.describeJob})
	return h
}

// Reconcile keeps one worker for each move. It is a reconcile.Func.
func (h *Host) Reconcile(ctx context.Context, view *meta.State) error {
	err := h.workers.Reconcile(ctx, view)
	if !h.options.manages(view) {
		return err
	}
	_, failed := h.options.propose(ctx, movestate.Leftovers(view)...)
	return errors.Join(err, failed)
}

// Jobs returns the moves as jobs.
func (h *Host) Jobs() jobs.Source { return h.workers }

func (h *Host) assign(view *meta.State) (map[meta.TopicID]jobs.Assignment, error) {
	assigned := map[meta.TopicID]jobs.Assignment{}
	for topic := range movestate.Topics(view) {
		assigned[topic.ID] = jobs.Assignment{Owner: h.options.manager(view), OnAllNodes: true}
	}
	return assigned, nil
}

func (h *Host) startWorker(view *meta.State, id meta.TopicID, job *supervisor.Job) (*worker, error) {
	topic, _ := view.TopicByID(id)
	return &worker{options: &h.options, id: id, job: job, log: job.Label("moving", topic.Name)}, nil
}

func (h *Host) describeJob(ctx context.Context, view *meta.State, id meta.TopicID) (jobs.Description, error) {
	topic, _ := view.TopicByID(id)
	status, err := h.status(view, topic.Name)
	job := jobs.OfTopics(ctx, topic.Name, topic.Name)
	job.MayRead = job.MayDescribe // its problems quote no records
	if len(status.Problems) > 0 {
		job.Status = jobs.Failing("%s", strings.Join(status.Problems, "; "))
	}
	if status.Unreported == 0 {
		job.Status.Records = new(max(status.Total-status.Copied, 0))
	}
	return job, err
}

// Close stops copying and waits for that, or for the end of ctx. The next leaders go on.
func (h *Host) Close(ctx context.Context) error { return h.workers.Close(ctx) }

// manager returns the node that takes the steps of moves. Two may do so for a moment, since the steps are conditional.
func (o *Options) manager(view *meta.State) int32 {
	return supervisor.Owner(view, o.Env.NodeID, supervisor.LowestActiveID)
}

func (o *Options) manages(view *meta.State) bool { return o.manager(view) == o.Env.NodeID }

func (o *Options) propose(ctx context.Context, commands ...meta.Command) ([]meta.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return o.Meta.Propose(ctx, commands...)
}

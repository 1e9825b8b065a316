// Package mirrorhost runs the mirrors of a node. Every node copies the partitions that it leads. One node, the manager, also follows
// the source's topics, settings, group offsets, ACLs, users, quotas and schemas, and carries out promotions.
//
// The manager is the active node with the lowest id, and works in periodic passes. A promotion and "mirror verify" run a pass
// without writing. Each mirrored topic has a record in the metadata, which package partition consults under its append lock to
// decide who may write.
//
// A leader stamps its own leader epoch on the batches that it copies, so they replicate like produced ones. It resumes at the end of its log.
package mirrorhost

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/singleflight"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/registry"
	"github.com/tidemark-io/tidemark/internal/service/security/sealing"
)

// Options are the dependencies of a [Host].
type Options struct {
	Env     *service.Env
	Meta    *meta.Log
	Backend backend.Backend
	Policy  backend.Policy
	Keys    sealing.Keys
	Schemas *registry.Registry
	// IsSuperUser reports whether a principal is exempt from ACLs here.
	IsSuperUser func(principal string) bool
	// ExportUsers allows [mirrorapi.ExportUsers].
	ExportUsers bool
	// Replicas is the default replication factor. A mirrored topic gets the source's if that is higher.
	Replicas int16
	// PinStorage adds the default storage for a new topic to its settings, unless that is the disk or they conflict with it.
	PinStorage func(name string, overrides map[string]string) map[string]string
	// Peer reaches another node.
	Peer func(node int32) kmsg.Requestor
	// Dial connects to the Kafka listener of this cluster that has the address, or else to this node, with the rights of a node.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Propagate waits until other nodes have applied a change.
	Propagate func(context.Context)
}

// Host is the mirrors of a node. It is safe for concurrent use.
type Host struct {
	options   Options
	metrics   observe.MirrorCounters
	workers   *jobs.Runner[string, *worker]
	lifecycle *jobs.Lifecycle[*mirrorstate.Mirror, struct{}]
	reports   singleflight.Group
	// tidied is the state of the last pass as the manager, if that has succeeded.
	tidied atomic.Pointer[meta.State]
}

// New returns a host that runs nothing before [Host.Reconcile].
func New(o Options) *Host {
	h := &Host{options: o}
	h.workers = jobs.NewRunner(o.Env.NodeID, supervisor.Options{
		Log: o.Env.Log, Backoff: backoff.Policy{Min: time.Second, Max: time.Minute},
	}, jobs.Kind[string, *worker]{
		Name: "mirror", AssignChanged: h.assignChanged, Start: h.start, Describe: h.describeJob, Observe: h.observe, WorksWithoutStore: true,
	})
	h.lifecycle = &jobs.Lifecycle[*mirrorstate.Mirror, struct{}]{
		Kind: "mirror", Find: h.find,
		Store: func(ctx context.Context, m *mirrorstate.Mirror) error { return m.Save(ctx, o.Meta) },
	}
	h.metrics = observe.Mirrors(o.Env.Reg, h.states)
	return h
}

// Reconcile starts and stops mirrors as the metadata says, and waits until those that it stopped copy nothing more. It is a
// reconcile.Func.
func (h *Host) Reconcile(ctx context.Context, view *meta.State) error {
	earlier := h.tidied.Swap(nil)
	err := errors.Join(h.workers.Reconcile(ctx, view), h.workers.WaitStopped(ctx))
	if err != nil || h.manager(view) != h.options.Env.NodeID {
		return err
	}
	if mirrorstate.MayHaveNewOrphans(earlier, view) {
		if err := h.forgetDeleted(ctx, view); err != nil {
			return err
		}
	}
	h.tidied.Store(view)
	return nil
}

// Jobs returns the mirrors as jobs.
func (h *Host) Jobs() jobs.Source { return h.workers }

func (h *Host) assignChanged(earlier, view *meta.State) (map[string]jobs.Assignment, error) {
	assigned := map[string]jobs.Assignment{}
	for _, name := range mirrorstate.ChangedMirrors(earlier, view) {
		m, err := mirrorstate.GetMirror(view, name)
		if err != nil {
			return nil, err
		}
		assigned[name] = h.assignment(view, m)
	}
	return assigned, nil
}

// assignment is Idle for nil.
func (h *Host) assignment(view *meta.State, m *mirrorstate.Mirror) jobs.Assignment {
	if m == nil {
		return jobs.Assignment{Idle: true}
	}
	isIdle := m.Paused || (m.Promoted && !m.WatchesSource)
	return jobs.Assignment{Version: m.Version, Owner: h.manager(view), OnAllNodes: true, Idle: isIdle}
}

func (h *Host) start(view *meta.State, name string, job *supervisor.Job) (*worker, error) {
	m, err := mirrorstate.GetMirror(view, name)
	if err != nil {
		return nil, err
	}
	return newWorker(h, m, job), nil
}

// forgetDeleted removes the records of topics that are gone, once their mirror is too.
func (h *Host) forgetDeleted(ctx context.Context, view *meta.State) error {
	topics, err := mirrorstate.AllTopics(view)
	for _, t := range topics {
		if t.Partitions(view) > 0 {
			continue
		}
		if m, unreadable := mirrorstate.GetMirror(view, t.Mirror); m == nil && unreadable == nil {
			err = errors.Join(err, t.Delete(ctx, h.options.Meta))
		}
	}
	return err
}

// manager returns the node that follows the sources. Two nodes may take themselves for it for a moment; all that they do is
// conditional or can be repeated.
func (h *Host) manager(view *meta.State) int32 {
	return supervisor.Owner(view, h.options.Env.NodeID, supervisor.LowestActiveID)
}

// Close stops all mirrors and waits for them, or for the end of ctx.
func (h *Host) Close(ctx context.Context) error { return h.workers.Close(ctx) }

// eachLed calls visit for the partitions of a topic that this node leads. It reports whether all of those are open already.
func (h *Host) eachLed(t *mirrorstate.Topic, visit func(*partition.Log)) (complete bool) {
	topic, ok := h.options.Backend.Topics().ByID(t.ID)
	if !ok {
		return true
	}
	complete = true
	for i, p := range topic.Partitions {
		if p.Leader != h.options.Env.NodeID {
			continue
		}
		log, err := h.options.Backend.Partition(t.ID, int32(i))
		if err != nil || !log.LeadsIn(p.LeaderEpoch) || p.LeaderEpoch < t.FirstEpoch {
			complete = false
			continue
		}
		visit(log)
	}
	return complete
}

// Package mirrorhost runs the mirrors of a node. Every node copies the partitions that it leads. One node, the manager, also follows
// the source's topics, settings, group offsets, ACLs and schemas, and carries out promotions.
package mirrorhost

import (
	"context"
	"errors"
	"net"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/internal/base/service"
	"github.com/tidemark-io/tidemark/internal/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/schema"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/observe"
	"github.com/tidemark-io/tidemark/partition"
)

// Options are the dependencies of a [Host].
type Options struct {
	Env     *service.Env
	Meta    *meta.Log
	Backend broker.Backend
	Policy  broker.Policy
	Keys    Keys
	// ImportSchema adds a version to this cluster's registry, with its id. It may be repeated.
	ImportSchema func(context.Context, schema.Version) error
	// Replicas is the default replication factor. A mirrored topic gets the source's if that is higher.
	Replicas int16
	// Request sends a request to another node.
	Request func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error)
	// Dial connects to the Kafka listener of this cluster that has the address, or else to this node, with the rights of a node.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Propagate waits until other nodes have applied a change.
	Propagate func(context.Context)
}

// Host is the mirrors of a node. It is safe for concurrent use.
type Host struct {
	Options
	metrics observe.MirrorCounters

	mu      sync.Mutex
	workers map[string]*worker // nil once closed
}

// New returns a host that runs nothing before [Host.Reconcile].
func New(o Options) *Host {
	h := &Host{Options: o, workers: map[string]*worker{}}
	h.metrics = observe.Mirrors(o.Env.Reg, h.states)
	return h
}

// Reconcile starts and stops mirrors as the metadata says. It is a reconcile.Func.
func (h *Host) Reconcile(ctx context.Context, view *meta.State) error {
	mirrors, err := mirrorstate.Mirrors(view)
	if err != nil {
		return err
	}
	known, wanted := map[string]bool{}, map[string]*mirrorstate.Mirror{}
	for _, m := range mirrors {
		known[m.Name] = true
		if !m.Paused && !m.Promoted {
			wanted[m.Name] = m
		}
	}
	for _, w := range h.running() {
		if m := wanted[w.Name]; m == nil || m.Version != w.Version {
			h.stop(w)
		}
	}
	for _, m := range wanted {
		h.start(m)
	}
	if h.manager(view) != h.Env.NodeID {
		return nil
	}
	return h.forgetDeleted(ctx, view, known)
}

// forgetDeleted removes the records of topics that are gone, once their mirror is too.
func (h *Host) forgetDeleted(ctx context.Context, view *meta.State, mirrors map[string]bool) error {
	topics, err := mirrorstate.AllTopics(view)
	for _, t := range topics {
		if !mirrors[t.Mirror] && t.Partitions(view) == 0 {
			err = errors.Join(err, t.Delete(ctx, h.Meta))
		}
	}
	return err
}

// manager is the active node with the lowest id. Two nodes may take themselves for it for a moment; all that they do is conditional
// or can be repeated.
func (h *Host) manager(view *meta.State) int32 {
	if !view.Clustered() {
		return h.Env.NodeID
	}
	for b := range view.Brokers() {
		if b.State == meta.BrokerActive {
			return b.ID
		}
	}
	return -1
}

func (h *Host) running() (all []*worker) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range h.workers {
		all = append(all, w)
	}
	return all
}

// worker returns nil unless the mirror runs.
func (h *Host) worker(name string) *worker {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.workers[name]
}

func (h *Host) start(m *mirrorstate.Mirror) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.workers != nil && h.workers[m.Name] == nil {
		h.workers[m.Name] = startWorker(h, m)
	}
}

func (h *Host) stop(w *worker) {
	w.close()
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.workers, w.Name)
}

// Close stops all mirrors and waits for them.
func (h *Host) Close(context.Context) error {
	h.mu.Lock()
	workers := h.workers
	h.workers = nil
	h.mu.Unlock()
	for _, w := range workers {
		w.close()
	}
	return nil
}

// eachLed calls visit for the partitions of a topic that this node leads. It reports whether all of those are open already.
func (h *Host) eachLed(t *mirrorstate.Topic, visit func(*partition.Log)) (complete bool) {
	topic, ok := h.Backend.Topics().ByID(t.ID)
	if !ok {
		return true
	}
	complete = true
	for i, p := range topic.Partitions {
		if p.Leader != h.Env.NodeID {
			continue
		}
		log, err := h.Backend.Partition(t.ID, int32(i))
		if err != nil || !log.LeadsIn(p.LeaderEpoch) || p.LeaderEpoch < t.FirstEpoch {
			complete = false
			continue
		}
		visit(log)
	}
	return complete
}

package nodes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/partition/journal"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	membership "github.com/tidemark-io/tidemark/internal/service/cluster"
	"github.com/tidemark-io/tidemark/internal/service/topic/cleaner"
	"github.com/tidemark-io/tidemark/internal/testing/fulldisk"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// jobInterval is the pause of the cleaner and of the tier's uploads.
const jobInterval = 100 * time.Millisecond

// machine runs one process of a node after another, while it is switched on.
type machine struct {
	cluster *cluster
	id      int32
	addr    string

	isOn       bool
	disk       *memfs.FS
	process    *process // nil if none runs
	cutOffs    int      // the faults of that kind that have not ended
	expiries   int      // likewise
	wipedEpoch uint64   // the node's broker epoch when its disk was replaced, or 0
	// beforeStart, if set, runs once before the next process opens the disk.
	beforeStart func(*process, *memfs.FS)
}

// process is one life of a node.
type process struct {
	machine *machine
	session *session
	life    context.Context // ends when the process does, although its goroutines are still closing
	die     context.CancelFunc
	serving context.Context // also ends when a clean stop begins
	stop    context.CancelFunc

	cannotListen bool // so its start fails before it registers
	hasFullDisk  atomic.Bool
	isReady      bool
	idle         []*link // connections of clients
	fetchLinks   []*link // its own, also closed ones
}

func newMachine(c *cluster, id int32) *machine {
	return &machine{cluster: c, id: id, addr: fmt.Sprint("127.0.0.1:", 9000+id), disk: c.newDisk()}
}

func (c *cluster) newDisk() *memfs.FS {
	if c.scene.IgnoresCase {
		return memfs.New(memfs.IgnoreCase())
	}
	return memfs.New()
}

func (c *cluster) machine(id int32) *machine { return c.machines[id-1] }

func (m *machine) run() {
	c := m.cluster
	for c.await(c.life, func() bool { return m.isOn }) && c.life.Err() == nil {
		p := &process{machine: m}
		p.life, p.die = context.WithCancel(c.life)
		p.serving, p.stop = context.WithCancel(p.life)
		p.session = &session{Backend: c.metadata.Join(), process: p}
		var disk *memfs.FS
		var beforeStart func(*process, *memfs.FS)
		c.update(func() {
			m.process = p
			disk = m.disk
			beforeStart = m.beforeStart
			m.beforeStart = nil
		})
		if beforeStart != nil {
			beforeStart(p, disk)
		}
		p.run(disk)
		p.end()
	}
}

func (p *process) run(disk *memfs.FS) {
	c := p.machine.cluster
	n, err := node.Open(p.life, p.config(disk))
	if err != nil {
		if p.life.Err() == nil && !p.cannotListen {
			c.failf("node %d does not start: %v", p.machine.id, err)
			c.update(func() { p.machine.isOn = false })
		}
		return
	}
	c.update(func() { p.isReady = true })
	select {
	case <-p.serving.Done():
	case <-n.Done(): // the command serve also opens a fenced node again
		if _, isFenced := errors.AsType[*meta.FencedError](n.Err()); !isFenced && p.life.Err() == nil {
			c.failf("node %d has failed: %v", p.machine.id, n.Err())
		}
		p.stop()
	}
	c.update(func() { p.isReady = false })
	_ = n.Close(context.Background()) // it fails after a crash, and the next start deals with that
}

// end cuts the process off from its peers and the metadata. That releases its liveness key, as its peers would.
func (p *process) end() {
	p.die()
	_ = p.session.Close() // it never fails
	p.machine.cluster.update(func() {
		if p.machine.process == p {
			p.machine.process = nil
		}
	})
}

func (p *process) config(disk *memfs.FS) node.Config {
	m := p.machine
	config := node.Config{
		NodeID: m.id, DataDir: nodetest.DataDir, Meta: p.session, FS: disk, Kafka: []node.Listener{{Listen: m.addr}},
		Cluster:       membership.Config{Enabled: true, SessionTimeout: 300 * time.Millisecond, ReplicaLagMax: 2 * time.Second, DisableLeaderBalance: true},
		Cleaner:       cleaner.Config{Backoff: jobInterval, DedupeBufferBytes: 1 << 16},
		TopicDefaults: map[string]string{"min.insync.replicas": "2"},
		Log:           slog.New(traceHandler{process: p}),
	}
	config.SQL.Disabled = true
	config.TailsAtOnce = m.cluster.scene.WritesBehind
	if m.cluster.source != nil {
		config.DefaultReplicationFactor = 3
		config.MirrorSecret = strings.Repeat("secret", 10)
	}
	if locked(m.cluster, func() bool { return m.cluster.isRecovered }) {
		config.RetentionCheck = jobInterval
	}
	if p.cannotListen {
		config.Kafka = append(config.Kafka, config.Kafka[0])
	}
	if store := &m.cluster.store; store.Wrap != nil {
		config.Store = store.Config.Store
		config.Cluster.SharedStore = true
		config.TierInterval = jobInterval
		config.FS = store.Wrap(disk)
	}
	config.FS = faultfs.New(config.FS, p.intercept)
	return config
}

// intercept makes requests of the syncs of records, and of the calls that make an object visible in the store.
func (p *process) intercept(op faultfs.Op) faultfs.Fault {
	isInStore := !strings.HasPrefix(op.Name, nodetest.DataDir)
	switch {
	case !isInStore && p.hasFullDisk.Load() && fulldisk.NeedsSpace(op):
		return faultfs.Fault{Err: syscall.ENOSPC}
	case op.Kind == faultfs.OpSync && !isInStore && (holdsRecords(op.Name) || p.isPositionAfterRecovery(op.Name)):
		_ = p.call(p.life, orders.Request{Operation: "sync", Detail: op.Name, Kinds: []orders.Kind{orders.PowerCut, orders.Kill}}) // a dead disk fails by itself
	case op.Kind == faultfs.OpLink && isInStore && hasObjectRecords(op.NewName):
		_ = p.call(p.serving, orders.Request{Operation: "put", Detail: op.NewName, Kinds: []orders.Kind{orders.Delay}}) // likewise
	case op.Kind == faultfs.OpWriteAt && isInStore && hasObjectRecords(op.Name): // a record of the WAL's journal
		_ = p.call(p.serving, orders.Request{Operation: "put", Detail: path.Dir(op.Name), Kinds: []orders.Kind{orders.Delay}}) // likewise
	}
	return faultfs.Fault{}
}

func holdsRecords(file string) bool {
	return path.Ext(file) == ".log" || path.Base(file) == journal.FileName
}

// isPositionAfterRecovery keeps the faults of that file from the scenes in which no start depends on it.
func (p *process) isPositionAfterRecovery(file string) bool {
	c := p.machine.cluster
	return strings.Contains(file, "metadata-position") && locked(c, func() bool { return c.isRecovered })
}

func hasObjectRecords(file string) bool {
	return strings.Contains(file, "/tiered/") || strings.Contains(file, "/wal/")
}

// call makes a request of the process. One that is stopping has no faults, since it waits for the metadata under a mutex.
func (p *process) call(ctx context.Context, r orders.Request) error {
	if p.serving.Err() != nil {
		if r.Apply != nil {
			r.Apply()
		}
		return nil
	}
	r.Process = fmt.Sprint(p.machine.id)
	r.Disrupt = p.machine.disrupt
	if r.IsMoot == nil {
		r.IsMoot = func() bool { return ctx.Err() != nil }
	}
	return p.machine.cluster.call(ctx, r)
}

// call numbers the requests of each step separately, so that a difference in one step does not rename those of the next.
func (c *cluster) call(ctx context.Context, r orders.Request) error {
	r.Operation = fmt.Sprintf("step%d.%s", locked(c, func() int { return c.step }), r.Operation)
	return c.world.Call(ctx, r)
}

func (m *machine) disrupt(kind orders.Kind) (end func()) {
	c := m.cluster
	switch kind {
	case orders.CutOff:
		c.update(func() { m.cutOffs++ })
		return func() { c.update(func() { m.cutOffs-- }) }
	case orders.Expire:
		c.update(func() {
			m.expiries++
			if m.process != nil {
				m.process.session.releaseClaimsLocked()
			}
		})
		return func() { c.update(func() { m.expiries-- }) }
	default:
		m.crash(kind)
		return m.switchOn
	}
}

func (m *machine) switchOn() { m.cluster.update(func() { m.isOn = true }) }

// crash switches the machine off at once. The kind is [orders.PowerCut] or [orders.Kill].
func (m *machine) crash(kind orders.Kind) {
	var options memfs.CrashOptions
	if kind == orders.Kill {
		options.KeepUnsynced = 1
	}
	var p *process
	m.cluster.update(func() {
		m.isOn = false
		p = m.process
		if p != nil {
			p.die() // first, so that it does not take the errors of its disk for a failure
		}
		m.disk.Kill()
		m.disk = m.disk.Crash(options)
	})
	if p != nil {
		p.end()
	}
}

// wipe restarts the machine with an empty disk. beforeStart may be nil.
func (m *machine) wipe(beforeStart func(*process, *memfs.FS)) {
	m.crash(orders.PowerCut)
	m.cluster.update(func() {
		m.replaceDiskLocked()
		m.beforeStart = beforeStart
		m.isOn = true
	})
}

func (m *machine) replaceDiskLocked() {
	b, _ := m.cluster.view.Broker(m.id)
	m.wipedEpoch = b.Epoch
	m.disk = m.cluster.newDisk()
}

// stop begins a clean stop. A node that cannot reach the metadata is killed instead.
func (m *machine) stop() {
	isExpired := false
	m.cluster.update(func() {
		m.isOn = false
		isExpired = m.expiries > 0
		if m.process != nil && !isExpired {
			m.process.stop()
		}
	})
	if isExpired {
		m.crash(orders.Kill)
	}
}

// traceHandler adds a live process's warnings and errors to the trace.
type traceHandler struct{ process *process }

func (h traceHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn && h.process.life.Err() == nil
}

func (h traceHandler) Handle(_ context.Context, r slog.Record) error {
	var attributes []slog.Attr
	for a := range r.Attrs {
		attributes = append(attributes, a)
	}
	h.process.machine.cluster.world.Logf("        node %d logs: %s %v", h.process.machine.id, r.Message, attributes)
	return nil
}

func (h traceHandler) WithAttrs([]slog.Attr) slog.Handler { return h }
func (h traceHandler) WithGroup(string) slog.Handler      { return h }

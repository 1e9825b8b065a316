package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/tagcall"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// ErrDiskStalled ends a node whose disk has stopped answering, after it has left its work to the others.
var ErrDiskStalled = errors.New("the disk of the data directory does not answer, and other nodes have taken over")

// A stall is counted in intervals that the process has seen, and not by the clock, so a paused or starved process does not blame its disk.
const (
	// stalledAfter intervals without an answer the node reports its disk, and begins to ask about those of the others.
	stalledAfter = 5
	// handOverAfter intervals it gives up its work, if another node's disk has answered healthyAnswers times meanwhile. Those outlast
	// the moment by which nodes differ in noticing that a stall of all disks began or ended.
	handOverAfter  = 10
	healthyAnswers = 4
)

// diskState is what a node tells the others about its disk. They ask it directly, because etcd may be on the same disks.
type diskState struct {
	Answers int64 `json:"answers"` // probes that have returned in this process
	Stalled bool  `json:"stalled"`
}

// diskMonitor notices a disk that does not answer. Its methods are safe for concurrent use.
type diskMonitor struct {
	probe   func() error
	answers atomic.Int64
	stalled atomic.Bool
}

func newDiskMonitor(probe func() error) *diskMonitor { return &diskMonitor{probe: probe} }

func (d *diskMonitor) state() diskState {
	return diskState{Answers: d.answers.Load(), Stalled: d.stalled.Load()}
}

func (d *diskMonitor) probeRegularly(ctx context.Context, interval time.Duration) {
	for backoff.Sleep(ctx, interval) == nil {
		_ = d.probe() // an error is an answer, and the logs react to their own
		d.answers.Add(1)
	}
}

// awaitStall returns nil once the disk has stalled while that of another node has not, and otherwise the error of ctx.
func (d *diskMonitor) awaitStall(ctx context.Context, interval time.Duration, askPeers func() map[int32]diskState) error {
	var answers, missed int64
	first := map[int32]int64{} // the peers' answers when they were first asked
	for {
		if err := backoff.Sleep(ctx, interval); err != nil {
			return err
		}
		missed++
		if now := d.answers.Load(); now != answers {
			answers = now
			missed = 0
			clear(first)
		}
		d.stalled.Store(missed >= stalledAfter)
		if missed < stalledAfter {
			continue
		}
		for node, peer := range askPeers() {
			if before, asked := first[node]; !asked || peer.Answers < before {
				first[node] = peer.Answers
			}
			healthy := !peer.Stalled && peer.Answers-first[node] >= healthyAnswers
			if healthy && missed >= handOverAfter && d.answers.Load() == answers {
				return nil
			}
		}
	}
}

// watchDisk ends the node's work if its disk alone has stalled.
func (m *Member) watchDisk() {
	life := m.o.Env.Life
	interval := max(m.sessionTimeout(), DefaultSessionTimeout) / 3
	m.o.Env.Go(func() { m.disk.probeRegularly(life, interval) })
	if m.disk.awaitStall(life, interval, func() map[int32]diskState { return m.askDisks(life, interval) }) != nil {
		return
	}
	m.o.Env.Log.Error("the disk does not answer; leaving this node's work to the others", "dir", m.o.Data.Path)
	// An orderly handover would wait for the disk, so the others take over as from a dead node.
	m.o.Meta.Resign(time.Hour)
	m.o.Member.Close()
	ctx, cancel := context.WithTimeout(life, handoverTimeout)
	defer cancel()
	_, _ = m.o.Meta.Do(ctx, meta.SetBrokerState{Node: m.o.Env.NodeID, Epoch: m.epoch, State: meta.BrokerFenced}) // else the controller does
	m.o.Env.Fail(ErrDiskStalled)
}

// askDisks returns the states of the other active nodes that answer in time. Releases before 0.6.0 answer with the zero state.
func (m *Member) askDisks(ctx context.Context, timeout time.Duration) map[int32]diskState {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	states := map[int32]diskState{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, node := range m.peers(m.o.Meta.View()) {
		all.Go(func() {
			conn, err := m.o.Peers.Connect(ctx, node) // a pooled one may have been closed for being idle
			if err != nil {
				return
			}
			defer conn.Close()
			state, err := askDisk(ctx, conn)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			states[node] = state
		})
	}
	all.Wait()
	return states
}

func askDisk(ctx context.Context, node kmsg.Requestor) (state diskState, err error) {
	err = tagcall.Call(ctx, node, kafkaext.DiskTag, nil, &state)
	return state, err
}

// Warnings are for the readiness report.
func (m *Member) Warnings() []string {
	if !m.disk.stalled.Load() {
		return nil
	}
	return []string{"the disk of the data directory does not answer"}
}

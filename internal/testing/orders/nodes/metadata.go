package nodes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
)

// session is the connection of a process to the metadata log. Reads and appends are requests if their entries change the placement.
type session struct {
	meta.Backend
	process *process
	claims  []meta.Claim
}

// Head implements [meta.Backend].
func (s *session) Head(ctx context.Context) (uint64, error) {
	s.awaitContact(ctx)
	return s.Backend.Head(ctx)
}

// Read implements [meta.Backend].
func (s *session) Read(ctx context.Context, from uint64, limit int) ([][]byte, error) {
	c := s.process.machine.cluster
	entries, err := s.Backend.Read(ctx, from, limit)
	matters := locked(c, func() bool {
		for i := range entries {
			if c.matters[from+uint64(i)] {
				return true
			}
		}
		return false
	})
	if matters {
		s.call("read-metadata", fmt.Sprint("from ", from))
	}
	s.awaitContact(ctx)
	return entries, err
}

// Append implements [meta.Backend].
func (s *session) Append(ctx context.Context, index uint64, data []byte) error {
	c := s.process.machine.cluster
	entry, err := meta.DecodeEntry(data)
	if err != nil {
		return err
	}
	s.awaitContact(ctx)
	view := locked(c, func() *meta.State { return c.view })
	if index != view.Index()+1 {
		return meta.ErrConflict
	}
	next, _ := view.Apply(index, entry)
	placed := describePlacement(next)
	matters := locked(c, func() bool { return placed != c.placement })
	if matters {
		s.call("write-metadata", fmt.Sprint("at ", index))
		s.awaitContact(ctx)
	}
	c.update(func() {
		err = s.Backend.Append(ctx, index, data)
		if err != nil {
			return
		}
		c.view = next
		c.placement = placed
		c.matters[index] = matters
		if matters {
			c.world.Logf("        metadata %d: %s", index, placed)
			c.checkCandidatesLocked()
		}
	})
	return err
}

// call also returns when the process begins to stop. A start has faults only after a restore, when its open logs could meanwhile
// follow outdated settings. Otherwise they would only make it later.
func (s *session) call(operation, detail string) {
	p, c := s.process, s.process.machine.cluster
	if !locked(c, func() bool { return p.isReady || c.isRecovered }) {
		return
	}
	_ = p.call(p.serving, orders.Request{Operation: operation, Detail: detail, Kinds: []orders.Kind{orders.Delay}})
}

// awaitContact waits while the machine has the fault [orders.Expire], or until the call fails anyway.
func (s *session) awaitContact(ctx context.Context) {
	p := s.process
	p.machine.cluster.await(ctx, func() bool { return p.machine.expiries == 0 || p.serving.Err() != nil })
}

// Claim implements [meta.Backend].
func (s *session) Claim(ctx context.Context, key string, value []byte) (claim meta.Claim, err error) {
	m := s.process.machine
	m.cluster.mu.Lock()
	defer m.cluster.mu.Unlock()
	if m.expiries > 0 {
		return nil, meta.ErrUnavailable
	}
	claim, err = s.Backend.Claim(ctx, key, value)
	if err == nil {
		s.claims = append(s.claims, claim)
	}
	return claim, err
}

func (s *session) releaseClaimsLocked() {
	for _, claim := range s.claims {
		claim.Release()
	}
	s.claims = nil
}

// describePlacement returns what decides who leads, follows, uploads, moves and rewinds. It leaves out the order of the replicas, whose
// change only prepares an election.
func describePlacement(view *meta.State) string {
	var text strings.Builder
	for b := range view.Brokers() {
		fmt.Fprintf(&text, "node %d %s since %d; ", b.ID, b.State, b.Epoch)
	}
	for t := range view.Topics() {
		for _, a := range t.Assignments() {
			fmt.Fprintf(&text, "%s: leader %d of %v, in sync %v", t.Name, view.Leader(a), sorted(a.Replicas), sorted(a.InSync))
			unverified := slices.DeleteFunc(sorted(a.InSync), func(id int32) bool { return placement.Electable(view, a, id) })
			fmt.Fprintf(&text, " but %v, eligible %v, %d ends; ", unverified, a.Eligible, len(a.LogEnds))
		}
	}
	for _, prefix := range []string{"tiered/", "moves/", "rewinds/recorded/"} {
		for _, stored := range view.List(prefix) {
			fmt.Fprintf(&text, "%s%d ", prefix, stored.Version)
		}
	}
	return text.String()
}

func sorted(nodes []int32) []int32 { return slices.Sorted(slices.Values(nodes)) }

// assignmentLocked has no replicas if the topic does not exist, or has moved to the object store.
func (c *cluster) assignmentLocked(topic string) meta.Assignment {
	t, exists := c.view.Topic(topic)
	if !exists {
		return meta.Assignment{Leader: -1}
	}
	return t.Assignment(0)
}

func (c *cluster) leaderLocked(topic string) int32 { return c.view.Leader(c.assignmentLocked(topic)) }

func (c *cluster) leader(topic string) int32 {
	return locked(c, func() int32 { return c.leaderLocked(topic) })
}

// isSettledLocked reports whether the metadata has caught up with the machines: a node is active if it is switched on, and its
// replicas are in sync wherever there is a leader.
func (c *cluster) isSettledLocked() bool {
	isAnyOn := slices.ContainsFunc(c.machines, func(m *machine) bool { return m.isOn })
	for _, m := range c.machines {
		b, isKnown := c.view.Broker(m.id)
		isActive := isKnown && b.State == meta.BrokerActive
		isUp := m.isOn && isActive && m.process != nil && m.process.isReady && m.process.serving.Err() == nil
		isDown := !m.isOn && m.process == nil && (!isActive || !isAnyOn)
		if !isUp && !isDown {
			return false
		}
	}
	if !isAnyOn {
		return true
	}
	for _, topic := range c.scene.Topics {
		a := c.assignmentLocked(topic.Name)
		if c.view.Leader(a) < 0 {
			if slices.ContainsFunc(placement.Candidates(a), func(id int32) bool { return c.machine(id).isOn }) {
				return false
			}
			continue
		}
		for _, id := range a.Replicas {
			isOn := c.machine(id).isOn
			if isOn != placement.Electable(c.view, a, id) || (!isOn && slices.Contains(a.InSync, id)) {
				return false
			}
		}
	}
	return true
}

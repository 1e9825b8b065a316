// Package controller runs on the holder of the metadata lease. It turns liveness keys into broker states, and proposes what
// package placement plans. It keeps no state that another node would need to take over.
package controller

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// Tick is how often liveness is checked.
const Tick = 200 * time.Millisecond

// stepTimeout bounds the calls to the metadata store of one step.
const stepTimeout = 10 * time.Second

// startWait is how long a node that has just started leaves buckets with nodes that are still starting. When a whole cluster starts,
// the first node would otherwise restore every bucket, and hand most of them back at once.
const startWait = 3 * time.Second

// Options are the dependencies and settings of the controller.
type Options struct {
	Env     *service.Env
	Meta    *meta.Log
	Member  *meta.Member
	Catalog *topicview.Catalog
	// SessionTimeout is the time to live of liveness keys.
	SessionTimeout time.Duration
	// BalanceInterval is how often leadership returns to the preferred replicas; negative is never.
	BalanceInterval time.Duration
}

type controller struct {
	o                 Options
	checked, balanced time.Time
	disconnected      time.Time // when this node last lacked its own liveness key
	brokersChanged    time.Time
	brokersIndex      uint64
	settled           *meta.State // the last state that needed nothing
	buckets           placement.BucketPlanner
	excluded          []int32 // for broken links
	excludedSince     time.Time
	began             time.Time
	live              map[int32]meta.Live // at the last check
}

// Run acts as the controller whenever this node holds the lease, until the node's life ends.
func Run(o Options) {
	c := &controller{o: o, balanced: time.Now(), began: time.Now()}
	for tick := time.Tick(Tick); o.Env.Life.Err() == nil; {
		changed := o.Meta.Changes()
		if err := c.step(time.Now()); err != nil && o.Env.Life.Err() == nil {
			o.Env.Log.Warn("the controller cannot update the metadata; retrying", "error", err)
			changed = nil
		}
		select {
		case <-changed:
		case <-tick:
		case <-o.Env.Life.Done():
		}
	}
}

func (c *controller) step(now time.Time) error {
	if now.Sub(c.o.Member.Proved()) > c.o.SessionTimeout {
		c.disconnected = now
	}
	if !c.o.Meta.Leads() {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.o.Env.Life, stepTimeout)
	defer cancel()
	if now.Sub(c.checked) >= Tick/2 {
		c.checked = now
		if err := c.checkLiveness(ctx); err != nil {
			return err
		}
		if err := c.upgrade(ctx); err != nil {
			return err
		}
	}
	view := c.o.Meta.View()
	if view.BrokersIndex() != c.brokersIndex {
		c.brokersIndex, c.brokersChanged = view.BrokersIndex(), now
	}
	policy := placement.Policy{
		Drained:       placement.Drained(view),
		Unclean:       func(t *meta.Topic) bool { return c.o.Catalog.Topic(view, t).Config.UncleanLeaderElectionEnable },
		MinInSync:     func(t *meta.Topic) int { return c.o.Catalog.MinInSync(view, t) },
		PreferLeaders: c.o.BalanceInterval > 0 && now.Sub(c.balanced) >= c.o.BalanceInterval,
		AwaitReplicas: now.Sub(c.brokersChanged) < c.o.SessionTimeout,
	}
	if policy.PreferLeaders {
		c.balanced = now
	} else if view == c.settled {
		return nil
	}
	final := !policy.AwaitReplicas && !c.o.Catalog.Outdated(view)
	commands := placement.Plan(view, policy)
	if now.Sub(c.began) < startWait && placement.OwnerIsStarting(view, c.live) {
		final = false
	} else {
		commands = append(commands, c.buckets.Plan(view, policy.Drained)...)
	}
	commands = append(commands, placement.MovingBuckets(view)...)
	if len(commands) == 0 && final {
		c.settled = view
	}
	_, err := c.o.Meta.Propose(ctx, commands...) // what is rejected was stale, and is planned again
	return err
}

// upgrade raises the metadata level once the last node of an older version is gone.
func (c *controller) upgrade(ctx context.Context) error {
	err := c.o.Member.Upgrade(ctx)
	if _, waits := errors.AsType[*meta.LevelError](err); waits {
		return nil
	}
	return err
}

func (c *controller) checkLiveness(ctx context.Context) error {
	view := c.o.Meta.View()
	live, err := c.o.Meta.Live(ctx)
	if _, self := live[c.o.Env.NodeID]; err != nil || !self {
		c.disconnected = time.Now()
		return err
	}
	c.live = maps.Clone(live)
	commands := c.fenceExcluded(view, live)
	// After an outage of the metadata store every node needs time to renew its key.
	if time.Since(c.disconnected) >= c.o.SessionTimeout {
		for b := range view.Brokers() {
			if b.State == meta.BrokerFenced { // a node ends its fence itself
				delete(live, b.ID)
			}
		}
		commands = append(commands, placement.Liveness(view, live)...)
	}
	for _, command := range commands {
		change := command.(meta.SetBrokerState)
		c.o.Env.Log.Info("a node changed its state", "node", change.Node, "state", change.State.String())
	}
	_, err = c.o.Meta.Propose(ctx, commands...)
	return err
}

// fenceExcluded returns the commands that fence nodes for their broken links, once all reports have had time to arrive.
func (c *controller) fenceExcluded(view *meta.State, live map[int32]meta.Live) (commands []meta.Command) {
	if excluded := placement.Excluded(view, live); !slices.Equal(excluded, c.excluded) {
		c.excluded = excluded
		c.excludedSince = time.Now()
	}
	if time.Since(c.excludedSince) <= placement.ProbeInterval(view) {
		return nil
	}
	for _, node := range c.excluded {
		if b, _ := view.Broker(node); b.State == meta.BrokerActive {
			commands = append(commands, meta.SetBrokerState{Node: node, Epoch: b.Epoch, State: meta.BrokerFenced})
		}
	}
	return commands
}

package streamhost

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	streamcatalog "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

// lookForDead is how often the holder of the metadata lease looks for dead nodes; members learn at the same interval
// which nodes are alive.
const lookForDead = 2500 * time.Millisecond

// maxTakeOverPause bounds the pause after a take-over that failed, which doubles with each try.
const maxTakeOverPause = time.Minute

// tries counts consecutive failed take-overs of a node's log. A look at who is alive that comes late changes nothing: nobody
// is dead by it, and nobody is back.
type tries struct {
	failed int
	next   time.Time // not before
	log    int64     // the epoch of the log
}

// watchDead takes over the logs of dead nodes, while this one holds the metadata lease (MP-9): one after the other, and each until it
// has succeeded. The first of them starts this node's own engine, if that has not been started because it is needed. It waits
// until there can be streams, and then runs until life ends.
//
// That a node is dead is a guess by its liveness key. When it is wrong nothing breaks: the take-over fences the node, which
// comes back under another epoch.
func (s *Host) watchDead(life context.Context) {
	if !s.awaitStreams(life) {
		return
	}
	look := cmp.Or(max(s.look, 0), lookForDead)
	tick := time.NewTicker(look)
	defer tick.Stop()
	waiting := map[streamcatalog.NodeID]tries{}
	for {
		due := s.deadLogs()
		if s.isNeeded(life) {
			due = append(due, streamcatalog.NodeID(s.member.Node()))
		}
		for id, t := range waiting {
			if s.logOf(id) != t.log {
				delete(waiting, id) // back under another epoch, or taken over
			}
		}
		for _, id := range due {
			t := waiting[id]
			t.log = s.logOf(id)
			if life.Err() != nil || time.Now().Before(t.next) || !s.isDue(life, id) { // the one before it may have taken long
				continue
			}
			if err := s.takeOver(life, id, t.failed+1); err != nil {
				t.failed++
				t.next = time.Now().Add(backoff.Policy{Min: look, Max: maxTakeOverPause}.Delay(t.failed))
				waiting[id] = t
			}
		}
		select {
		case <-tick.C:
		case <-life.Done():
			return
		}
	}
}

// awaitStreams waits until the metadata can have streams, and returns false if life ends first.
func (s *Host) awaitStreams(life context.Context) bool {
	return s.await(life, func(view *meta.State) bool { return view.Level() >= meta.LevelStreams })
}

// await waits for a state of the metadata, and returns false if life ends first.
func (s *Host) await(life context.Context, reached func(*meta.State) bool) bool {
	for {
		changed := s.log.Changes()
		if reached(s.log.View()) {
			return true
		}
		select {
		case <-changed:
		case <-life.Done():
			return false
		}
	}
}

// isDue reports whether a node's log is to be taken over here: a dead node's, or this one's, which an engine does that starts.
func (s *Host) isDue(ctx context.Context, id streamcatalog.NodeID) bool {
	if int32(id) == s.member.Node() {
		return s.isNeeded(ctx)
	}
	return s.isDead(id)
}

// deadLogs lists the dead nodes whose logs have not been taken over, in the order of their ids; none unless this node
// holds the lease.
func (s *Host) deadLogs() (dead []streamcatalog.NodeID) {
	for node := range s.log.View().Nodes() {
		if id := streamcatalog.NodeID(node.ID); s.isDead(id) {
			dead = append(dead, id)
		}
	}
	return dead
}

// isDead reports whether a node is dead or has withdrawn, and has a log that was not closed.
func (s *Host) isDead(id streamcatalog.NodeID) bool {
	node, known := s.log.View().Node(int32(id))
	report := placement.StoreReportOf(s.log.View(), int32(id))
	if report.Withdrawn && node.WALEpoch >= 0 && node.WALEpoch == report.WALEpoch {
		return int32(id) != s.member.Node() && s.log.Leads()
	}
	if b, ok := s.log.View().Broker(int32(id)); ok && b.Alive() {
		return false // the controller decides first: it allows for an outage of the metadata store
	}
	return known && node.WALEpoch >= 0 && s.member.Buried(int32(id))
}

// logOf is the epoch of the log that a node has not closed; below 0 if there is none.
func (s *Host) logOf(id streamcatalog.NodeID) int64 {
	node, known := s.log.View().Node(int32(id))
	if !known {
		return -1
	}
	return node.WALEpoch
}

// takeOver takes over the log of a dead node. It is cut short with [meta.ErrNotLeading] when this node no longer leads, and does not
// begin if the log says so: this process may have been paused. Should this node have no engine, or should it have failed, one is
// started first; a node that has come back by then is left alone. For a log of this node itself that is all there is to do, and
// the lease does not matter.
func (s *Host) takeOver(life context.Context, id streamcatalog.NodeID, try int) error {
	own := int32(id) == s.member.Node()
	ctx, end := life, func() {}
	if !own {
		ctx, end = s.log.WhileLeading(life)
	}
	defer end()
	began := time.Now()
	engine, err := s.Engine(ctx)
	if err == nil && !own {
		err = s.log.ConfirmLead(ctx)
	}
	back := err == nil && !own && !s.isDead(id) // to start an engine takes long; its epoch now would be of a node that lives
	if err == nil && !own && !back {
		watched, end := s.progress.Begin(ctx, s.logger, fmt.Sprintf("the takeover of node %d", id), "beginning")
		err = engine.Failover(watched, id)
		end()
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if tell := s.tell().TakeOver; tell != nil && life.Err() == nil && !back && (err != nil || !own) {
		tell(TakeOverEvent{Node: int32(id), Own: own, Took: time.Since(began), Try: try, Err: err})
	}
	return err
}

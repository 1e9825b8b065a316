package relay

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/topic/objecttopic"
)

const (
	// watchWait is how long a leader holds a watch without news.
	watchWait = 5 * time.Second
	// callTimeout is how long it may take beyond that, and for any other answer.
	callTimeout = 3 * time.Second
	// unusedTime is how long a partition is watched after a consumer has last asked for it.
	unusedTime = time.Minute
)

var (
	errNoAnswer   = errors.New("the leader does not answer relays")
	errNotLocated = errors.New("the leader has not located the records")
)

// link is what a relay knows of one leader. It lives while it has partitions. [Relay.mu] guards its fields.
type link struct {
	relay *Relay
	node  int32
	peer  kmsg.Requestor

	remotes   map[backend.PartitionID]*remote
	interrupt context.CancelFunc // ends the current watch

	queued   []*locating
	locating bool // a goroutine sends what is queued
}

// locating is a read that waits for its location.
type locating struct {
	read  read
	done  chan struct{} // closed when found and err are set
	found objecttopic.Located
	err   error
}

func newLink(r *Relay, node int32) *link {
	return &link{relay: r, node: node, peer: r.o.Peer(node), remotes: map[backend.PartitionID]*remote{}, interrupt: func() {}}
}

func (l *link) addLocked(p *remote) {
	l.remotes[p.id] = p
	l.interrupt() // the next watch includes it
}

// dropLocked closes a partition's log, which sends its consumers to the leader.
func (l *link) dropLocked(p *remote) {
	if l.remotes[p.id] == p {
		delete(l.remotes, p.id)
		p.close()
	}
}

// watch follows the leader's positions until no partition is left.
func (l *link) watch() {
	for {
		ctx, cancel := context.WithTimeout(l.relay.life, watchWait+callTimeout)
		remotes := l.beginWatch(cancel)
		if len(remotes) == 0 {
			cancel()
			return
		}
		changes, err := l.exchangePositions(ctx, remotes)
		isInterrupted := errors.Is(ctx.Err(), context.Canceled)
		cancel()
		if err != nil && !isInterrupted {
			l.relay.log.Info("consumers are sent to their leader in another zone, which this node cannot follow", "leader", l.node, "error", err)
			l.drop(remotes...)
		}
		for _, c := range changes {
			if c.position == gone {
				l.drop(remotes[c.place])
			} else {
				remotes[c.place].move(c.position)
			}
		}
	}
}

// beginWatch returns the partitions that are still in use. If there are none, the link has ended.
func (l *link) beginWatch(interrupt context.CancelFunc) []*remote {
	r := l.relay
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range l.remotes {
		if r.life.Err() != nil || time.Since(p.usedAt) > unusedTime {
			l.dropLocked(p)
		}
	}
	if len(l.remotes) == 0 {
		delete(r.links, l.node)
	}
	l.interrupt = interrupt
	return slices.Collect(maps.Values(l.remotes))
}

func (l *link) drop(remotes ...*remote) {
	l.relay.mu.Lock()
	defer l.relay.mu.Unlock()
	for _, p := range remotes {
		l.dropLocked(p)
	}
}

func (l *link) exchangePositions(ctx context.Context, remotes []*remote) ([]change, error) {
	known := make([]watched, len(remotes))
	for i, p := range remotes {
		known[i] = watched{term: p.term, position: *p.position.Load()}
	}
	answer, err := l.call(ctx, encodeWatch(known))
	if err != nil {
		return nil, err
	}
	return decodeChanges(answer, len(known))
}

func (l *link) call(ctx context.Context, request []byte) (answer []byte, err error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(kafkaext.RelayTag, request)
	resp, err := req.RequestWith(ctx, l.peer)
	if err != nil {
		return nil, err
	}
	resp.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == kafkaext.RelayTag {
			answer = value
		}
	})
	if len(answer) == 0 {
		return nil, errNoAnswer
	}
	return answer, nil
}

// locate asks the leader for the location of a read. The reads that come while one request is under way share the next.
func (l *link) locate(ctx context.Context, wanted read) (objecttopic.Located, error) {
	r := l.relay
	call := &locating{read: wanted, done: make(chan struct{})}
	r.mu.Lock()
	l.queued = append(l.queued, call)
	if !l.locating && r.life.Err() == nil {
		l.locating = true
		r.running.Go(l.locateQueued)
	}
	r.mu.Unlock()
	select {
	case <-call.done:
		return call.found, call.err
	case <-ctx.Done():
		return objecttopic.Located{}, ctx.Err()
	}
}

func (l *link) locateQueued() {
	for {
		l.relay.mu.Lock()
		calls := l.queued
		l.queued = nil
		l.locating = len(calls) > 0
		l.relay.mu.Unlock()
		if len(calls) == 0 {
			return
		}
		found, err := l.exchangeLocations(calls)
		for i, call := range calls {
			switch {
			case err != nil:
				call.err = err
			case found[i] == nil:
				call.err = errNotLocated
			default:
				call.found = *found[i]
			}
			close(call.done)
		}
	}
}

func (l *link) exchangeLocations(calls []*locating) ([]*objecttopic.Located, error) {
	ctx, cancel := context.WithTimeout(l.relay.life, callTimeout)
	defer cancel()
	reads := make([]read, len(calls))
	for i, call := range calls {
		reads[i] = call.read
	}
	answer, err := l.call(ctx, encodeLocate(reads))
	if err != nil {
		return nil, err
	}
	return decodeLocations(answer, len(reads))
}

package etcd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// members keeps requests away from members of etcd that are frozen, stalled or have no leader. gRPC cannot do that in time: it raises
// every keepalive interval to 10 s, and a liveness key lasts 3 s.
type members struct {
	probes sync.WaitGroup

	mu     sync.Mutex
	silent map[string]bool // by endpoint
	term   uint64          // the highest of Raft that was seen
	// progress has the members that answered their last probe, by endpoint.
	progress map[string]progress
	// route ends when requests in flight may never be answered, because their member fell silent or passed them to a leader that
	// was replaced. A new one then takes its place.
	route    context.Context
	endRoute context.CancelFunc
}

// progress is how far a member has applied etcd's log.
type progress struct {
	revision int64
	behind   time.Time // since when it has stayed there while another member is ahead; zero if it has not
}

// stalled records a member's revision, which is 0 if it gave none. It reports whether the member has applied nothing for longer than
// limit although another is ahead. A member whose disk hangs still answers probes, but no other request.
func (m *members) stalled(endpoint string, revision int64, now time.Time, limit time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	last := m.progress[endpoint]
	delete(m.progress, endpoint)
	if revision == 0 {
		return false
	}
	next := progress{revision: revision}
	for _, other := range m.progress {
		if other.revision > revision && revision == last.revision {
			next.behind = cmp.Or(last.behind, now)
		}
	}
	m.progress[endpoint] = next
	return !next.behind.IsZero() && now.Sub(next.behind) > limit
}

// route returns the context for requests and streams that begin now. It also ends with the backend.
func (b *Backend) route() context.Context {
	b.members.mu.Lock()
	defer b.members.mu.Unlock()
	if b.members.route == nil || b.members.route.Err() != nil {
		b.members.route, b.members.endRoute = context.WithCancel(b.life)
	}
	return b.members.route
}

// probeMembers begins to probe each endpoint, if there is a choice between several.
func (b *Backend) probeMembers() {
	if len(b.config.Endpoints) < 2 {
		return
	}
	b.members.silent = map[string]bool{}
	b.members.progress = map[string]progress{}
	for _, endpoint := range b.config.Endpoints {
		b.members.probes.Go(func() { b.probeMember(endpoint) })
	}
}

// probeMember notices a silent member within a third of a claim's time to live, which leaves time to renew the claim elsewhere.
func (b *Backend) probeMember(endpoint string) {
	conn, err := b.client.Dial(endpoint)
	if err != nil { // it does not connect yet, so the endpoint is malformed and the client cannot use it either
		return
	}
	defer func() { _ = conn.Close() }()
	// The member answers this from its own copy, without the leader.
	request := &pb.RangeRequest{Key: []byte(b.keys.head()), Serializable: true, CountOnly: true}
	for b.life.Err() == nil {
		ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(b.life), b.config.TTL/4)
		response, err := pb.NewKVClient(conn).Range(ctx, request)
		cancel()
		stalled := b.members.stalled(endpoint, response.GetHeader().GetRevision(), time.Now(), b.config.TTL/4)
		b.noteProbe(endpoint, isSilence(err) || stalled, response.GetHeader().GetRaftTerm())
		pause := b.config.TTL / 12
		if isRefusedLogin(rpctypes.Error(err)) {
			pause = loginPause
		}
		_ = backoff.Sleep(b.life, pause) // the loop's condition checks
	}
}

// isSilence reports whether a probe found its member unable to serve. A refusal, such as of a token, is an answer.
func isSilence(err error) bool {
	code := status.Code(err)
	return code == codes.DeadlineExceeded || code == codes.Unavailable || errors.Is(err, context.DeadlineExceeded)
}

func (b *Backend) noteProbe(endpoint string, silent bool, term uint64) {
	m := &b.members
	m.mu.Lock()
	defer m.mu.Unlock()
	reroute := m.term > 0 && term > m.term
	m.term = max(m.term, term)
	if m.silent[endpoint] != silent {
		m.silent[endpoint] = silent
		before := b.client.Endpoints()
		usable := slices.DeleteFunc(slices.Clone(b.config.Endpoints), func(e string) bool { return m.silent[e] })
		if len(usable) == 0 { // as likely a fault of this machine, so no member is worse than another
			usable = b.config.Endpoints
		}
		b.client.SetEndpoints(usable...)
		reroute = reroute || slices.ContainsFunc(before, func(e string) bool { return !slices.Contains(usable, e) })
	}
	if reroute && m.endRoute != nil {
		m.endRoute()
	}
}

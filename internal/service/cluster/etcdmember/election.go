package etcdmember

import (
	"context"
	"errors"
	"net"
	"slices"
	"syscall"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/cluster/quorum"
)

// ReplaceLeader starts an election if the member of a node has exited while it led etcd, and waits for a new leader as long as ctx
// allows. It does nothing on a node that does not vote. It may be called once [Etcd.Await] has succeeded.
func (e *Etcd) ReplaceLeader(ctx context.Context, node int32) {
	i := slices.IndexFunc(e.Voters, func(v quorum.Voter) bool { return v.Node == node })
	if e.member.etcd != nil && i >= 0 {
		e.member.replaceLeader(ctx, e.Voters[i])
	}
}

// Leader returns the node that leads etcd as far as this one's member knows, or -1. It may be called once [Etcd.Await] has succeeded.
func (e *Etcd) Leader() int32 {
	if e.member.etcd == nil {
		return -1
	}
	server := e.member.etcd.Server
	leader := server.Cluster().Member(server.Leader())
	for _, v := range e.Voters {
		if leader != nil && leader.Name == v.Name() {
			return v.Node
		}
	}
	return -1
}

const leaderPoll = 5 * time.Millisecond

// replaceLeader gives Raft the message with which a leader hands over. That only skips the election timeout: the member still needs
// the votes of a majority, which it gets only with a complete log.
func (m *member) replaceLeader(ctx context.Context, gone quorum.Voter) {
	server := m.etcd.Server
	var goneID uint64
	for _, other := range server.Cluster().Members() {
		if other.Name == gone.Name() {
			goneID = uint64(other.ID)
		}
	}
	isLed := func() bool {
		leader := server.Lead()
		return leader != raft.None && leader != goneID
	}
	// Two candidates at once would split the votes, so the voters take turns.
	turn := time.Now()
	for _, v := range m.o.Quorum.Voters {
		if v != gone && v.Node < m.self.Node {
			turn = turn.Add(m.electionTimeout() / 5)
		}
	}
	for campaigned := false; !isLed(); {
		if !campaigned && !time.Now().Before(turn) && refuses(ctx, gone.PeerAddress()) {
			campaigned = true
			m.o.Log.Info("etcd's leader has exited; starting an election", "node", gone.Node)
			self := uint64(server.MemberID())
			// If that fails, the election timeout still passes.
			_ = server.Process(ctx, &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: &goneID, To: &self})
		}
		if backoff.Sleep(ctx, leaderPoll) != nil {
			return
		}
		if !campaigned && time.Since(turn) > m.electionTimeout()/5 { // only the node has closed its listeners
			return
		}
	}
}

func refuses(ctx context.Context, address string) bool {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

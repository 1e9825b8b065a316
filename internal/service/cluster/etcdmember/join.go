package etcdmember

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/embed"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/cluster/quorum"
)

// joinOrCreate starts a member that has no data.
func (m *member) joinOrCreate(ctx context.Context) error {
	if err := m.dir.discardAttempt(); err != nil {
		return err
	}
	admitted, err := m.awaitAdmission(ctx)
	if err != nil {
		return err
	}
	if admitted != nil {
		return m.startLearner(ctx, admitted)
	}
	m.o.Log.Info("no voter has data; creating the etcd cluster")
	config := m.etcdConfig()
	config.InitialClusterToken = rand.Text() // the cluster's id derives from it, and must differ from any earlier one
	m.etcd, err = embed.StartEtcd(config)
	return err
}

// turnTimeout is how long a node lets others join first. They may have died meanwhile.
const turnTimeout = 30 * time.Second

// awaitAdmission waits until a cluster has added this node as a learner, or returns nil if this node is to create the cluster.
// Meanwhile it tells the other voters that this one has no data.
func (m *member) awaitAdmission(ctx context.Context) (*quorum.Admission, error) {
	stop, err := m.answerProbes(probeAnswer{Node: m.o.Node, Voters: m.o.Quorum.Voters})
	if err != nil {
		return nil, err
	}
	defer stop()
	var queued time.Time
	for try := 0; ; try++ {
		if m.probe(ctx, m.self).hasData() {
			return nil, fmt.Errorf("another process already runs the member of node %d at %s", m.o.Node, m.self.Address)
		}
		peers := m.probeOthers(ctx)
		create, reason := decide(m.self, m.o.Quorum.Voters, peers)
		if create {
			return nil, nil
		}
		if running := m.findRunning(ctx, peers); running != nil {
			if queued.IsZero() {
				queued = time.Now()
			}
			if m.isNext(running, peers) || time.Since(queued) > turnTimeout {
				return m.replaceMember(ctx, running)
			}
			reason = "other nodes are joining first"
		}
		m.logWait(ctx, reason, "voters", describe(peers))
		if err := backoff.Sleep(ctx, retryPolicy.Delay(try)); err != nil {
			return nil, err
		}
	}
}

// findRunning returns the members of a cluster that has a quorum and an open peer port, or nil.
func (m *member) findRunning(ctx context.Context, peers []peer) *quorum.Membership {
	if !slices.ContainsFunc(peers, peer.runs) {
		return nil
	}
	running, _ := m.o.Quorum.Membership(ctx) // the caller waits, and says why
	return running
}

// isNext makes nodes join one at a time, by id. A start of etcd fails if the membership changes during it.
func (m *member) isNext(running *quorum.Membership, peers []peer) bool {
	joining := slices.ContainsFunc(running.Members, func(other *pb.Member) bool { return other.IsLearner && !m.self.Is(other) })
	ahead := slices.ContainsFunc(peers, func(p peer) bool { return p.empty != nil && p.voter.Node < m.self.Node })
	return !joining && !ahead
}

// decide reports whether a voter without data may create the cluster, and otherwise why not. A silent voter may have data, so
// every one must answer. They must also agree on the voters, or two could each take themselves for the first.
func decide(self quorum.Voter, voters []quorum.Voter, others []peer) (create bool, reason string) {
	switch {
	case slices.ContainsFunc(others, peer.hasData):
		return false, "this node has no data, and the cluster has no quorum to admit it; if a majority of the voters is lost for " +
			"good, see 'tidemark etcd force-quorum --help'"
	case slices.ContainsFunc(others, func(p peer) bool { return p.err != nil }):
		return false, "this node has no data, and not every other voter answers; each must run, with the same etcd-voters"
	case slices.ContainsFunc(others, func(p peer) bool { return p.empty.Node != p.voter.Node || !slices.Equal(p.empty.Voters, voters) }):
		return false, "the voters differ in etcd-voters, or one has the wrong node.id"
	case self != voters[0]:
		return false, fmt.Sprintf("no voter has data, and node %d creates the cluster", voters[0].Node)
	}
	return true, ""
}

// replaceMember replaces the node's earlier member, if there is one, by a learner.
func (m *member) replaceMember(ctx context.Context, running *quorum.Membership) (*quorum.Admission, error) {
	for _, old := range running.Members {
		if !m.self.Is(old) {
			continue
		}
		m.o.Log.Warn("this node has no data for its member of etcd; replacing the member", "member", fmt.Sprintf("%x", old.ID))
		if err := running.Remove(ctx, old.ID); err != nil {
			return nil, fmt.Errorf("%w; %w", err, errRetry)
		}
	}
	admitted, err := running.AddLearner(ctx, m.self)
	if err != nil {
		return nil, fmt.Errorf("%w; %w", err, errRetry)
	}
	return admitted, nil
}

// startLearner starts the admitted member. etcd looks up its own id at whichever peer answers first, and one that lags would name the
// removed member. So all peers must know the new id before, and the id is checked after.
func (m *member) startLearner(ctx context.Context, admitted *quorum.Admission) (err error) {
	if err := m.awaitKnown(ctx, admitted.ID); err != nil {
		return err
	}
	var initial []string
	for _, other := range admitted.Members {
		name := fmt.Sprintf("%x", other.ID) // etcd matches the others by their addresses
		if other.ID == admitted.ID {
			name = m.self.Name()
		}
		initial = append(initial, name+"="+other.PeerURLs[0])
	}
	m.o.Log.Info("joining etcd as a learner")
	config := m.etcdConfig()
	config.ClusterState = embed.ClusterStateFlagExisting
	config.InitialCluster = strings.Join(initial, ",")
	if m.etcd, err = embed.StartEtcd(config); err != nil {
		return fmt.Errorf("%w; %w", err, errRetry)
	}
	if m.identity().Member != admitted.ID {
		m.etcd.Server.HardStop()
		return fmt.Errorf("a peer has named an outdated member for it; %w", errRetry)
	}
	return nil
}

// awaitKnown waits until every running voter lists a member.
func (m *member) awaitKnown(ctx context.Context, id uint64) error {
	for began := time.Now(); ; {
		peers := m.probeOthers(ctx)
		i := slices.IndexFunc(peers, func(p peer) bool { return p.runs() && !slices.Contains(p.members, id) })
		if i < 0 {
			return nil
		}
		if time.Since(began) > turnTimeout {
			return fmt.Errorf("node %d does not follow the cluster's changes; %w", peers[i].voter.Node, errRetry)
		}
		if err := backoff.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}

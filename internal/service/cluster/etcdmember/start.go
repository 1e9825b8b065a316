package etcdmember

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/embed"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// etcdConfig returns the configuration of a member that restarts, or that creates a cluster of itself alone.
func (m *member) etcdConfig() *embed.Config {
	c := embed.NewConfig()
	c.Name = m.self.Name()
	c.Dir = m.o.Dir
	c.ZapLoggerBuilder = embed.NewZapLoggerBuilder(newLogger(m.o.Log, m.o.Dir, &m.stopping))
	c.ElectionMs = uint(m.electionTimeout().Milliseconds())
	c.TickMs = c.ElectionMs / 10
	c.PeerTLSInfo = m.tlsInfo()
	c.AdvertisePeerUrls = []url.URL{{Scheme: "https", Host: m.self.PeerAddress()}}
	c.AdvertiseClientUrls = []url.URL{{Scheme: "https", Host: m.self.Address}}
	c.InitialCluster = c.Name + "=" + m.self.PeerURL()
	c.ListenClientUrls = nil // see serveClients
	c.ListenPeerUrls = nil   // see servePeerPort
	// etcd's check refuses changes for 5 s after a connection is made. Ours cannot cost a quorum: they add learners, promote
	// running ones and remove dead members, and 'cluster remove' counts the votes itself.
	c.StrictReconfigCheck = false
	// A learner that has died must not keep the others out.
	c.MaxLearners = maxLearners
	return c
}

const maxLearners = 8

func (m *member) electionTimeout() time.Duration { return cmp.Or(m.o.ElectionTimeout, time.Second) }

func (m *member) isOnlyVoter() bool { return len(m.o.Quorum.Voters) == 1 }

// restart starts the member from its data, unless that is an old copy or the cluster has removed the member.
func (m *member) restart(ctx context.Context) (err error) {
	if err := m.checkNotOutdated(ctx); errors.Is(err, errOutdated) {
		return m.startOver(err)
	} else if err != nil {
		return err
	}
	if err := m.checkNotRemoved(ctx, *m.dir.identity); err != nil {
		return err
	}
	if m.etcd, err = embed.StartEtcd(m.etcdConfig()); err != nil {
		return err
	}
	if voters := m.countVoters(); m.isOnlyVoter() && voters > 1 {
		return fmt.Errorf("etcd-voters lists only this node, but the cluster has %d voters: list them all", voters)
	}
	return nil
}

func (m *member) countVoters() (count int) {
	for _, other := range m.etcd.Server.Cluster().Members() {
		if !other.IsLearner {
			count++
		}
	}
	return count
}

func (m *member) identity() identity {
	return identity{Node: m.o.Node, Cluster: uint64(m.etcd.Server.Cluster().ID()), Member: uint64(m.etcd.Server.MemberID())}
}

// checkNotRemoved stops the member and sets its data aside if a majority of its cluster confirms that it is no member any more.
func (m *member) checkNotRemoved(ctx context.Context, id identity) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	current, err := m.o.Quorum.Membership(ctx)
	if err != nil || current.ClusterID != id.Cluster {
		return nil
	}
	if slices.ContainsFunc(current.Members, func(other *pb.Member) bool { return other.ID == id.Member }) {
		return nil
	}
	return m.startOver(errors.New("the cluster has removed it"))
}

// startOver stops the member and sets its data aside, so that the next attempt joins without any.
func (m *member) startOver(reason error) error {
	m.stopEtcd()
	if err := m.dir.setAside(); err != nil {
		return err
	}
	return fmt.Errorf("%w; %w as a new member", reason, errRetry)
}

// checkOneCluster fails if another voter runs a member of a different etcd cluster. Nodes would send each request to either.
func (m *member) checkOneCluster(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	own := m.identity().Cluster
	for _, p := range m.probeOthers(ctx) {
		if p.cluster != 0 && p.cluster != own {
			return fmt.Errorf("node %d belongs to another etcd cluster than the data in %s; move etcd's directory away on the "+
				"nodes where it is outdated, and they join the others", p.voter.Node, m.o.Dir)
		}
	}
	return nil
}

const (
	pollInterval  = 50 * time.Millisecond
	checkInterval = 4 * time.Second
	// checkTimeout is by how much a silent voter delays each check of a start.
	checkTimeout = 2 * time.Second
)

// await polls done while the member runs. It gives up when it learns that the member cannot succeed.
func (m *member) await(ctx context.Context, reason string, done func(context.Context) bool) error {
	checked := time.Now()
	for !done(ctx) {
		m.waiting(reason)
		stopped := isClosed(m.etcd.Server.StopNotify())
		if stopped || time.Since(checked) > checkInterval {
			if err := m.checkNotRemoved(ctx, m.identity()); err != nil {
				return err
			}
			if stopped { // a voter said that it was removed, but no majority confirms that yet
				return fmt.Errorf("it has stopped; %w", errRetry)
			}
			if err := m.checkOneCluster(ctx); err != nil {
				return err
			}
			m.logWait(ctx, reason)
			checked = time.Now()
		}
		if err := backoff.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
	return nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// isReady reports whether the member has applied a write of its own, which takes a quorum.
func (m *member) isReady(context.Context) bool { return isClosed(m.etcd.Server.ReadyNotify()) }

// promote reports whether the member has a vote, and otherwise asks for one. The leader refuses until it has caught up.
func (m *member) promote(ctx context.Context) bool {
	server := m.etcd.Server
	self := server.Cluster().Member(server.MemberID())
	if self == nil {
		return false
	}
	if !self.IsLearner {
		server.Backend().ForceCommit() // ForceQuorum reads the membership from the database
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, server.Cfg.ReqTimeout())
	defer cancel()
	if _, err := server.PromoteMember(ctx, uint64(self.ID)); err != nil {
		m.o.Log.Debug("this node's member of etcd is not promoted yet", "error", err)
	}
	return false
}

// updateAddress reports whether etcd knows the member by the address in the settings, and otherwise changes that.
func (m *member) updateAddress(ctx context.Context) bool {
	server := m.etcd.Server
	self := server.Cluster().Member(server.MemberID())
	if self == nil {
		return false
	}
	wanted := []string{m.self.PeerURL()}
	if slices.Equal(self.PeerURLs, wanted) {
		return true
	}
	self.PeerURLs = wanted
	ctx, cancel := context.WithTimeout(ctx, server.Cfg.ReqTimeout())
	defer cancel()
	if _, err := server.UpdateMember(ctx, *self); err != nil {
		m.o.Log.Debug("the address of this node's member of etcd is not changed yet", "error", err)
	}
	return false
}

// Package etcdmember runs a member of etcd inside a node. It is the only package that links etcd's server.
//
// A member with data restarts from it, and sets it aside if it is an old copy or corrupt.
// A member without data never votes under an old identity, because it has forgotten what it
// promised: it has the running cluster remove that identity, joins as a learner, and is promoted once it has caught up. A new
// cluster is created only by the first voter, and only while every other voter answers that it has no data either.
//
// The first voter is the one with the lowest id. The others answer it on their peer ports, and must list the same voters. A
// member opens its client port once it has a vote, so no request goes to a learner. The command "serve" owns the member, so that
// package node does not link etcd's server. The node asks for its start once the HTTP listener can answer probes.
package etcdmember

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/etcdhttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/cluster/quorum"
)

// Options configure a member.
type Options struct {
	Node   int32
	Quorum *quorum.Client
	// Dir holds the member's data. It is created if it is missing.
	Dir string
	// ListenHost is the host to listen on; empty means that of the voter's address.
	ListenHost string
	// ElectionTimeout is Raft's; 0 is one second.
	ElectionTimeout time.Duration
	// CACert, Cert and Key are PEM files. Whoever has a certificate from CACert has full access, unless it was revoked. Cert and Key
	// are read again for each connection.
	CACert, Cert, Key string
	Log               *slog.Logger
}

// member is this node's member of etcd. While it starts, one goroutine uses it; after that others only read it until close.
type member struct {
	o    Options
	self quorum.Voter
	dir  *directory
	// clientAddress and peerAddress are IP:PORT to listen on.
	clientAddress, peerAddress string

	etcd      *embed.Etcd
	stopPeers func() // nil unless the peer port serves Raft
	clients   *grpc.Server
	served    chan error // receives the result of clients.Serve

	corrupt chan error // receives if the running member's data is found to be corrupt

	recordedChanges int64 // see recordProgress

	stopping atomic.Bool // lowers etcd's warnings, which are then about its own closed connections

	waiting     func(reason string) // is told what a start waits for
	waitReason  string
	nextWaitLog time.Time
}

func newMember(o Options) (m *member, isVoter bool) {
	m = &member{o: o, waiting: func(string) {}, corrupt: make(chan error, 1)}
	i := slices.IndexFunc(o.Quorum.Voters, func(v quorum.Voter) bool { return v.Node == o.Node })
	if i < 0 {
		return m, false
	}
	m.self = o.Quorum.Voters[i]
	return m, true
}

// errRetry ends an attempt to start after which another may succeed.
var errRetry = errors.New("retrying")

// retryPolicy paces the waits for other voters.
var retryPolicy = backoff.Policy{Min: 100 * time.Millisecond, Max: 400 * time.Millisecond}

// attemptPolicy paces attempts to start, each of which may change the membership.
var attemptPolicy = backoff.Policy{Min: 200 * time.Millisecond, Max: 10 * time.Second}

// start returns when the member votes and serves clients.
func (m *member) start(ctx context.Context) error {
	if err := m.open(); err != nil {
		return err
	}
	for try := 0; ; try++ {
		err := m.startOnce(ctx)
		if err == nil {
			return m.serveClients()
		}
		m.stopEtcd()
		if !errors.Is(err, errRetry) || ctx.Err() != nil {
			return err
		}
		m.o.Log.Warn("this node's member of etcd did not start", "error", err)
		if err := backoff.Sleep(ctx, attemptPolicy.Delay(try)); err != nil {
			return err
		}
	}
}

// open locks the directory and tries the ports, so that such mistakes show before the membership is changed.
func (m *member) open() (err error) {
	if m.dir, err = openDirectory(m.o.Dir, m.o.Node, m.o.Log); err != nil {
		return err
	}
	if _, err := m.dir.loadRevoked(); err != nil { // without the list no connection is accepted
		if err := m.dir.saveRevoked(nil); err != nil {
			return err
		}
	}
	if m.clientAddress, err = m.listenAddress(m.self.Address); err != nil {
		return err
	}
	m.peerAddress, err = m.listenAddress(m.self.PeerAddress())
	return err
}

func (m *member) listenAddress(advertised string) (string, error) {
	host, port, _ := net.SplitHostPort(advertised) // the settings were checked
	if m.o.ListenHost != "" {
		host = m.o.ListenHost
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(host, port))
	if err != nil {
		return "", fmt.Errorf("%w; check etcd-voters, node.id and listen-host", err)
	}
	return listener.Addr().String(), listener.Close()
}

const needsMajority = "a majority of the voters is needed"

func (m *member) startOnce(ctx context.Context) error {
	begin := m.restart
	if m.dir.identity == nil {
		begin = m.joinOrCreate
	}
	if err := begin(ctx); err != nil {
		return err
	}
	if err := m.servePeers(); err != nil {
		return err
	}
	if err := m.await(ctx, needsMajority, m.isReady); err != nil {
		return err
	}
	if err := m.checkOneCluster(ctx); err != nil {
		return err
	}
	if err := m.checkHash(ctx); err != nil {
		return m.startOver(err)
	}
	if err := m.applyRevocations(ctx); err != nil {
		return err
	}
	if err := m.dir.saveIdentity(m.identity()); err != nil {
		return err
	}
	if err := m.await(ctx, "this node is a learner until it has caught up", m.promote); err != nil {
		return err
	}
	return m.await(ctx, "this node's new address is not recorded yet", m.updateAddress)
}

func (m *member) servePeers() (err error) {
	// Nobody may join an only voter: with its settings and an empty disk, it would create a second cluster without asking.
	if !m.isOnlyVoter() {
		m.stopPeers, err = m.servePeerPort(etcdhttp.NewPeerHandler(m.etcd.GetLogger(), m.etcd.Server))
	}
	return err
}

func (m *member) tlsInfo() transport.TLSInfo {
	return transport.TLSInfo{
		CertFile: m.o.Cert, KeyFile: m.o.Key, TrustedCAFile: m.o.CACert, ClientCertAuth: true, CRLFile: m.dir.revocationPath(),
		// The authority signs only this cluster's nodes, and behind NAT a source address matches no certificate.
		SkipClientSANVerify: true,
	}
}

func (m *member) serverTLS() (*tls.Config, error) {
	info := m.tlsInfo()
	config, err := info.ServerConfig()
	if err != nil {
		return nil, err
	}
	info.ConfigureCRLVerification(config)
	return config, nil
}

// serveClients opens the client port. embed would open it while the member is a learner or waits for a quorum, and so refuse or
// hold requests that another voter could answer. It would also serve etcd's HTTP routes, which nothing uses.
func (m *member) serveClients() error {
	config, err := m.serverTLS()
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", m.clientAddress)
	if err != nil {
		return err
	}
	m.clients = v3rpc.Server(m.etcd.Server, config, m.guardLocalReads,
		grpc.WaitForHandlers(true), // they use the member and its database, which are closed after this server
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: embed.DefaultGRPCKeepAliveMinTime}))
	m.served = make(chan error, 1)
	go func() {
		m.served <- m.clients.Serve(listener)
		close(m.served)
	}()
	m.o.Log.Info("this node is a voter of etcd", "address", m.self.Address, "member", m.etcd.Server.MemberID().String())
	return nil
}

// handshakeTimeout bounds a connection that has not shown a certificate yet.
const handshakeTimeout = 10 * time.Second

// awaitFailure returns nil when ctx ends.
func (m *member) awaitFailure(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-m.etcd.Server.StopNotify():
		return errors.New("embedded etcd: this node's member has stopped; if the cluster removed it, it rejoins at the next start")
	case err := <-m.corrupt:
		return fmt.Errorf("embedded etcd: this node's member has stopped: %w; its next start sets the data aside and copies theirs", err)
	case err := <-m.served:
		return fmt.Errorf("embedded etcd: %w", err)
	}
}

// stopEtcd hands over etcd's leadership, if the member has it, and stops the member.
func (m *member) stopEtcd() {
	if m.etcd == nil {
		return
	}
	m.stopping.Store(true)
	defer m.stopping.Store(false)
	// etcd would wait for seven seconds, which pass in full when the chosen successor is stopping too.
	giveUp := time.AfterFunc(m.electionTimeout()/2, m.etcd.Server.HardStop)
	defer giveUp.Stop()
	m.etcd.Close()
	m.etcd = nil
	if m.stopPeers != nil {
		m.stopPeers()
		m.stopPeers = nil
	}
}

func (m *member) close() {
	if m.clients != nil {
		m.clients.Stop()
		<-m.served //nolint:errcheck // the server has been told to stop
	}
	m.stopEtcd()
	if m.dir != nil {
		m.dir.close()
	}
}

// awaitQuorum waits until any voter is in touch with a majority.
func (m *member) awaitQuorum(ctx context.Context) error {
	for try := 0; ; try++ {
		_, err := m.o.Quorum.Membership(ctx)
		if err == nil {
			return nil
		}
		m.logWait(ctx, "no voter has a quorum", "error", err)
		if err := backoff.Sleep(ctx, retryPolicy.Delay(try)); err != nil {
			return err
		}
	}
}

// logWait reports why the start waits. It logs that once the reason has lasted longer than in a normal start, and then every half
// minute.
func (m *member) logWait(ctx context.Context, reason string, details ...any) {
	m.waiting(reason)
	if reason != m.waitReason {
		m.waitReason = reason
		m.nextWaitLog = time.Now().Add(3 * time.Second)
	}
	if ctx.Err() != nil || time.Now().Before(m.nextWaitLog) {
		return
	}
	m.nextWaitLog = time.Now().Add(30 * time.Second)
	m.o.Log.Warn("waiting for etcd: "+reason, details...)
}

// Package quorum reads and changes the membership of the embedded etcd over the network. Every node uses it, voter or not, and it
// does not link etcd's server.
package quorum

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// Voter is a node that the settings name to run a member of etcd.
type Voter struct {
	Node int32
	// Address is HOST:PORT for etcd's clients, with a numeric port.
	Address string
}

// PeerAddress is where other members reach the voter: at the next port.
func (v Voter) PeerAddress() string {
	host, portText, _ := net.SplitHostPort(v.Address) // the settings were checked
	port, _ := strconv.Atoi(portText)
	return net.JoinHostPort(host, strconv.Itoa(port+1))
}

// PeerURL is [Voter.PeerAddress] as etcd stores it.
func (v Voter) PeerURL() string { return "https://" + v.PeerAddress() }

const namePrefix = "node-"

// Name is the name of the voter's member in etcd.
func (v Voter) Name() string { return fmt.Sprint(namePrefix, v.Node) }

// Is reports whether a member is the voter's. A member has no name until it has started.
func (v Voter) Is(m *pb.Member) bool {
	return m.Name == v.Name() || (m.Name == "" && slices.Contains(m.PeerURLs, v.PeerURL()))
}

// Client calls the voters. It keeps no connections, and is safe for concurrent use.
type Client struct {
	// Voters are sorted by node.
	Voters []Voter
	TLS    *tls.Config
}

const (
	readTimeout = 5 * time.Second
	// changeTimeout passes in full if another change of membership is pending: Raft drops the second without an answer.
	changeTimeout = 7 * time.Second
	// statusTimeout bounds each of the three rounds of requests for a status, so that a client gets it before it gives up.
	statusTimeout = 3 * time.Second
)

// call runs f with a new connection to a member.
func (c *Client) call(ctx context.Context, address string, timeout time.Duration, f func(context.Context, *grpc.ClientConn) error) error {
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(credentials.NewTLS(c.TLS)), grpc.WithNoProxy())
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // the call has ended
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := f(ctx, conn); err != nil {
		return fmt.Errorf("etcd at %s: %w", address, err)
	}
	return nil
}

// Membership is the members of an etcd cluster, as one of them has reported.
type Membership struct {
	ClusterID uint64
	Members   []*pb.Member

	client *Client
	source string // the address that answered
}

// Membership returns the current members. It fails unless a voter is in touch with a majority.
func (c *Client) Membership(ctx context.Context) (*Membership, error) {
	return c.membership(ctx, true, readTimeout)
}

func (c *Client) membership(ctx context.Context, linearizable bool, timeout time.Duration) (*Membership, error) {
	return firstAnswer(ctx, c, timeout, func(ctx context.Context, v Voter, conn *grpc.ClientConn) (*Membership, error) {
		list, err := pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{Linearizable: linearizable})
		if err != nil {
			return nil, err
		}
		return &Membership{ClusterID: list.Header.ClusterId, Members: list.Members, client: c, source: v.Address}, nil
	})
}

// firstAnswer asks all voters at once, and returns the first answer.
func firstAnswer[T any](ctx context.Context, c *Client, timeout time.Duration, ask func(context.Context, Voter, *grpc.ClientConn) (*T, error)) (*T, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make([]*T, len(c.Voters))
	errs := make([]error, len(c.Voters))
	var all sync.WaitGroup
	for i, v := range c.Voters {
		all.Go(func() {
			errs[i] = c.call(ctx, v.Address, timeout, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
				if answers[i], err = ask(ctx, v, conn); err == nil {
					cancel()
				}
				return err
			})
		})
	}
	all.Wait()
	for i, answer := range answers {
		if errs[i] == nil {
			return answer, nil
		}
	}
	return nil, errors.Join(errs...)
}

// Remove removes a member, whatever that does to the quorum. After an error it may have been removed.
func (m *Membership) Remove(ctx context.Context, id uint64) error {
	return m.client.call(ctx, m.source, changeTimeout, func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := pb.NewClusterClient(conn).MemberRemove(ctx, &pb.MemberRemoveRequest{ID: id})
		return err
	})
}

// Admission is a member that was added.
type Admission struct {
	ID uint64
	// Members includes the new one.
	Members []*pb.Member
}

// AddLearner adds a member without a vote. After an error it may have been added.
func (m *Membership) AddLearner(ctx context.Context, v Voter) (admitted *Admission, err error) {
	err = m.client.call(ctx, m.source, changeTimeout, func(ctx context.Context, conn *grpc.ClientConn) error {
		added, err := pb.NewClusterClient(conn).MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{v.PeerURL()}, IsLearner: true})
		if err != nil {
			return err
		}
		admitted = &Admission{ID: added.Member.ID, Members: added.Members}
		return nil
	})
	return admitted, err
}

// voterOf returns the node of a member, which the settings need not list. The node is -1 if that cannot be told.
func (c *Client) voterOf(m *pb.Member) Voter {
	for _, v := range c.Voters {
		if v.Is(m) {
			return v
		}
	}
	node, err := strconv.ParseInt(strings.TrimPrefix(m.Name, namePrefix), 10, 32)
	if err != nil || len(m.ClientURLs) == 0 {
		return Voter{Node: -1, Address: strings.TrimPrefix(m.PeerURLs[0], "https://")}
	}
	return Voter{Node: int32(node), Address: strings.TrimPrefix(m.ClientURLs[0], "https://")}
}

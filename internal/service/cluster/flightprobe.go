package cluster

import (
	"context"
	"fmt"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// flightProbe tests the Flight listener of another node, over a connection that no scan can hold up. It is for one goroutine.
type flightProbe struct {
	member    *Member
	target    meta.Broker
	conn      *grpc.ClientConn // nil if none is open
	hasWarned bool
}

// ping fails if the listener does not answer, although it once did. An address that has never worked only gets a warning: it is more
// likely a wrong setting of all nodes, which fencing one would not cure.
func (p *flightProbe) ping(ctx context.Context) error {
	m := p.member
	if p.target.Flight == "" || m.o.Meta.View().StreamCount() == 0 {
		return nil
	}
	if err := p.connect(); err != nil {
		return err
	}
	if !p.wasReached() {
		return nil
	}
	_, err := grpc_health_v1.NewHealthClient(p.conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
	if code := status.Code(err); code == codes.Unavailable || code == codes.DeadlineExceeded {
		return fmt.Errorf("its Flight listener at %s: %w", p.target.Flight, err)
	}
	return nil // a refusal is an answer
}

// connect does not wait for the connection.
func (p *flightProbe) connect() (err error) {
	if p.conn != nil {
		return nil
	}
	o := p.member.o
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return o.Peers.Dial(ctx, p.target.ID, address)
	}
	p.conn, err = grpc.NewClient("passthrough:///"+p.target.Flight, grpc.WithContextDialer(dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()), // dial adds TLS
		grpc.WithUserAgent(fmt.Sprint(auth.NodeClientID, o.Env.NodeID)))
	return err
}

// wasReached reports whether this node has ever had a connection to the address, also to an earlier process of the target.
func (p *flightProbe) wasReached() bool {
	m := p.member
	if address, _ := m.flightReached.Load(p.target.ID); address == p.target.Flight {
		return true
	}
	state := p.conn.GetState()
	if state == connectivity.Ready {
		m.flightReached.Store(p.target.ID, p.target.Flight)
		return true
	}
	if state == connectivity.TransientFailure && !p.hasWarned {
		p.hasWarned = true
		m.o.Env.Log.Warn("a node's Flight listener cannot be reached from here, so reads of its tables fail; check its advertised address and the firewall",
			"node", p.target.ID, "address", p.target.Flight)
	}
	p.conn.Connect()
	return false
}

func (p *flightProbe) disconnect() {
	if p.conn != nil {
		_ = p.conn.Close() // it fails only if it was closed before
		p.conn = nil
	}
}

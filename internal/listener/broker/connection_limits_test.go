package broker

import (
	"net"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
)

// nodeGate takes every client for another node.
type nodeGate struct{ Gate }

func (nodeGate) Secured() bool { return true }
func (nodeGate) Handshake(nc net.Conn) (net.Conn, *auth.Session, error) {
	return nc, &auth.Session{Principal: "Node:2", Node: true}, nil
}

type inProcessConn struct{ net.Conn }

func (inProcessConn) RemoteAddr() net.Addr { return auth.LocalAddr{} }

func TestOnlyUsersCountTowardsMaxConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSecuredRig(t)
		r.server.options.MaxConnections = 2
		var silent []*client
		for range minPendingConnections + 1 {
			silent = append(silent, r.anonymous())
		}
		silent[0].requireClosed()
		first, second := r.as("admin"), r.as("alice")
		first.requireServed()
		second.requireServed()

		third := r.anonymous()
		require.Zero(t, third.chooseMechanism(1, "PLAIN"))
		third.send(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte("\x00admin\x00" + securitytest.Password)})
		third.requireClosed() // without an answer, so that the client tries again

		node, nodeSide := net.Pipe()
		r.server.accept(nodeSide, r.gated.Addr(), nodeGate{})
		console, consoleSide := net.Pipe()
		r.server.accept(inProcessConn{consoleSide}, r.gated.Addr(), nil)
		r.clients = append(r.clients, node, console)
		(&client{t: t, conn: node}).requireServed()
		(&client{t: t, conn: console}).requireServed()

		require.NoError(t, first.conn.Close())
		synctest.Wait()
		r.as("admin").requireServed()
	})
}

func TestAWaitingFetchOfADeletedUserGetsNoRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSecuredRig(t)
		topic, alice := r.topic("t", 1, nil), r.as("alice")
		r.Allow(auth.Read, auth.Topic("t"))
		req := fetchFrom(13, topic, 0, 0)
		req.MinBytes, req.MaxWaitMillis = 1, 60_000
		alice.send(req)
		synctest.Wait()
		r.DeleteUser("alice")
		r.SetPassword("alice", "new")
		r.as("admin").mustProduce(topic, 0, records("x"))
		alice.requireClosed()
	})
}

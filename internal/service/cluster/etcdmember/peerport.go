package etcdmember

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/network"
)

// peerTimeout is how long a connection from another member may be silent or idle, as in etcd.
const peerTimeout = 5 * time.Second

// servePeerPort serves the other members until stop is called.
//
// embed would do that too, but its connections never notice lost packets: the dialer with etcd's read timeout is overridden by
// another. Raft's messages are sent over the accepted connections. Once one fails, they go by separate requests until it is replaced.
func (m *member) servePeerPort(handler http.Handler) (stop func(), err error) {
	config, err := m.serverTLS()
	if err != nil {
		return nil, err
	}
	config.NextProtos = nil
	listener, err := tls.Listen("tcp", m.peerAddress, config)
	if err != nil {
		return nil, err
	}
	server := &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: handshakeTimeout,
		IdleTimeout:       peerTimeout,
		ErrorLog:          slog.NewLogLogger(m.o.Log.Handler(), slog.LevelDebug),
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			network.DetectSilence(conn, peerTimeout)
			return ctx
		},
	}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // it ends with Close
	return func() {
		_ = server.Close() // the other members repeat their requests
		serving.Wait()
	}, nil
}

package admin

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/pending"
)

const defaultMaxPendingConnections = 1024

// connections bounds the connections on which no admitted request is running: new ones, idle ones and those of strangers.
type connections struct {
	capacity int
	pending  pending.Set
	entries  sync.Map // net.Conn to its latest *pending.Entry
}

type admitKey struct{}

// context is http.Server.ConnContext.
func (cs *connections) context(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, admitKey{}, func() { cs.remove(c) })
}

// changed is http.Server.ConnState.
func (cs *connections) changed(c net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew, http.StateIdle:
		cs.remove(c)
		cs.entries.Store(c, cs.pending.Add(auth.HostOf(c.RemoteAddr()), cs.capacity, func() { closeSocket(c) }))
	case http.StateClosed, http.StateHijacked:
		cs.remove(c)
	}
}

func (cs *connections) remove(c net.Conn) {
	if entry, ok := cs.entries.LoadAndDelete(c); ok {
		entry.(*pending.Entry).Remove()
	}
}

// closeSocket closes a connection without a TLS alert, whose write could block.
func closeSocket(c net.Conn) {
	if secured, ok := c.(*tls.Conn); ok {
		c = secured.NetConn()
	}
	_ = c.Close() // it may have ended already
}

// keepConnection exempts the connection of a request from eviction until the request is answered.
func keepConnection(r *http.Request) {
	if admit, ok := r.Context().Value(admitKey{}).(func()); ok {
		admit()
	}
}

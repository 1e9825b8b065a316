package broker

import (
	"errors"
	"fmt"
	"net"

	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// A connection to a secured listener counts towards max.connections only once it has logged in, so that strangers cannot use the
// limit up. Until then it is pending. Pending connections may take what the others leave of the limit, within these bounds.
const (
	minPendingConnections = 32
	maxPendingConnections = 4096
)

var (
	errEvicted         = errors.New("too many newer connections have not logged in")
	errConnectionLimit = fmt.Errorf("%w: a limit of connections is reached", auth.ErrUnavailable)
)

// admitConn counts a new connection or makes it pending. It reports whether the connection may be served.
func (s *Server) admitConn(c *conn) bool {
	if _, local := c.info.Remote.(auth.LocalAddr); local {
		return true
	}
	if c.login.gate == nil || !c.login.gate.Secured() {
		return s.countConn(c)
	}
	c.login.pending = s.pending.Add(auth.HostOf(c.info.Remote), s.pendingCapacity(), c.evict)
	return true
}

// evict closes a connection that has not logged in, to make room for another.
func (c *conn) evict() {
	c.end(backend.ClosedUnauthenticated, errEvicted)
	c.hangUp()
}

func (s *Server) pendingCapacity() int {
	limit := connectionLimit(s.backend.NodeConfigs(), maxConnections, s.options.MaxConnections)
	if limit == 0 {
		return maxPendingConnections
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(max(limit-s.mu.counted, minPendingConnections), maxPendingConnections)
}

// admitSession counts a pending connection that has logged in. Other nodes are exempt, as on Kafka's inter-broker listener.
func (c *conn) admitSession(session *auth.Session) error {
	entry := c.login.pending
	if entry == nil {
		return nil
	}
	if !session.IsNode() && !c.server.countConn(c) {
		return errConnectionLimit
	}
	entry.Remove()
	c.login.pending = nil
	return nil
}

// countConn counts a connection towards the limits. If one is reached, it reports the refusal and returns false.
func (s *Server) countConn(c *conn) bool {
	limit, open := s.tryCount(c)
	if limit != "" {
		s.events.ConnectionRefused(backend.ConnectionRefused{Local: c.info.Local, Remote: c.info.Remote, Limit: limit, Open: open})
	}
	return limit == ""
}

// tryCount counts a connection, or returns the limit that is reached and how many connections count towards it.
func (s *Server) tryCount(c *conn) (limit string, open int) {
	ip, nodes := hostOf(c.info.Remote), s.backend.NodeConfigs()
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := connectionLimit(nodes, maxConnections, s.options.MaxConnections); n > 0 && s.mu.counted >= n {
		return maxConnections, s.mu.counted
	}
	if n := connectionLimit(nodes, maxConnectionsPerIP, s.options.MaxConnectionsPerIP); n > 0 && s.mu.perIP[ip] >= n {
		return maxConnectionsPerIP, s.mu.perIP[ip]
	}
	c.counted = true
	s.mu.counted++
	s.mu.perIP[ip]++
	return "", 0
}

func (s *Server) removeConn(c *conn) {
	c.login.pending.Remove()
	ip := hostOf(c.info.Remote)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.open, c)
	if !c.counted {
		return
	}
	s.mu.counted--
	s.mu.perIP[ip]--
	if s.mu.perIP[ip] == 0 {
		delete(s.mu.perIP, ip)
	}
}

func hostOf(a net.Addr) string {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.IP.String()
	}
	return a.String()
}

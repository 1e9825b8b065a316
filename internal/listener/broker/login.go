package broker

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/pending"
)

// Gate authenticates the clients of one listener. All methods are safe for concurrent use.
type Gate interface {
	// Handshake runs TLS, if the connection has it, and returns the connection to use and its session: auth.Nobody if the client
	// must log in by SASL. It ends when nc is closed or its deadline passes.
	Handshake(nc net.Conn) (net.Conn, *auth.Session, error)

	// Secured reports whether the listener has TLS or SASL, so that a new client must not stay silent.
	Secured() bool

	// Mechanisms returns the SASL mechanisms on offer.
	Mechanisms() []string

	// Login starts an exchange with one of them.
	Login(mechanism string, remote net.Addr) auth.Login
}

const (
	// maxLoginFrame bounds the requests of a client that has not logged in. Large JWTs fit.
	maxLoginFrame = 64 << 10
	// maxLargeLogins bounds how many of those that exceed a connection's own buffer are in progress. A further one evicts another
	// instead of waiting, since strangers would hold up the wait.
	maxLargeLogins = 256
	// maxLoginCost bounds what such a request takes when decoded, beyond its bytes.
	maxLoginCost = 4 << 10
	// failedLoginDelay slows down the guessing of passwords (connection.failed.authentication.delay.ms).
	failedLoginDelay = 100 * time.Millisecond
)

// loginState is the progress of authentication on a connection. It belongs to the reader.
type loginState struct {
	gate      Gate           // nil on a listener without security
	timeout   *time.Timer    // closes the connection unless the first login ends in time
	pending   *pending.Entry // on a secured listener, until the first login
	mechanism string
	exchange  auth.Login // not nil during an exchange
	unframed  bool       // after SaslHandshake v0, messages come without a request header
	failure   error      // ends the connection once the answer is queued
}

// secure passes a new connection through the gate. It reports whether requests may be read.
func (c *conn) secure() bool {
	if c.login.gate == nil {
		return true
	}
	limit := c.server.options.ConnectionsMaxIdle
	if c.login.gate.Secured() {
		limit = c.server.options.RequestReadTimeout / 3
	}
	c.login.timeout = time.AfterFunc(limit, func() {
		c.end(backend.ClosedUnauthenticated, fmt.Errorf("the handshake did not end within %s", limit))
		c.hangUp()
	})
	stream, session, err := c.login.gate.Handshake(c.nc)
	if err == nil && session != auth.Nobody() {
		err = c.admitSession(session)
	}
	if err != nil {
		reason := backend.ClosedUnauthenticated
		if isGone(err) {
			reason = backend.ClosedByClient
		}
		_ = c.endWith(reason, err)
		return false
	}
	c.stream, c.session = stream, session
	c.in.Reset(stream)
	if c.loggedIn() {
		c.login.stopTimeout()
	}
	return true
}

func (l *loginState) stopTimeout() {
	if l.timeout != nil {
		l.timeout.Stop()
	}
}

func (c *conn) loggedIn() bool { return c.session != auth.Nobody() }

// loginBudgets returns budgets that the limits above cannot exhaust, so that no login waits for memory that a stranger holds.
func loginBudgets() budgets {
	return budgets{newIntake(maxLargeLogins * maxLoginFrame), budget.New(maxPendingConnections * maxLoginCost)}
}

// checkLogin refuses a request that the state of authentication does not admit.
func (c *conn) checkLogin(a *api, size int) error {
	switch {
	case !c.loggedIn() && size > maxLoginFrame:
		return fmt.Errorf("a request of %d bytes before authentication; the limit is %d", size, maxLoginFrame)
	case a.key == saslAuthenticateKey && size > maxLoginFrame:
		return fmt.Errorf("a SASL message of %d bytes; the limit is %d", size, maxLoginFrame)
	case a.access.beforeLogin:
		return nil
	case !c.loggedIn() || c.login.exchange != nil:
		return errors.New("the listener requires SASL, and the client has not authenticated")
	}
	return c.session.Check()
}

// stepLogin passes one message of the client to the exchange in progress.
func (c *conn) stepLogin(message []byte) (reply []byte, err error) {
	reply, session, err := c.login.exchange(c.ctx, message)
	if session != nil && c.loggedIn() && session.Principal != c.session.Principal {
		err = errors.New("re-authentication cannot change the principal")
	} else if session != nil {
		err = c.admitSession(session)
	}
	if err != nil {
		c.login.failure = err
		c.pause(failedLoginDelay)
		return nil, err
	}
	if session != nil {
		c.session, c.login.exchange, c.login.unframed = session, nil, false
		c.login.stopTimeout()
	}
	return reply, nil
}

// continueLogin runs after each request. It serves an exchange without request headers, and ends the connection after a failure.
func (c *conn) continueLogin() error {
	for c.login.unframed && c.login.failure == nil {
		c.login.failure = c.serveUnframed()
	}
	if c.login.failure != nil {
		return c.endWith(backend.ClosedUnauthenticated, c.login.failure)
	}
	return nil
}

// serveUnframed answers one SASL message that has only a size before it. Such an exchange has no way to report an error.
func (c *conn) serveUnframed() error {
	if err := c.setHeadDeadline(); err != nil {
		return err
	}
	var size uint32
	if err := binary.Read(c.in, binary.BigEndian, &size); err != nil {
		return err
	}
	if size > maxLoginFrame {
		return fmt.Errorf("a SASL message of %d bytes; the limit is %d", size, maxLoginFrame)
	}
	message, err := io.ReadAll(io.LimitReader(c.in, int64(size))) // takes memory only for bytes that arrive
	if len(message) < int(size) {
		return errors.Join(io.ErrUnexpectedEOF, err)
	}
	arrived := time.Now()
	reply, err := c.stepLogin(message)
	if err != nil {
		return err
	}
	frame := append(binary.BigEndian.AppendUint32(c.server.buffers.take(0), uint32(len(reply))), reply...)
	return c.enqueue(&outgoing{answer: &frameAnswer{frame}, arrived: arrived, done: backend.RequestDone{
		ConnectionID: c.info.ID, API: "SaslAuthenticate", Key: saslAuthenticateKey, ClientID: c.clientID, BytesIn: len(message),
	}})
}

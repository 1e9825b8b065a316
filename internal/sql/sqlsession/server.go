// Package sqlsession serves SQL to the clients of PostgreSQL, in version 3 of its protocol. It answers the commands that concern a
// session, such as SET and FETCH, and passes other statements to package sqlserver. A connection has one goroutine.
//
// A query runs as a coroutine of its connection, so the client sets its pace. A selection by the whole primary key keeps a lookup
// of the table service open, and needs no worker. Nor do the statements of [sqlwrite.Parse], COPY FROM, and pg_cancel_backend with a constant.
//
// The worker's part is _server/postgres in the Python package. It creates just those tables and functions of PostgreSQL's catalog
// that a statement names. It keeps their rows while the server, which checks all rights each time, gives the same hash for the
// caller's tables. To rewrite a statement, it learns the types of expressions from a plan over tables without rows.
package sqlsession

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"log/slog"
	"math"
	mathrand "math/rand/v2"
	"net"
	"runtime/debug"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/pending"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
)

// Options configure [New].
type Options struct {
	SQL    *sqlserver.Server
	Tables *tableservice.Service
	Gate   *security.Gate
	Quotas *quota.Limiter
	Memory Memory
	// Sessions gets the clients that have logged in.
	Sessions *Sessions
	// MaxPendingConnections bounds those that have not; 0 is 1024.
	MaxPendingConnections int
	// WriteTimeout is how long a client may read nothing of a result before it is disconnected; 0 is [sqlpool.DefaultTimeout].
	WriteTimeout time.Duration
	// PostgresSemantics is the value of postgres_semantics with which a session begins.
	PostgresSemantics bool
	// Version is Tidemark's.
	Version string
	// Failed is told the SQLSTATE of each error that a client gets.
	Failed func(code string)
	Log    *slog.Logger
}

// Server is safe for concurrent use.
type Server struct {
	o    Options
	life context.Context
	stop context.CancelCauseFunc
	// lastCall ends a little after life. Until then, a session that has written may end its transaction.
	lastCall context.Context
	cut      context.CancelCauseFunc
	pending  pending.Set
	running  sync.WaitGroup // the loop of Serve, and the connections
}

// New returns a server. Call [Server.Serve] once.
func New(o Options) *Server {
	o.MaxPendingConnections = cmp.Or(o.MaxPendingConnections, 1024)
	o.WriteTimeout = cmp.Or(o.WriteTimeout, sqlpool.DefaultTimeout)
	o.Log = ratelog.New(o.Log)
	s := &Server{o: o}
	s.life, s.stop = context.WithCancelCause(context.Background())
	s.lastCall, s.cut = context.WithCancelCause(context.Background())
	s.running.Add(1)
	return s
}

// Serve takes clients until [Server.Shutdown], and closes l.
func (s *Server) Serve(l net.Listener) error {
	defer s.running.Done()
	context.AfterFunc(s.life, func() { _ = l.Close() }) // Accept reports it
	for {
		nc, err := l.Accept()
		switch {
		case err == nil:
			s.running.Go(func() { s.serve(nc) })
		case s.life.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default: // such as too many open files
			s.o.Log.Warn("cannot accept a PostgreSQL client", "error", err)
			_ = backoff.Sleep(s.life, 100*time.Millisecond) // Accept fails after a shutdown
		}
	}
}

// commitWait is how long a stopping server waits for the COMMIT of a client that has written.
const commitWait = 700 * time.Millisecond

// Shutdown ends all statements, tells the clients, and waits until their connections are closed or ctx ends. A client that has
// written first gets its answer, and a moment to commit: a loader sends its whole transaction again if COMMIT fails.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop(errShutdown)
	defer s.cut(errShutdown)
	defer time.AfterFunc(commitWait, func() { s.cut(errShutdown) }).Stop()
	closed := make(chan struct{})
	go func() {
		s.running.Wait()
		close(closed)
	}()
	select {
	case <-closed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Server) serve(nc net.Conn) {
	defer func() {
		if cause := recover(); cause != nil {
			s.o.Log.Error("a PostgreSQL connection failed", "panic", cause, "stack", string(debug.Stack()))
		}
		_ = nc.Close() // all was sent, or cannot be
	}()
	c := newSession(s, nc)
	defer c.close()
	err := c.start()
	if err == nil {
		err = c.serve()
	}
	if fatal, ok := errors.AsType[*sqlError](cmp.Or(context.Cause(s.life), err)); ok {
		c.sendError("FATAL", fatal)
		c.wire.finish()
	}
}

// Sessions has the clients that have logged in, by the keys with which they cancel statements. The zero value is ready for
// concurrent use.
type Sessions struct {
	mu   sync.Mutex
	byID map[uint32]*session
	last uint32
}

// Len returns their number.
func (s *Sessions) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.byID)
}

// add sets the key of a session, whose secret has secretBytes.
func (s *Sessions) add(c *session, secretBytes int) {
	c.key.SecretKey = make([]byte, secretBytes)
	_, _ = rand.Read(c.key.SecretKey) // never fails
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID == nil {
		s.byID = map[uint32]*session{}
		s.last = mathrand.Uint32N(math.MaxInt32) // or pg_cancel_backend on the wrong node would find another session
	}
	for c.key.ProcessID == 0 || s.byID[c.key.ProcessID] != nil {
		s.last = s.last%math.MaxInt32 + 1
		c.key.ProcessID = s.last
	}
	s.byID[c.key.ProcessID] = c
}

func (s *Sessions) remove(c *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byID, c.key.ProcessID)
}

// find returns nil for an id that no session has.
func (s *Sessions) find(id uint32) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byID[id]
}

func (s *Sessions) cancel(request *pgproto3.CancelRequest) {
	if c := s.find(request.ProcessID); c != nil && subtle.ConstantTimeCompare(c.key.SecretKey, request.SecretKey) == 1 {
		c.cancel()
	}
}

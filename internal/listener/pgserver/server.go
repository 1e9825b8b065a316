// Package pgserver speaks version 3 of PostgreSQL's protocol. It logs a client in, decodes its messages for a session of package
// sqlsession, and encodes that session's answers. A connection has one goroutine.
package pgserver

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"runtime/debug"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/pending"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/sql/sqlsession"
)

// Options configure [New].
type Options struct {
	Gate   *security.Gate
	Memory Memory
	// Sessions opens a session for each client that has logged in.
	Sessions *sqlsession.Sessions
	// MaxPendingConnections bounds the clients that have not; 0 is 1024.
	MaxPendingConnections int
	// WriteTimeout is how long a client may read nothing of a result before it is disconnected; 0 is [sqlpool.DefaultTimeout].
	WriteTimeout time.Duration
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
	c := newConnection(s, nc)
	defer c.close()
	err := c.start()
	if err == nil {
		err = c.serve()
	}
	if fatal, ok := errors.AsType[*sqlsession.Error](cmp.Or(context.Cause(s.life), err)); ok {
		if c.session != nil {
			fatal = c.session.WithKeptWrites(fatal)
		}
		c.sendError("FATAL", fatal)
		c.wire.finish()
	}
}

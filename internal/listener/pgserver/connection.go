package pgserver

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/sql/sqlsession"
)

var (
	errShutdown   = sqlsession.Errorf("57P01", "terminating connection because the server is shutting down, or is rejoining its cluster")
	errObjectType = sqlsession.Errorf("08P01", "Describe and Close take S for a statement or P for a portal")
)

// connection decodes the messages of one client for its session, and is that session's [sqlsession.Client]. Other goroutines use
// only end and isWriting.
type connection struct {
	server *Server
	wire   wire
	life   context.Context
	end    context.CancelCauseFunc
	// isWriting is set from the start of a write until the client has been told that its transaction has ended.
	isWriting    atomic.Bool
	forgetServer func() bool

	identity *auth.Session
	// session is nil until the client has logged in.
	session *sqlsession.Session
	// deferredAt has the position in the output at which the answer to each deferred execution belongs.
	deferredAt []int

	// ownMemory is the connection's part of [Memory.Connections], and messageMemory its part of [Memory.Messages].
	ownMemory, messageMemory sqlsession.Reservation
	hasLargeMessage          bool
	// unreadCopyBytes is the rest of the current message of COPY FROM. It is skipped if that statement fails.
	unreadCopyBytes int
	// isOutOfStep ends the connection after the current error, since the next message cannot be found or answered.
	isOutOfStep bool
}

func newConnection(s *Server, nc net.Conn) *connection {
	c := &connection{server: s}
	c.life, c.end = context.WithCancelCause(s.lastCall)
	c.forgetServer = context.AfterFunc(s.life, c.endUnlessWriting)
	c.ownMemory.Budget = s.o.Memory.Connections
	c.messageMemory.Budget = s.o.Memory.Messages
	c.wire.socket = nc
	c.wire.writeTimeout = s.o.WriteTimeout
	c.wire.use(nc)
	context.AfterFunc(c.life, c.wire.interrupt)
	return c
}

// BeginWrite implements [sqlsession.Client].
func (c *connection) BeginWrite() { c.isWriting.Store(true) }

// Watch implements [sqlsession.Client].
func (c *connection) Watch() { c.wire.watch(c.end) }

// Unwatch implements [sqlsession.Client].
func (c *connection) Unwatch() { c.wire.unwatch() }

// endUnlessWriting is for a server that is stopping.
func (c *connection) endUnlessWriting() {
	if !c.isWriting.Load() {
		c.end(errShutdown)
	}
}

func (c *connection) close() {
	c.forgetServer()
	c.end(errDisconnected)
	if c.session != nil {
		c.session.Close(c.server.lastCall)
	}
	c.messageMemory.Shrink(0)
	c.ownMemory.Shrink(0)
}

// refusedMessage stands for a message that was skipped, because it got no memory.
type refusedMessage struct {
	pgproto3.FrontendMessage
	kind byte
}

// receive frees the memory of the last message, and returns the next once there is memory for it.
func (c *connection) receive() (pgproto3.FrontendMessage, error) {
	w := &c.wire
	if c.hasLargeMessage {
		c.hasLargeMessage = false
		w.newDecoder(maxMessageBytes)
		c.messageMemory.Shrink(0)
	}
	c.session.TrimMemory()
	if _, err := w.reader.Discard(c.unreadCopyBytes); err != nil {
		return nil, err
	}
	c.unreadCopyBytes = 0
	kind, size, err := w.next()
	switch {
	case err != nil:
		return nil, err
	case kind == 'd' && size >= 0: // the rest of a COPY FROM that has failed
		return &pgproto3.CopyData{}, w.skip(size)
	case size <= smallMessageBytes || size > maxMessageBytes:
		return w.receive()
	}
	c.hasLargeMessage = true
	if c.messageMemory.Grow(c.life, messageCost(kind, size), messageWait, errNoMessageMemory) != nil {
		return refusedMessage{kind: kind}, w.skip(size)
	}
	w.setDeadline(w.socket.SetReadDeadline, time.Now().Add(w.writeTimeout)) // others may be waiting for that memory
	defer w.setDeadline(w.socket.SetReadDeadline, time.Time{})
	return w.receive()
}

// serve answers messages until the connection must end. The client is told of a [*sqlsession.Error].
func (c *connection) serve() error {
	skipsToSync := false
	for {
		message, err := c.receive()
		if err != nil {
			return receiveError(err)
		}
		if c.isFlushBeforeSync(message) {
			continue
		}
		if _, ends := message.(*pgproto3.Terminate); !ends && c.hasBatch() && !c.continuesBatch(message) {
			if err := c.runBatch(message); err != nil {
				c.sendError("ERROR", c.session.Fail(err))
				skipsToSync = true
			}
		}
		endsExchange := false
		switch message := message.(type) {
		case *pgproto3.Terminate:
			return nil
		case *pgproto3.Sync:
			endsExchange = true
		case *pgproto3.Flush:
			err = c.wire.flush()
		default:
			if skipsToSync {
				continue
			}
			switch m := message.(type) {
			case *pgproto3.Query, *pgproto3.FunctionCall:
				endsExchange = true
			case refusedMessage:
				endsExchange = m.kind == 'Q' || m.kind == 'F'
			}
			if err = c.identity.Check(); err == nil {
				err = c.handle(message)
			}
		}
		if err == nil && endsExchange {
			err = c.session.CommitUnlessInBlock()
		}
		if err != nil {
			c.dropBatch()
		}
		if errors.Is(err, auth.ErrSessionEnded) || c.isOutOfStep {
			return sqlsession.ErrorOf(err)
		}
		if c.life.Err() != nil || c.wire.err != nil {
			return errDisconnected
		}
		if err != nil {
			c.sendError("ERROR", c.session.Fail(err))
			skipsToSync = true
		}
		if endsExchange {
			skipsToSync = false
			err = c.ready()
		} else if !c.hasBatch() && (skipsToSync || len(c.wire.out) >= flushBytes) {
			err = c.wire.flush()
		}
		if err != nil {
			return err
		}
	}
}

// ready ends an exchange.
func (c *connection) ready() error {
	status := c.session.EndExchange()
	c.wire.send(&pgproto3.ReadyForQuery{TxStatus: byte(status)})
	err := c.wire.flush()
	if cap(c.wire.out) > idleBytes {
		c.wire.out = nil
	}
	if status == sqlsession.Idle && c.isWriting.Swap(false) && c.server.life.Err() != nil {
		c.end(errShutdown)
	}
	return err
}

func (c *connection) handle(message pgproto3.FrontendMessage) error {
	s := c.session
	switch m := message.(type) {
	case refusedMessage:
		return errNoMessageMemory
	case *pgproto3.Query:
		return s.Query(m.String)
	case *pgproto3.Parse:
		return c.confirm(s.Prepare(m.Name, m.Query, m.ParameterOIDs), &pgproto3.ParseComplete{})
	case *pgproto3.Bind:
		return c.confirm(s.Bind(sqlsession.Bind{
			Portal: m.DestinationPortal, Statement: m.PreparedStatement, Parameters: m.Parameters,
			ParameterFormats: m.ParameterFormatCodes, ResultFormats: m.ResultFormatCodes,
		}), &pgproto3.BindComplete{})
	case *pgproto3.Describe:
		switch m.ObjectType {
		case 'S':
			return s.DescribeStatement(m.Name)
		case 'P':
			return s.DescribePortal(m.Name)
		}
		return errObjectType
	case *pgproto3.Execute:
		isDeferred, err := s.Execute(m.Portal, maxRowsOf(m))
		if isDeferred {
			c.deferredAt = append(c.deferredAt, len(c.wire.out))
		}
		return err
	case *pgproto3.Close:
		switch m.ObjectType {
		case 'S':
			s.CloseStatement(m.Name)
		case 'P':
			s.ClosePortal(m.Name)
		default:
			return errObjectType
		}
		c.wire.send(&pgproto3.CloseComplete{})
		return nil
	case *pgproto3.CopyData, *pgproto3.CopyDone, *pgproto3.CopyFail: // the rest of a COPY FROM that has failed
		return nil
	}
	return sqlsession.Errorf("0A000", "the message %T is not supported", message)
}

// confirm sends the answer to a message that has succeeded.
func (c *connection) confirm(err error, answer pgproto3.BackendMessage) error {
	if err == nil {
		c.wire.send(answer)
	}
	return err
}

// maxRowsOf reads the limit as the signed number that it is in PostgreSQL.
func maxRowsOf(m *pgproto3.Execute) int64 { return int64(int32(m.MaxRows)) }

// receiveError returns a [*sqlsession.Error] for a message that is wrong, and a failure of the connection as it is.
func receiveError(err error) error {
	if _, ok := errors.AsType[*sqlsession.Error](err); ok {
		return err
	}
	if large, ok := errors.AsType[*pgproto3.ExceededMaxBodyLenErr](err); ok {
		return sqlsession.Errorf("54000", "a message has %d bytes, the limit is %d", large.ActualBodyLen, large.MaxExpectedBodyLen)
	}
	if _, ok := errors.AsType[net.Error](err); ok || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	return sqlsession.Errorf("08P01", "%.200v", err)
}

package sqlsession

import (
	"context"
	"errors"
	"iter"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// session is one connection. Other goroutines use only end, isWriting, identity, key, cancelRunning and activity.
type session struct {
	server *Server
	wire   wire
	life   context.Context
	end    context.CancelCauseFunc
	// isWriting is set from the start of a write until the client has been told that its transaction has ended.
	isWriting    atomic.Bool
	forgetServer func() bool

	identity *auth.Session
	user     string
	key      pgproto3.BackendKeyData
	// cancelRunning ends the work for the current message, if there is any.
	cancelRunning atomic.Pointer[context.CancelCauseFunc]
	activity      activity

	settings *settings
	initial  *settings // as RESET leaves them
	reported *settings // what the client was told of them
	tx       transaction
	types    sqlwrite.UserTypes
	// temporary is nil until a statement has named a temporary table.
	temporary *sqlwrite.TemporaryTables

	statements     map[string]*statement
	statementBytes int
	portals        map[string]*portal
	portalsOpened  int64
	batch          batch
	// These are of [Memory.Connections], [Memory.Statements] and [Memory.Messages].
	connection, kept, message reservation
	hasLargeMessage           bool
	// unreadCopyBytes is the rest of the message in which a COPY has failed.
	unreadCopyBytes int
	// isOutOfStep ends the session after the current error, since the next message cannot be found or answered.
	isOutOfStep bool
}

func newSession(s *Server, nc net.Conn) *session {
	c := &session{server: s, statements: map[string]*statement{}, portals: map[string]*portal{}}
	c.life, c.end = context.WithCancelCause(s.lastCall)
	c.forgetServer = context.AfterFunc(s.life, c.endUnlessWriting)
	c.connection.budget = s.o.Memory.Connections
	c.kept.budget = s.o.Memory.Statements
	c.message.budget = s.o.Memory.Messages
	c.wire.socket = nc
	c.wire.writeTimeout = s.o.WriteTimeout
	c.wire.use(nc)
	context.AfterFunc(c.life, c.wire.interrupt)
	return c
}

// endUnlessWriting is for a server that is stopping.
func (c *session) endUnlessWriting() {
	if !c.isWriting.Load() {
		c.end(errShutdown)
	}
}

func (c *session) close() {
	c.forgetServer()
	c.end(errDisconnected)
	c.closePortals(func(*portal) bool { return true })
	if c.temporary != nil {
		c.temporary.Close(c.server.lastCall)
	}
	c.server.o.Sessions.remove(c)
	c.message.shrink(0)
	c.kept.shrink(0)
	c.connection.shrink(0)
}

// refusedMessage stands for one that was skipped, because it got no memory.
type refusedMessage struct {
	pgproto3.FrontendMessage
	kind byte
}

// receive frees the memory of the last message, and returns the next once there is memory for it.
func (c *session) receive() (pgproto3.FrontendMessage, error) {
	w := &c.wire
	if c.hasLargeMessage {
		c.hasLargeMessage = false
		w.newDecoder(maxMessageBytes)
		c.message.shrink(0)
	}
	c.kept.shrink(c.keptBytes(0))
	if _, err := w.reader.Discard(c.unreadCopyBytes); err != nil {
		return nil, err
	}
	c.unreadCopyBytes = 0
	kind, size, err := w.next()
	switch {
	case err != nil:
		return nil, err
	case kind == 'd' && size >= 0: // of a COPY FROM that has failed
		return &pgproto3.CopyData{}, w.skip(size)
	case size <= smallMessageBytes || size > maxMessageBytes:
		return w.receive()
	}
	c.hasLargeMessage = true
	if c.message.grow(c.life, messageCost(kind, size), messageWait, errNoMessageMemory) != nil {
		return refusedMessage{kind: kind}, w.skip(size)
	}
	w.setDeadline(w.socket.SetReadDeadline, time.Now().Add(w.writeTimeout)) // others may be waiting for that memory
	defer w.setDeadline(w.socket.SetReadDeadline, time.Time{})
	return w.receive()
}

// serve answers messages until the connection must end. The client is told of a [*sqlError].
func (c *session) serve() error {
	skipsToSync := false
	for {
		message, err := c.receive()
		if err != nil {
			return receiveError(err)
		}
		if _, ends := message.(*pgproto3.Terminate); !ends && !c.batch.isEmpty() && !c.continuesBatch(message) {
			if err := c.runBatch(); err != nil {
				c.fail(err)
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
		if err != nil {
			c.dropBatch()
		}
		if errors.Is(err, auth.ErrSessionEnded) || c.isOutOfStep {
			return toSQLError(err)
		}
		if c.life.Err() != nil || c.wire.err != nil {
			return errDisconnected
		}
		if err != nil {
			c.fail(err)
			skipsToSync = true
		}
		if endsExchange {
			skipsToSync = false
			err = c.ready()
		} else if c.batch.isEmpty() && (skipsToSync || len(c.wire.out) >= flushBytes) {
			err = c.wire.flush()
		}
		if err != nil {
			return err
		}
	}
}

// ready ends an exchange, and with it the transaction unless that is a block.
func (c *session) ready() error {
	status := byte('T')
	if c.tx.kind != explicitBlock {
		status = 'I'
		c.endTransaction(true)
	} else if c.tx.hasFailed {
		status = 'E'
	}
	c.activity.idle(status, c.settings.values["application_name"])
	c.reportSettings()
	c.wire.send(&pgproto3.ReadyForQuery{TxStatus: status})
	err := c.wire.flush()
	if cap(c.wire.out) > idleBytes {
		c.wire.out = nil
	}
	if status == 'I' && c.isWriting.Swap(false) && c.server.life.Err() != nil {
		c.end(errShutdown)
	}
	return err
}

func (c *session) reportSettings() {
	if c.reported == c.settings {
		return
	}
	for name, known := range knownSettings {
		value := c.settings.values[name]
		if known.reportedAs != "" && (c.reported == nil || c.reported.values[name] != value) {
			c.wire.send(&pgproto3.ParameterStatus{Name: known.reportedAs, Value: protocolText(value)})
		}
	}
	c.reported = c.settings
}

func (c *session) handle(message pgproto3.FrontendMessage) error {
	switch m := message.(type) {
	case refusedMessage:
		return errNoMessageMemory
	case *pgproto3.Query:
		return c.query(m.String)
	case *pgproto3.Parse:
		return c.parse(m)
	case *pgproto3.Bind:
		return c.bind(m)
	case *pgproto3.Describe:
		if m.ObjectType == 'S' {
			return c.describeStatement(m.Name)
		}
		if m.ObjectType != 'P' {
			return errObjectType
		}
		p, err := c.portal(m.Name)
		if err != nil {
			return err
		}
		return c.describePortal(p, true)
	case *pgproto3.Execute:
		p, err := c.portal(m.Portal)
		if err != nil {
			return err
		}
		if m.Portal != "" { // which may have been bound before the last Sync
			c.activity.run(p.statement.text)
		}
		if p.mayJoinBatch() && (m.MaxRows == 0 || !p.statement.returns) {
			return c.addToBatch(p)
		}
		return c.execute(p, int64(int32(m.MaxRows)))
	case *pgproto3.Close:
		switch m.ObjectType {
		case 'S':
			c.closeStatement(m.Name)
		case 'P':
			c.closePortal(m.Name)
		default:
			return errObjectType
		}
		c.wire.send(&pgproto3.CloseComplete{})
		return nil
	case *pgproto3.CopyData, *pgproto3.CopyDone, *pgproto3.CopyFail: // of a COPY FROM that has failed
		return nil
	}
	return errorf("0A000", "the message %T is not supported", message)
}

// query runs the statements of a simple query, up to the first that fails.
func (c *session) query(text string) error {
	c.activity.run(shownQuery(text))
	c.closeStatement("")
	count, statements, err := splitQuery(text)
	if err != nil {
		return err
	}
	if count > 1 {
		if err := c.checkStatements(statements); err != nil {
			return err
		}
	}
	for t, err := range statements {
		if err != nil {
			return err
		}
		if count > 1 {
			c.tx.kind = max(c.tx.kind, implicitBlock)
		}
		if err := c.runStatement(t); err != nil {
			return err
		}
	}
	c.closePortal("")
	return nil
}

// checkStatements refuses a query before its first statement if a CREATE or ALTER is wrong or unsupported. A loader that
// replaces a table would otherwise drop the old one, and then fail to make the new one.
//
// It also refuses several statements that change rows of tables that are not temporary. In PostgreSQL, the failure of one would undo the others.
func (c *session) checkStatements(statements iter.Seq2[tokens, error]) error {
	changes := 0
	temporary := c.temporaryNames()
	isAllowed := c.settings.values[autocommitWrites] == "on"
	for t, err := range statements {
		if err == nil {
			t, err = c.withTemporaryDatabase(t)
		}
		if err == nil && (t.begins("create") || t.begins("alter")) {
			err = sqlwrite.CheckDefinition(t.written())
		}
		if err != nil {
			return withOutcome(toSQLError(err), "No statement of this query has run")
		}
		temporary = temporary.after(t)
		if t.begins("set") && t.findOutside(autocommitWrites) != "" {
			isAllowed = isOn.MatchString(strings.ToLower(t[len(t)-1].value()))
		}
		if !isAllowed && (t.changeVerb() != "" || t.begins("truncate") || t.isCopyFrom()) && !temporary.hasTarget(t) {
			changes++
		}
	}
	if changes < 2 {
		return nil
	}
	return errorf("25001", "a query cannot have several statements that change rows, since a failure of one could not undo the others; send each by itself, "+
		"or let each take effect at once with SET %s = on, or with the connection option -c %[1]s=on. No statement of this query has run", autocommitWrites)
}

func (c *session) runStatement(t tokens) error {
	if c.life.Err() != nil {
		return errDisconnected
	}
	t, err := c.withTemporaryDatabase(t)
	if err != nil {
		return err
	}
	st, err := newStatement(t, nil)
	if err != nil {
		return err
	}
	if len(st.parameters) > 0 {
		return errorf("42P02", "there is no parameter $%d", len(st.parameters))
	}
	p, err := c.openPortal("", st, nil, nil)
	if err != nil {
		return err
	}
	if err := c.describePortal(p, false); err != nil {
		return err
	}
	if err := c.execute(p, 0); err != nil || len(c.wire.out) < flushBytes {
		return err
	}
	return c.wire.flush()
}

func (c *session) bind(m *pgproto3.Bind) error {
	st, err := c.statement(m.PreparedStatement)
	if err != nil {
		return err
	}
	if len(m.Parameters) != len(st.parameters) || !fits(m.ParameterFormatCodes, len(m.Parameters)) {
		return errorf("08P01", "bind message supplies %d parameters and %d formats, but the statement has %d parameters",
			len(m.Parameters), len(m.ParameterFormatCodes), len(st.parameters))
	}
	values := make([]pgtypes.Value, len(m.Parameters))
	size, limit := 0, maxBoundBytes
	if st.direct != nil && m.DestinationPortal == "" { // a session can keep many portals that have names
		limit = maxMessageBytes
	}
	for i, data := range m.Parameters {
		binary := isBinary(m.ParameterFormatCodes, i)
		if binary && st.parameters[i] == 0 && data != nil {
			if _, err := c.describe(st); err != nil {
				return err
			}
		}
		if values[i], err = pgtypes.Decode(st.parameters[i], data, binary); err != nil {
			return err
		}
		values[i].IsInferred = st.isInferred[i]
		size += len(values[i].Text)
		if size > limit {
			return errorf("54000", "the values of the parameters have more than %d bytes", limit)
		}
	}
	if err := c.keep(m.DestinationPortal, size); err != nil {
		return err
	}
	p, err := c.openPortal(m.DestinationPortal, st, values, slices.Clone(m.ResultFormatCodes))
	if err != nil {
		return err
	}
	p.bytes = size
	c.activity.run(st.text) // Describe may begin the query
	c.wire.send(&pgproto3.BindComplete{})
	return nil
}

// fits reports whether there is no format, one for all values or one for each, and whether they are text or binary.
func fits(formats []int16, values int) bool {
	isUnknown := func(format int16) bool { return format != pgproto3.TextFormat && format != pgproto3.BinaryFormat }
	return (len(formats) <= 1 || len(formats) == values) && !slices.ContainsFunc(formats, isUnknown)
}

func isBinary(formats []int16, i int) bool {
	return len(formats) > 0 && formats[min(i, len(formats)-1)] == pgproto3.BinaryFormat
}

// call is the context of a statement, which may outlast a message.
type call struct {
	ctx      context.Context
	cancel   context.CancelCauseFunc
	warnings *warning.List // of ctx
}

func (c *session) newCall() *call {
	ctx, cancel := context.WithCancelCause(c.life)
	ctx, warnings := warning.Collect(auth.NewContext(ctx, c.caller()))
	return &call{ctx: ctx, cancel: cancel, warnings: warnings}
}

// cancel ends the running statement, if there is one.
func (c *session) cancel() {
	if cancel := c.cancelRunning.Load(); cancel != nil {
		(*cancel)(errCanceled)
	}
}

// work runs a step of a call, which the client ends if it cancels, disconnects or has set a timeout. Its warnings become
// notices. Steps do not nest.
func (c *session) work(on *call, step func() error) error {
	c.cancelRunning.Store(&on.cancel)
	defer c.cancelRunning.Store(nil)
	c.wire.watch(c.end)
	defer c.wire.unwatch()
	if c.settings.timeout > 0 {
		defer time.AfterFunc(c.settings.timeout, func() { on.cancel(errTimeout) }).Stop()
	}
	err := step()
	for _, text := range on.warnings.Take() {
		c.warn("01000", text)
	}
	return err
}

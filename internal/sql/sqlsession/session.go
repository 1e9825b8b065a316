// Package sqlsession has the sessions of PostgreSQL's clients: their settings, transactions, prepared statements, portals, batches and
// temporary tables. It answers the commands that concern a session, such as SET and FETCH, and gives all other statements to
// [sqlserver.Server.Run]. It knows no bytes of the protocol: a listener calls a method for each message, and is the session's [Client].
//
// A query runs as a coroutine of its session, so the client sets its pace. A selection by the whole primary key keeps a lookup
// of the table service open, and needs no worker. Nor do the statements of [sqlwrite.Parse], COPY FROM, and pg_cancel_backend with a constant.
//
// The worker's part is _server/postgres in the Python package. It creates just those tables and functions of PostgreSQL's catalog
// that a statement names. It keeps their rows while the server, which checks all rights each time, gives the same hash for the
// caller's tables. To rewrite a statement, it learns the types of expressions from a plan over tables without rows.
package sqlsession

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/sql/sqltoken"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

type (
	token  = sqltoken.Token
	tokens = sqltoken.Tokens
)

// Session belongs to the goroutine of its connection. Other sessions use only id, secret, identity, cancelRunning and activity.
type Session struct {
	o        *Options
	sessions *Sessions
	client   Client
	life     context.Context

	identity *auth.Session
	user     string
	// id and secret are the key with which the client cancels a statement.
	id     uint32
	secret []byte
	// cancelRunning ends the work for the current message, if there is any.
	cancelRunning atomic.Pointer[context.CancelCauseFunc]
	activity      activity

	settings *settings
	initial  *settings // as RESET leaves them
	reported *settings // as the client last heard of them
	tx       transaction
	types    sqlwrite.UserTypes
	// hasSkipped is set if IF EXISTS or IF NOT EXISTS has skipped the running write.
	hasSkipped bool
	// temporary is nil until a statement has named a temporary table.
	temporary *sqlwrite.TemporaryTables

	statements     map[string]*statement
	statementBytes int
	portals        map[string]*portal
	portalsOpened  int64
	batch          batch
	// kept is the session's part of [Options.StatementMemory].
	kept Reservation
}

// Key returns what the client needs for [Sessions.Cancel].
func (c *Session) Key() (id uint32, secret []byte) { return c.id, c.secret }

// Close ends the session's queries, rolls its transaction back, and drops its temporary tables for as long as ctx lasts.
func (c *Session) Close(ctx context.Context) {
	c.closePortals(func(*portal) bool { return true })
	c.dropHeld()
	if c.temporary != nil {
		c.temporary.Close(ctx)
	}
	c.sessions.remove(c)
	c.kept.Shrink(0)
}

// Status is the state of a session between two exchanges, by the letter that the protocol has for it.
type Status byte

// The states.
const (
	Idle          Status = 'I'
	InBlock       Status = 'T'
	InFailedBlock Status = 'E'
)

// CommitUnlessInBlock follows a simple query or a Sync, unless that has failed. It stores the writes that the transaction holds.
func (c *Session) CommitUnlessInBlock() error {
	if c.tx.kind == explicitBlock {
		return nil
	}
	return c.commitHeld()
}

// EndExchange follows that, or its failure. It ends the transaction unless that is a block, and reports the changed settings.
func (c *Session) EndExchange() Status {
	status := InBlock
	if c.tx.kind != explicitBlock {
		status = Idle
		c.endTransaction(true)
	} else if c.tx.hasFailed {
		status = InFailedBlock
	}
	c.activity.idle(status, c.settings.values["application_name"])
	c.reportSettings()
	return status
}

func (c *Session) reportSettings() {
	if c.reported == c.settings {
		return
	}
	for name, known := range knownSettings {
		value := c.settings.values[name]
		if known.reportedAs != "" && (c.reported == nil || c.reported.values[name] != value) {
			c.client.Setting(known.reportedAs, value)
		}
	}
	c.reported = c.settings
}

// call is the context of a statement, which may outlast a message.
type call struct {
	ctx      context.Context
	cancel   context.CancelCauseFunc
	warnings *warning.List // collects the warnings of ctx
}

func (c *Session) newCall() *call {
	ctx, cancel := context.WithCancelCause(c.life)
	ctx, warnings := warning.Collect(auth.NewContext(ctx, c.caller()))
	return &call{ctx: ctx, cancel: cancel, warnings: warnings}
}

// cancel ends the running statement, if there is one.
func (c *Session) cancel() {
	if cancel := c.cancelRunning.Load(); cancel != nil {
		(*cancel)(errCanceled)
	}
}

// work runs a step of a call, which the client ends if it cancels, disconnects or has set a timeout. Its warnings become
// notices. Steps do not nest.
func (c *Session) work(on *call, step func() error) error {
	c.cancelRunning.Store(&on.cancel)
	defer c.cancelRunning.Store(nil)
	c.client.Watch()
	defer c.client.Unwatch()
	if c.settings.timeout > 0 {
		defer time.AfterFunc(c.settings.timeout, func() { on.cancel(errTimeout) }).Stop()
	}
	err := step()
	for _, text := range on.warnings.Take() {
		c.warn("01000", text)
	}
	if err != nil {
		return withCause(err, context.Cause(on.ctx))
	}
	return nil
}

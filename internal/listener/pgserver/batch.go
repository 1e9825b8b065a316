package pgserver

import (
	"slices"

	"github.com/jackc/pgx/v5/pgproto3"
)

// A session defers the executions that it can store together, while the connection goes on answering the messages between them. None
// of those answers is sent until the batch has run, and the answer to each execution is then inserted in its place.

func (c *connection) hasBatch() bool { return len(c.deferredAt) > 0 }

// continuesBatch reports whether a message can be handled before the batch has run.
func (c *connection) continuesBatch(message pgproto3.FrontendMessage) bool {
	switch m := message.(type) {
	case *pgproto3.Parse:
		return c.session.IsBatchText(m.Query)
	case *pgproto3.Bind:
		return c.session.IsBatchStatement(m.PreparedStatement)
	case *pgproto3.Describe:
		if m.ObjectType == 'S' {
			return c.session.IsBatchStatement(m.Name)
		}
		return c.session.JoinsBatch(m.Name, 0)
	case *pgproto3.Execute:
		return c.session.JoinsBatch(m.Portal, maxRowsOf(m))
	}
	return false
}

// dropBatch forgets the messages since the first deferred execution, and their answers.
func (c *connection) dropBatch() {
	if !c.hasBatch() {
		return
	}
	c.wire.out = c.wire.out[:c.deferredAt[0]]
	c.deferredAt = nil
	c.session.DropBatch()
}

// runBatch answers the deferred executions, up to the first that fails.
func (c *connection) runBatch() error {
	first := c.deferredAt[0]
	bounds := append(c.deferredAt, len(c.wire.out))
	c.deferredAt = nil
	between := slices.Clone(c.wire.out[first:])
	c.wire.out = c.wire.out[:first]
	return c.session.RunBatch(func(i int) {
		c.wire.out = append(c.wire.out, between[bounds[i]-first:bounds[i+1]-first]...)
	})
}

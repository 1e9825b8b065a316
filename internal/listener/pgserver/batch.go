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
	case *pgproto3.Close: // some drivers send it between Execute and Sync
		return true
	}
	return false
}

// isFlushBeforeSync reports whether a message asks for answers that the Sync after it is about to send anyway.
func (c *connection) isFlushBeforeSync(message pgproto3.FrontendMessage) bool {
	if _, isFlush := message.(*pgproto3.Flush); !isFlush || c.wire.reader.Buffered() < headerBytes {
		return false
	}
	kind, _, err := c.wire.next()
	return err == nil && kind == 'S'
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

// runBatch answers the deferred executions, up to the first that fails. next is the message that has to wait for them.
func (c *connection) runBatch(next pgproto3.FrontendMessage) error {
	_, isBeforeSync := next.(*pgproto3.Sync)
	first := c.deferredAt[0]
	bounds := append(c.deferredAt, len(c.wire.out))
	c.deferredAt = nil
	between := slices.Clone(c.wire.out[first:])
	c.wire.out = c.wire.out[:first]
	return c.session.RunBatch(isBeforeSync, func(i int) {
		c.wire.out = append(c.wire.out, between[bounds[i]-first:bounds[i+1]-first]...)
	})
}

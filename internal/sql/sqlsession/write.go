package sqlsession

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// write runs a statement that changes a table, and returns its tag.
func (c *Session) write(p *portal) (tag string, err error) {
	written, err := c.runWrite(p)
	if err != nil {
		return "", err
	}
	return sqlserver.CommandTag(written.Command, written.Rows), nil
}

// runWrite runs a statement that changes a table, or keeps it for the commit.
func (c *Session) runWrite(p *portal) (written *sqlserver.Written, _ error) {
	st := p.statement
	if c.temporary != nil && (st.Verb == "create" || st.Verb == "alter") {
		c.forgetLookups()
	}
	err := c.admitWrite(st, p.isLast, func(ctx context.Context, b binding) (rows int64, err error) {
		b.values = p.values
		switch held := c.tx.held; {
		case st.Verb == "copy": // whose rows come from the client
			written, err = c.copyIn(ctx, st.Tokens[1:], b.WriteSession(ctx))
		case held != nil && held.definition != nil && held.definition.statement == st:
			held.definition.values = p.values
			written, err = c.checkDefinition(ctx, st)
		default:
			var result sqlserver.Result
			result, err = c.o.SQL.Run(ctx, st.Statement, &b, sqlserver.WriteOnly)
			written = result.Written
		}
		if err != nil {
			return 0, err
		}
		return written.Rows, nil
	})
	return written, err
}

// writeFunc runs the executions of a write with a binding that lacks their values, and returns the number of their rows.
type writeFunc func(ctx context.Context, b binding) (rows int64, err error)

// admitWrite calls write if the statement fits the transaction, and records its outcome. isLast says that the commit comes next.
func (c *Session) admitWrite(st *statement, isLast bool, write writeFunc) error {
	if err := c.checkWrite(); err != nil {
		return err
	}
	if c.tx.kind != untilSync && !locksOnlyItsTarget(st.Statement) {
		return errRowLocks
	}
	kind := noWrite
	if !c.writesAtOnce() {
		kind = c.temporaryNames().kindOf(st.Statement)
		if err := c.tx.writeSet.add(kind, st.Statement); err != nil {
			return err
		}
	}
	c.client.BeginWrite()
	on := c.newCall()
	defer on.cancel(nil)
	isAlone := isLast && c.tx.held == nil && c.tx.reads.snapshot == nil
	if kind.waitsForCommit() && !isAlone {
		return c.hold(on, st, kind, write)
	}
	c.hasSkipped = false
	var rows int64
	err := c.work(on, func() error {
		at, err := c.beginWriteAtOnce(on.ctx, st, kind, isLast)
		if err == nil {
			rows, err = write(on.ctx, binding{session: c, statement: st, at: at})
		}
		return err
	})
	if err == nil && (kind == skippedWrite || (kind == creation && c.hasSkipped)) { // a rollback has nothing to regret
		return nil
	}
	return c.countWrite(rows, err)
}

// countWrite records the outcome of a write that does not wait for the commit, and returns its error. Callers must not replace
// that with the cause of a cancellation, since it says what was stored.
func (c *Session) countWrite(rows int64, err error) error {
	if err != nil {
		if sqlwrite.MayHaveChanged(err) {
			c.tx.noteWrite(true)
		}
		return err
	}
	c.tx.noteWrite(false)
	c.tx.writes++
	c.tx.rows += rows
	return nil
}

// writeReturning runs a statement with RETURNING. The caller closes the rows.
func (c *Session) writeReturning(p *portal) (*rows, error) {
	written, err := c.runWrite(p)
	if err != nil {
		return nil, err
	}
	return c.returnedRows(written)
}

// returnedRows returns the rows of RETURNING, which the caller closes.
func (c *Session) returnedRows(written *sqlserver.Written) (*rows, error) {
	r := &rows{call: c.newCall()}
	if err := r.collect(written.Send); err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

func (c *Session) writeSession(ctx context.Context) sqlwrite.Session {
	session := c.o.SQL.NewSession(c.settings.values["application_name"])
	session.SearchPath = c.existingSchemas(ctx)
	session.Zone = c.settings.zone
	session.Types = &c.types
	session.Notice = func(message string) {
		c.hasSkipped = true
		c.notice(message)
	}
	session.RoundsNumbers = c.settings.values[postgresSemantics] == "on"
	session.SkipsConstraints = c.settings.values[skipConstraints] == "on"
	return session
}

// describeWrite sets the types of the parameters that have none.
func (c *Session) describeWrite(ctx context.Context, st *statement) error {
	inWorker := func() error {
		_, err := c.describeQuery(ctx, st)
		return err
	}
	if st.Direct == nil {
		return inWorker()
	}
	return sqlserver.OrInWorker(c.o.SQL.Writes().TypeParameters(ctx, st.Direct, c.writeSession(ctx), st.parameters), inWorker)
}

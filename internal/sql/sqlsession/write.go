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

// runWrite runs a statement that changes a table, and records its outcome in the transaction.
func (c *Session) runWrite(p *portal) (*sqlserver.Written, error) {
	st := p.statement
	if err := c.checkWrite(); err != nil {
		return nil, err
	}
	c.client.BeginWrite()
	if c.temporary != nil && (st.Verb == "create" || st.Verb == "alter") {
		c.forgetLookups()
	}
	on := c.newCall()
	defer on.cancel(nil)
	var result sqlserver.Result
	err := c.work(on, func() (err error) {
		if st.Verb == "copy" { // whose rows come from the client
			result.Written, err = c.copyIn(on.ctx, st.Tokens[1:])
		} else {
			result, err = c.o.SQL.Run(on.ctx, st.Statement, &binding{session: c, statement: st, values: p.values}, sqlserver.WriteOnly)
		}
		return err
	})
	if err != nil {
		return nil, c.countWrite(0, err)
	}
	return result.Written, c.countWrite(result.Written.Rows, nil)
}

// countWrite records the outcome of a write, and returns its error. Callers must not replace that with the cause of a
// cancellation, since it says what was stored.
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
	session.Notice = c.notice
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

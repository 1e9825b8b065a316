package sqlsession

import (
	"cmp"
	"context"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// write runs a statement that changes a table, and returns its tag.
func (c *session) write(p *portal) (tag string, err error) {
	if err := c.checkWrite(); err != nil {
		return "", err
	}
	c.isWriting.Store(true)
	if c.temporary != nil && (p.statement.verb == "create" || p.statement.verb == "alter") {
		c.forgetLookups()
	}
	var command string
	var count int64
	switch st := p.statement; {
	case st.verb == "copy":
		command = "COPY"
		count, err = c.copyIn(st.tokens[1:])
	case st.direct != nil:
		command = st.direct.Command
		count, err = c.writeDirectly(p)
	default:
		command, count, err = c.writeInWorker(p)
	}
	if err := c.countWrite(count, err); err != nil {
		return "", err
	}
	return sqlserver.CommandTag(command, count), nil
}

// countWrite records the outcome of a write, and returns its error. That is not the cause of a cancellation alone, since it says
// what was stored.
func (c *session) countWrite(rows int64, err error) error {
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
func (c *session) writeReturning(p *portal) (*rows, error) {
	if err := c.checkWrite(); err != nil {
		return nil, err
	}
	c.isWriting.Store(true)
	r, err := c.runInWorker(p)
	if err != nil {
		return nil, c.countWrite(0, err)
	}
	return r, c.countWrite(writtenRows(p.statement, r), nil)
}

func (c *session) writeSession(ctx context.Context) sqlwrite.Session {
	session := c.server.o.SQL.NewSession(c.settings.values["application_name"])
	session.SearchPath = c.existingSchemas(ctx)
	session.Zone = c.settings.zone
	session.Types = &c.types
	session.Notice = c.notice
	session.SkipsConstraints = c.settings.values[skipConstraints] == "on"
	return session
}

func (c *session) writeDirectly(p *portal) (count int64, _ error) {
	on := c.newCall()
	defer on.cancel(nil)
	err := c.work(on, func() (err error) {
		session := c.writeSession(on.ctx)
		session.Parameters = p.values
		count, err = c.server.o.SQL.Writes().Run(on.ctx, p.statement.direct, session)
		return err
	})
	if p.statement.tokens.isLong() {
		return count, err
	}
	err = sqlserver.OrInWorker(err, func() (err error) {
		_, count, err = c.writeInWorker(p)
		return err
	})
	return count, err
}

func (c *session) writeInWorker(p *portal) (command string, count int64, _ error) {
	r, err := c.runInWorker(p)
	if err != nil {
		return "", 0, err
	}
	defer r.close()
	return sqlserver.CommandOf(r.schema), writtenRows(p.statement, r), nil
}

// runInWorker returns the whole result of a write, which the caller closes.
func (c *session) runInWorker(p *portal) (*rows, error) {
	if err := c.typeParameters(p.statement); err != nil {
		return nil, err
	}
	r := &rows{call: c.newCall()}
	if err := c.work(r.call, func() error { return c.receiveWrite(r, p, nil) }); err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

// typeParameters comes before a write, which must not be tried twice.
func (c *session) typeParameters(st *statement) (err error) {
	if st.hasUntypedParameters() {
		_, err = c.describe(st)
	}
	return err
}

// receiveWrite runs a write in a worker, and gives r its whole result.
func (c *session) receiveWrite(r *rows, p *portal, together *sqlserver.Batch) error {
	r.call.ctx = sqlserver.WithWrites(r.call.ctx)
	err := c.startInWorker(r, c.withoutDataClause(p.statement.tokens), p.statement.parameters, p.values, together)
	for r.next != nil {
		r.receive()
	}
	return cmp.Or(err, r.err)
}

// writtenRows takes the whole result of a write.
func writtenRows(st *statement, r *rows) (count int64) {
	if !st.returns {
		return r.batches[0].Column(0).(*array.Int64).Value(0)
	}
	for _, batch := range r.batches {
		count += batch.NumRows()
	}
	return count
}

// describeWrite sets the types of the parameters that have none.
func (c *session) describeWrite(ctx context.Context, st *statement) error {
	inWorker := func() error {
		_, err := c.describeQuery(ctx, st)
		return err
	}
	if st.direct == nil {
		return inWorker()
	}
	return sqlserver.OrInWorker(c.server.o.SQL.Writes().TypeParameters(ctx, st.direct, c.writeSession(ctx), st.parameters), inWorker)
}

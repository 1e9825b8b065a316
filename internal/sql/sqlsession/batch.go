package sqlsession

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// batch is the executions of one INSERT, or of one write with constants, that a driver sends before it waits for an answer, as for
// executemany. They run as one statement, so they share their requests to the store, and a failure stores none of them.
// It is empty between such executions. Any other write outside a block is a batch of one, until the next message shows whether its
// transaction ends.
type batch struct {
	portals []*portal
	// parsed has the names of the statements that were prepared since the first, each with the number of portals before it.
	parsed map[string]int
	// bytes is the size of the portals after the first.
	bytes int
}

func (p *portal) mayJoinBatch(maxRows int64) bool {
	return p.isNew() && p.hasJoinableForm(maxRows)
}

func (p *portal) isNew() bool { return !p.hasRun && p.rows == nil }

func (p *portal) hasJoinableForm(maxRows int64) bool {
	st := p.statement
	sendsAllRows := maxRows == 0 || !st.Returns
	return sendsAllRows && len(p.values) > 0 && !st.IsLong && (st.Direct.ChangesRows() || st.Change == "insert")
}

// mayCommitWith reports whether a portal is a write that could take effect at once if Sync came next. It can then run again after
// a conflict. The client sends the rows of COPY before that is known.
func (c *Session) mayCommitWith(p *portal) bool {
	st := p.statement
	return st.Writes && st.Verb != "copy" && p.isNew() && c.tx.kind != explicitBlock && c.tx.held == nil && !c.writesAtOnce()
}

func (b *batch) isEmpty() bool { return len(b.portals) == 0 }

func (b *batch) noteParsed(name string) {
	if b.isEmpty() || name == "" {
		return
	}
	if b.parsed == nil {
		b.parsed = map[string]int{}
	}
	b.parsed[name] = len(b.portals)
}

// forgetParsed closes the statements that were prepared after a portal of a batch, which the client is about to learn has failed.
func (c *Session) forgetParsed(b batch, failed int) {
	for name, before := range b.parsed {
		if before > failed {
			c.CloseStatement(name)
		}
	}
}

// IsBatchText reports whether the deferred executions have a text. Drivers prepare it again for parameters of other types.
// A message that concerns another text must wait for [Session.RunBatch].
func (c *Session) IsBatchText(query string) bool {
	if c.batch.isEmpty() {
		return false
	}
	first := c.batch.portals[0]
	return query == first.statement.query && first.hasJoinableForm(first.maxRows)
}

// IsBatchStatement is [Session.IsBatchText] for the name of a prepared statement.
func (c *Session) IsBatchStatement(name string) bool {
	st := c.statements[name]
	return st != nil && c.IsBatchText(st.query)
}

// JoinsBatch reports whether [Session.Execute] would add a portal to the deferred executions.
func (c *Session) JoinsBatch(name string, maxRows int64) bool {
	p := c.portals[name]
	return p != nil && p.mayJoinBatch(maxRows) && c.IsBatchText(p.statement.query)
}

// addToBatch takes the place of running a portal.
func (c *Session) addToBatch(p *portal) error {
	const portalBytes, valueBytes = 256, 48
	if err := c.checkWrite(); err != nil {
		return err
	}
	b := &c.batch
	b.portals = append(b.portals, p)
	p.hasRun = true
	if len(b.portals) == 1 { // which is reserved as a portal
		return nil
	}
	b.bytes += portalBytes + valueBytes*len(p.values) + p.bytes
	if b.bytes+c.client.Unsent() > sqlserver.MaxBatchBytes {
		return Errorf("54000", "a batch takes more than %d bytes; send fewer rows at once, or use COPY. No row of it was stored", sqlserver.MaxBatchBytes)
	}
	return c.kept.Grow(c.life, c.keptBytes(0), statementWait, errNoStatementMemory)
}

// DropBatch forgets the deferred executions, and the statements that were prepared since the first.
func (c *Session) DropBatch() {
	c.forgetParsed(c.batch, 0)
	c.batch = batch{}
}

// RunBatch answers the deferred executions, up to the first that fails. It calls answered after each one, with its index. isBeforeSync
// says that Sync is the next message.
func (c *Session) RunBatch(isBeforeSync bool, answered func(execution int)) error {
	b := c.batch
	c.batch = batch{}
	defer c.closeResults(b.portals)
	isLast := isBeforeSync && c.tx.kind != explicitBlock
	written, err := c.writeTogether(b.portals, isLast)
	for i, p := range b.portals {
		switch {
		case err != nil:
		case written != nil && !p.statement.Returns:
			c.client.Complete(sqlserver.CommandTag(written[i].Command, written[i].Rows))
		case written != nil:
			if p.rows, err = c.returnedRows(&written[i]); err == nil {
				err = c.execute(p, 0)
			}
		default:
			p.hasRun = false
			p.isLast = isLast && len(b.portals) == 1
			err = c.execute(p, p.maxRows)
		}
		if err != nil {
			c.forgetParsed(b, i)
			return err
		}
		answered(i)
	}
	return nil
}

// closeResults is for the portals that later ones have replaced while they waited.
func (c *Session) closeResults(portals []*portal) {
	open := map[*portal]bool{}
	for _, p := range c.portals {
		open[p] = true
	}
	for _, p := range portals {
		if p.rows != nil && !open[p] {
			p.rows.close()
		}
	}
}

// writeTogether returns no outcomes if the portals must run one by one.
func (c *Session) writeTogether(portals []*portal, isLast bool) (written []sqlserver.Written, _ error) {
	if len(portals) == 1 {
		return nil, nil
	}
	st := portals[0].statement
	err := c.admitWrite(st, isLast, func(ctx context.Context, shared binding) (rows int64, err error) {
		written, err = c.o.SQL.RunBatch(ctx, st.Statement, func(yield func(sqlserver.Binding) bool) {
			for _, p := range portals {
				b := shared
				b.statement = p.statement
				b.values = p.values
				if !yield(&b) {
					return
				}
			}
		})
		isAllowed := errors.Is(err, sqlwrite.ErrBatchReadsTable) && c.writesAtOnce() && ctx.Err() == nil
		if isAllowed || (err == nil && written == nil) {
			return 0, errOneByOne
		}
		for _, outcome := range written {
			rows += outcome.Rows
		}
		return rows, err
	})
	if errors.Is(err, errOneByOne) {
		return nil, nil
	}
	return written, err
}

var errOneByOne = errors.New("the executions of the batch must run one by one")

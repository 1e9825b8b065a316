package sqlsession

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// maxBatchBytes bounds the parameters and the answers that a batch holds.
const maxBatchBytes = 64 << 20

// batch is the executions of one INSERT, or of one write with constants, that a driver sends before it waits for an answer, as for
// executemany. They run as one statement, so they share their requests to the store, and a failure stores none of them.
// It is empty between such executions.
type batch struct {
	portals []*portal
	// answerAt has the position in the session's output at which the answer to each belongs. That output is not sent meanwhile.
	answerAt []int
	// parsed has the names of the statements that were prepared since the first, each with the number of portals before it.
	parsed map[string]int
	bytes  int
}

func (p *portal) mayJoinBatch() bool {
	st := p.statement
	isFirstRun := !p.hasRun && p.rows == nil
	return isFirstRun && len(p.values) > 0 && !st.tokens.isLong() && (st.direct.ChangesRows() || st.tokens.changeVerb() == "insert")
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
func (c *session) forgetParsed(b batch, failed int) {
	for name, before := range b.parsed {
		if before > failed {
			c.closeStatement(name)
		}
	}
}

// continuesBatch reports whether a message can be handled before the session's batch has run.
func (c *session) continuesBatch(message pgproto3.FrontendMessage) bool {
	var p *portal
	switch m := message.(type) {
	case *pgproto3.Parse:
		return m.Query == c.batch.portals[0].statement.query
	case *pgproto3.Bind:
		return c.isOfBatch(c.statements[m.PreparedStatement])
	case *pgproto3.Describe:
		if m.ObjectType == 'S' {
			return c.isOfBatch(c.statements[m.Name])
		}
		p = c.portals[m.Name]
	case *pgproto3.Execute:
		p = c.portals[m.Portal]
		if p != nil && p.statement.returns && m.MaxRows != 0 {
			return false
		}
	}
	return p != nil && p.mayJoinBatch() && c.isOfBatch(p.statement)
}

// isOfBatch compares texts, since drivers prepare a statement again for parameters of other types.
func (c *session) isOfBatch(st *statement) bool {
	return st != nil && st.query == c.batch.portals[0].statement.query
}

// addToBatch takes the place of running a portal.
func (c *session) addToBatch(p *portal) error {
	const portalBytes, valueBytes = 256, 48
	if err := c.checkWrite(); err != nil {
		return err
	}
	b := &c.batch
	b.portals = append(b.portals, p)
	b.answerAt = append(b.answerAt, len(c.wire.out))
	p.hasRun = true
	if len(b.portals) == 1 { // which is reserved as a portal
		return nil
	}
	b.bytes += portalBytes + valueBytes*len(p.values) + p.bytes
	if b.bytes+len(c.wire.out) > maxBatchBytes {
		return errorf("54000", "a batch takes more than %d bytes; send fewer rows at once, or use COPY. No row of it was stored", maxBatchBytes)
	}
	return c.kept.grow(c.life, c.keptBytes(0), statementWait, errNoStatementMemory)
}

// dropBatch forgets the messages since the first execution of the batch.
func (c *session) dropBatch() {
	if c.batch.isEmpty() {
		return
	}
	c.wire.out = c.wire.out[:c.batch.answerAt[0]]
	c.forgetParsed(c.batch, 0)
	c.batch = batch{}
}

// runBatch answers the executions of the batch, up to the first that fails.
func (c *session) runBatch() error {
	b := c.batch
	c.batch = batch{}
	later := slices.Clone(c.wire.out[b.answerAt[0]:]) // the answers to the messages between them
	c.wire.out = c.wire.out[:b.answerAt[0]]
	ends := append(b.answerAt[1:], b.answerAt[0]+len(later))
	defer c.closeResults(b.portals)
	counts, err := c.writeTogether(b.portals)
	for i, p := range b.portals {
		switch {
		case err != nil:
		case counts != nil && !p.statement.returns:
			tag := sqlserver.CommandTag(strings.ToUpper(p.statement.tokens.changeVerb()), counts[i])
			c.wire.send(&pgproto3.CommandComplete{CommandTag: []byte(tag)})
		default: // which writes unless the portal has its rows
			p.hasRun = false
			err = c.execute(p, 0)
		}
		if err != nil {
			c.forgetParsed(b, i)
			return err
		}
		c.wire.out = append(c.wire.out, later[b.answerAt[i]-b.answerAt[0]:ends[i]-b.answerAt[0]]...)
	}
	return nil
}

// closeResults is for the portals that later ones have replaced while they waited.
func (c *session) closeResults(portals []*portal) {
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

// writeTogether returns no counts if the portals must run one by one.
func (c *session) writeTogether(portals []*portal) (counts []int64, err error) {
	if len(portals) == 1 {
		return nil, nil
	}
	c.isWriting.Store(true)
	inWorkers := func() (err error) {
		if portals[0].statement.tokens.changeVerb() == "insert" {
			counts, err = c.insertInWorkers(portals)
		}
		return err
	}
	if portals[0].statement.direct.ChangesRows() {
		counts, err = c.writeConstants(portals)
		err = sqlserver.OrInWorker(err, inWorkers)
	} else {
		err = inWorkers()
	}
	isAllowed := errors.Is(err, sqlwrite.ErrBatchReadsTable) && c.settings.values[autocommitWrites] == "on"
	if isAllowed || (err == nil && counts == nil) {
		return nil, nil
	}
	var rows int64
	for _, count := range counts {
		rows += count
	}
	return counts, c.countWrite(rows, err)
}

func (c *session) writeConstants(portals []*portal) (counts []int64, _ error) {
	sets := make([][]pgtypes.Value, len(portals))
	for i, p := range portals {
		sets[i] = p.values
	}
	on := c.newCall()
	defer on.cancel(nil)
	err := c.work(on, func() (err error) {
		counts, err = c.server.o.SQL.Writes().RunBatch(on.ctx, portals[0].statement.direct, c.writeSession(on.ctx), sets)
		return err
	})
	return counts, err
}

// insertInWorkers gives the portals the rows of their RETURNING, once all are stored.
func (c *session) insertInWorkers(portals []*portal) ([]int64, error) {
	for _, p := range portals {
		if err := c.typeParameters(p.statement); err != nil {
			return nil, err
		}
	}
	on := c.newCall()
	defer on.cancel(nil)
	results := make([]*rows, len(portals))
	runAll := func(ctx context.Context, together *sqlserver.Batch) error {
		var size uint64
		for i, p := range portals {
			results[i] = &rows{call: &call{ctx: ctx, cancel: on.cancel, warnings: on.warnings}}
			if err := c.receiveWrite(results[i], p, together); err != nil {
				return err
			}
			size += sizeOf(results[i].batches)
			if size > maxBatchBytes {
				return errorf("54000", "the answers to a batch take more than %d bytes; send fewer rows at once", maxBatchBytes)
			}
		}
		return nil
	}
	if err := c.work(on, func() error { return c.server.o.SQL.Together(on.ctx, runAll) }); err != nil {
		return nil, err
	}
	counts := make([]int64, len(portals))
	for i, p := range portals {
		counts[i] = writtenRows(p.statement, results[i])
		if p.statement.returns {
			p.rows = results[i]
			p.rows.call = c.newCall()
		}
	}
	return counts, nil
}

package pgserver

import (
	"errors"
	"slices"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// maxBatchBytes bounds the parameters and the answers that a batch holds.
const maxBatchBytes = 64 << 20

// batch is the executions of one write with constants that a driver sends before it waits for an answer, as for executemany. They run
// as one statement, so they share their requests to the store, and a failure stores none of them. It is empty between such executions.
type batch struct {
	portals []*portal
	// answerAt has the position in the session's output at which the answer to each belongs. That output is not sent meanwhile.
	answerAt []int
	// parsed has the names of the statements that were prepared since the first, each with the number of portals before it.
	parsed map[string]int
	bytes  int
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
	}
	return p != nil && c.isOfBatch(p.statement)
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
	counts, err := c.writeTogether(b.portals)
	for i, p := range b.portals {
		var tag string
		switch {
		case err != nil:
		case counts != nil:
			tag = sqlserver.CommandTag(p.statement.direct.Command, counts[i])
		default:
			tag, err = c.write(p)
		}
		if err != nil {
			c.forgetParsed(b, i)
			return err
		}
		c.wire.send(&pgproto3.CommandComplete{CommandTag: []byte(tag)})
		c.wire.out = append(c.wire.out, later[b.answerAt[i]-b.answerAt[0]:ends[i]-b.answerAt[0]]...)
	}
	return nil
}

// writeTogether returns no counts if the portals must run one by one, since they need a worker.
func (c *session) writeTogether(portals []*portal) (counts []int64, _ error) {
	if len(portals) == 1 {
		return nil, nil
	}
	sets := make([][]pgtypes.Value, len(portals))
	for i, p := range portals {
		sets[i] = p.values
	}
	c.isWriting.Store(true)
	on := c.newCall()
	defer on.cancel(nil)
	err := c.work(on, func() (err error) {
		counts, err = c.server.o.SQL.Writes().RunBatch(on.ctx, portals[0].statement.direct, c.writeSession(on.ctx), sets)
		return err
	})
	if declined, isDeclined := errors.AsType[*sqlwrite.DeclinedError](err); isDeclined {
		if portals[0].statement.direct.Command != sqlwrite.Insert || !declined.IsBadValue() {
			return nil, nil
		}
		err = declined.Reason // one by one, the rows before a bad value would stay
	}
	var rows int64
	for _, count := range counts {
		rows += count
	}
	return counts, c.countWrite(rows, err)
}

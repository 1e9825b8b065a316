package sqlsession

import (
	"cmp"
	"context"
	"math"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
)

// maxPortals bounds the memory of a session, since each may hold two batches.
const maxPortals = 64

// portal is a statement with the values of its parameters. A cursor is one too.
type portal struct {
	statement *statement
	values    []pgtypes.Value
	bytes     int     // the size of the values
	formats   []int16 // the formats of the result's columns
	isHeld    bool    // it outlasts its transaction, if that commits
	number    int64   // counts the portals of the session

	// rows is nil until the query has begun. The rows of FETCH belong to its cursor.
	rows *rows
	// remaining is how many rows it may still send.
	remaining int64
	// hasRun is set once a statement without rows has run.
	hasRun bool
	// isLast is set if its transaction commits right after it, and maxRows is the limit of its deferred execution.
	isLast  bool
	maxRows int64
}

func (c *Session) portal(name string) (*portal, error) {
	p := c.portals[name]
	if p == nil {
		return nil, Errorf("34000", "cursor %.100q does not exist", name)
	}
	return p, c.checkBlock(p.statement)
}

func (c *Session) openPortal(name string, st *statement, values []pgtypes.Value, formats []int16) (*portal, error) {
	if name == "" {
		c.ClosePortal("")
	}
	if c.portals[name] != nil {
		return nil, Errorf("42P03", "cursor %.100q already exists", name)
	}
	if name != "" && len(c.portals) > maxPortals {
		return nil, Errorf("54000", "a session has at most %d open cursors", maxPortals)
	}
	if err := c.checkBlock(st); err != nil {
		return nil, err
	}
	c.portalsOpened++
	p := &portal{statement: st, values: values, formats: formats, number: c.portalsOpened, remaining: math.MaxInt64}
	c.portals[name] = p
	return p, nil
}

// ClosePortal ends a portal, if it exists.
func (c *Session) ClosePortal(name string) {
	if p := c.portals[name]; p != nil && p.rows != nil && p.statement.Verb != "fetch" {
		p.rows.close()
	}
	delete(c.portals, name)
}

func (c *Session) closePortals(matches func(*portal) bool) {
	for name, p := range c.portals {
		if matches(p) {
			c.ClosePortal(name)
		}
	}
}

// open begins the query of a portal, unless it has begun.
func (c *Session) open(p *portal) (err error) {
	switch {
	case p.rows != nil:
	case p.statement.Verb == "fetch":
		var cursor *portal
		if cursor, p.remaining, err = c.parseFetch(p.statement.Tokens[1:]); err != nil {
			return err
		}
		p.rows = cursor.rows
		if len(p.formats) == 0 {
			p.formats = cursor.formats
		}
	case p.statement.Returns:
		p.rows, err = c.writeReturning(p)
	default:
		p.rows, err = c.startQuery(p.statement, p.values)
	}
	if err != nil {
		return err
	}
	columns := p.rows.schema.NumFields()
	switch {
	case fits(p.formats, columns):
		return nil
	case fits(p.formats, len(p.statement.announced)):
		return errResultChanged
	}
	return Errorf("08P01", "bind message has %d result formats, but the query has %d columns", len(p.formats), columns)
}

// DescribePortal tells the client the columns of a portal. It begins a query, but no write.
func (c *Session) DescribePortal(name string) error {
	p, err := c.portal(name)
	if err != nil {
		return err
	}
	return c.describePortal(p, true)
}

// Execute runs a portal, and sends at most maxRows rows if that is positive. It defers a write that may be a part of a batch, or
// the end of its transaction: its answer then comes from [Session.RunBatch].
func (c *Session) Execute(name string, maxRows int64) (isDeferred bool, _ error) {
	p, err := c.portal(name)
	if err != nil {
		return false, err
	}
	if name != "" { // which may have been bound before the last Sync
		c.activity.run(p.statement.text)
	}
	if !p.mayJoinBatch(maxRows) && !c.mayCommitWith(p) {
		return false, c.execute(p, maxRows)
	}
	p.maxRows = maxRows
	err = c.addToBatch(p)
	return err == nil, err
}

// describePortal begins the query, whose result tells its columns. Only the extended protocol says that there are none.
func (c *Session) describePortal(p *portal, isExtended bool) error {
	if !p.statement.hasRows() {
		if isExtended {
			c.client.DescribeRows(nil)
		}
		return nil
	}
	if p.statement.Returns && isExtended && p.rows == nil { // only Execute may write
		schema, err := c.describe(p.statement)
		if err == nil {
			c.announce(p.statement, schema, p.formats)
		}
		return err
	}
	if err := c.open(p); err != nil {
		return err
	}
	c.announce(p.statement, p.rows.schema, p.formats)
	return nil
}

// execute runs a portal, and sends at most maxRows rows if that is positive.
func (c *Session) execute(p *portal, maxRows int64) error {
	st := p.statement
	if st.IsEmpty() {
		c.client.Complete("")
		return nil
	}
	if !st.hasRows() {
		if p.hasRun {
			return Errorf("55000", "the portal has run already")
		}
		p.hasRun = true
		tag, err := c.command(p)
		if err == nil {
			c.client.Complete(tag)
		}
		return err
	}
	if err := c.open(p); err != nil {
		return err
	}
	formats, err := c.columnFormats(p)
	if err != nil {
		return err
	}
	limit := p.remaining
	if maxRows > 0 {
		limit = min(limit, maxRows)
	}
	sent, err := c.sendRows(p.rows, limit, formats, c.client.SendRows)
	if err != nil {
		return err
	}
	p.remaining -= sent
	if maxRows > 0 && sent == maxRows { // also after the last row, as in PostgreSQL
		c.client.Suspend()
		return nil
	}
	c.client.Complete(queryTag(st, sent))
	return nil
}

func queryTag(st *statement, rows int64) string {
	if st.Returns {
		return sqlserver.CommandTag(strings.ToUpper(st.Change), rows)
	}
	switch st.Verb {
	case "show", "explain":
		return strings.ToUpper(st.Verb)
	case "fetch":
		return "FETCH " + strconv.FormatInt(rows, 10)
	}
	return "SELECT " + strconv.FormatInt(rows, 10)
}

// columnFormats fails if the columns no longer have the names and types by which the client will decode them. Any value can be text.
func (c *Session) columnFormats(p *portal) ([]pgtypes.Format, error) {
	announced := p.statement.announced
	formats := make([]pgtypes.Format, p.rows.schema.NumFields())
	if announced != nil && len(announced) != len(formats) {
		return nil, errResultChanged
	}
	for i := range formats {
		formats[i] = pgtypes.Format{Binary: isBinary(p.formats, i), Zone: c.settings.zone}
		field := p.rows.schema.Field(i)
		if announced != nil && field.Name != announced[i].name && p.statement.tablesMayName(field.Name) {
			return nil, errResultChanged
		}
		if announced == nil || field.Type.ID() == arrow.NULL || pgtypes.Of(field).OID == announced[i].oid {
			continue
		}
		if announced[i].oid != pgtype.TextOID {
			return nil, errResultChanged
		}
		formats[i].Binary = false
	}
	return formats, nil
}

// sendRows sends at most limit rows. It skips them if sink is nil. After an error the result is closed.
func (c *Session) sendRows(r *rows, limit int64, formats []pgtypes.Format, sink RowSink) (sent int64, _ error) {
	admit := func(bytes int) error { return c.admit(r.call.ctx, bytes) }
	step := func() error {
		for sent < limit {
			batch, from, to, err := r.take(limit - sent)
			if err != nil {
				return err
			}
			if batch == nil {
				break
			}
			sent += int64(to - from)
			if sink == nil {
				continue
			}
			columns := make([]pgtypes.Encoder, len(formats))
			for i := range columns {
				columns[i] = pgtypes.NewEncoder(r.schema.Field(i), batch.Column(i), formats[i])
			}
			if err := sink(columns, from, to, admit); err != nil {
				return err
			}
		}
		r.readAhead()
		return nil
	}
	if r.call.ctx.Err() != nil && r.err != nil {
		return 0, r.err
	}
	if err := c.work(r.call, func() error { return c.checkRead(r, step()) }); err != nil {
		r.fail(cmp.Or(context.Cause(r.call.ctx), err))
		return sent, r.err
	}
	return sent, nil
}

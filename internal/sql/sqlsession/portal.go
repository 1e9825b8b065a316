package sqlsession

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/jackc/pgx/v5/pgproto3"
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
	bytes     int     // of the values
	formats   []int16 // of the result
	isHeld    bool    // it outlasts its transaction, if that commits
	number    int64   // counts the portals of the session

	// rows is nil until the query has begun. Those of FETCH belong to its cursor.
	rows *rows
	// remaining is how many rows it may still send.
	remaining int64
	// hasRun is set once a statement without rows has run.
	hasRun bool
}

func (c *session) portal(name string) (*portal, error) {
	p := c.portals[name]
	if p == nil {
		return nil, errorf("34000", "cursor %.100q does not exist", name)
	}
	return p, c.checkBlock(p.statement)
}

func (c *session) openPortal(name string, st *statement, values []pgtypes.Value, formats []int16) (*portal, error) {
	if name == "" {
		c.closePortal("")
	}
	if c.portals[name] != nil {
		return nil, errorf("42P03", "cursor %.100q already exists", name)
	}
	if name != "" && len(c.portals) > maxPortals {
		return nil, errorf("54000", "a session has at most %d open cursors", maxPortals)
	}
	if err := c.checkBlock(st); err != nil {
		return nil, err
	}
	c.portalsOpened++
	p := &portal{statement: st, values: values, formats: formats, number: c.portalsOpened, remaining: math.MaxInt64}
	c.portals[name] = p
	return p, nil
}

func (c *session) closePortal(name string) {
	if p := c.portals[name]; p != nil && p.rows != nil && p.statement.verb != "fetch" {
		p.rows.close()
	}
	delete(c.portals, name)
}

func (c *session) closePortals(matches func(*portal) bool) {
	for name, p := range c.portals {
		if matches(p) {
			c.closePortal(name)
		}
	}
}

// open begins the query of a portal, unless it has begun.
func (c *session) open(p *portal) (err error) {
	switch {
	case p.rows != nil:
	case p.statement.verb == "fetch":
		var cursor *portal
		if cursor, p.remaining, err = c.parseFetch(p.statement.tokens[1:]); err != nil {
			return err
		}
		p.rows = cursor.rows
		if len(p.formats) == 0 {
			p.formats = cursor.formats
		}
	case p.statement.returns:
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
	return errorf("08P01", "bind message has %d result formats, but the query has %d columns", len(p.formats), columns)
}

// describePortal begins the query, whose result tells its columns. Only the extended protocol says that there are none.
func (c *session) describePortal(p *portal, isExtended bool) error {
	if !p.statement.hasRows() {
		if isExtended {
			c.wire.send(&pgproto3.NoData{})
		}
		return nil
	}
	if p.statement.returns && isExtended && p.rows == nil { // only Execute may write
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
func (c *session) execute(p *portal, maxRows int64) error {
	st := p.statement
	if len(st.tokens) == 0 {
		c.wire.send(&pgproto3.EmptyQueryResponse{})
		return nil
	}
	if !st.hasRows() {
		if p.hasRun {
			return errorf("55000", "the portal has run already")
		}
		p.hasRun = true
		tag, err := c.command(p)
		if err == nil {
			c.wire.send(&pgproto3.CommandComplete{CommandTag: []byte(tag)})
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
	sent, err := c.sendRows(p.rows, limit, formats, appendDataRow)
	if err != nil {
		return err
	}
	p.remaining -= sent
	if maxRows > 0 && sent == maxRows { // also after the last row, as in PostgreSQL
		c.wire.send(&pgproto3.PortalSuspended{})
		return nil
	}
	c.wire.send(&pgproto3.CommandComplete{CommandTag: queryTag(st, sent)})
	return nil
}

func queryTag(st *statement, rows int64) []byte {
	if st.returns {
		return []byte(sqlserver.CommandTag(strings.ToUpper(st.tokens.changeVerb()), rows))
	}
	switch st.verb {
	case "show", "explain":
		return []byte(strings.ToUpper(st.verb))
	case "fetch":
		return strconv.AppendInt([]byte("FETCH "), rows, 10)
	}
	return strconv.AppendInt([]byte("SELECT "), rows, 10)
}

// columnFormats fails if the columns no longer have the names and types by which the client will decode them. Any value can be text.
func (c *session) columnFormats(p *portal) ([]pgtypes.Format, error) {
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

// rowWriter appends the message of one row.
type rowWriter func(dst []byte, columns []pgtypes.Encoder, row int) ([]byte, error)

func appendDataRow(dst []byte, columns []pgtypes.Encoder, row int) ([]byte, error) {
	return appendSizedRow(append(dst, 'D'), columns, row)
}

// appendSizedRow appends the length and the body of a message that has the number of columns, and each value with its length.
func appendSizedRow(dst []byte, columns []pgtypes.Encoder, row int) (_ []byte, err error) {
	start := len(dst)
	dst = binary.BigEndian.AppendUint16(append(dst, 0, 0, 0, 0), uint16(len(columns)))
	for i := range columns {
		if dst, err = columns[i].AppendSized(dst, row); err != nil {
			return dst, err
		}
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst, nil
}

// sendRows sends at most limit rows. It skips them if write is nil. After an error the result is closed.
func (c *session) sendRows(r *rows, limit int64, formats []pgtypes.Format, write rowWriter) (sent int64, _ error) {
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
			if write == nil {
				continue
			}
			if err := c.sendBatch(r, batch, from, to, formats, write); err != nil {
				return err
			}
		}
		r.readAhead()
		return c.checkReads(r.call.ctx)
	}
	if r.call.ctx.Err() != nil && r.err != nil {
		return 0, r.err
	}
	if err := c.work(r.call, step); err != nil {
		r.fail(cmp.Or(context.Cause(r.call.ctx), err))
		return sent, r.err
	}
	return sent, nil
}

func (c *session) sendBatch(r *rows, batch arrow.RecordBatch, from, to int, formats []pgtypes.Format, write rowWriter) error {
	w := &c.wire
	columns := make([]pgtypes.Encoder, len(formats))
	for i := range columns {
		columns[i] = pgtypes.NewEncoder(r.schema.Field(i), batch.Column(i), formats[i])
	}
	for row := from; row < to; {
		start := len(w.out)
		for ; row < to && len(w.out) < start+flushBytes; row++ {
			out, err := write(w.out, columns, row)
			if err != nil {
				w.out = w.out[:start]
				return err
			}
			w.out = out
		}
		if err := c.admit(r.call.ctx, len(w.out)-start); err != nil {
			w.out = w.out[:start]
			return err
		}
		if len(w.out) >= flushBytes {
			if err := w.flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

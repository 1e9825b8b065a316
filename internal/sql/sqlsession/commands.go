package sqlsession

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"
)

// commandVerbs begin the statements that the session answers itself, and that have no rows.
var commandVerbs = []string{
	"begin", "start", "commit", "end", "rollback", "abort", "savepoint", "release", "set", "reset", "discard", "deallocate", "unlisten",
	"declare", "move", "close", "copy",
	"prepare", "execute", "listen", "notify", "lock", "do", "vacuum", "analyze", "use",
	"grant", "revoke", "comment", "alter", "drop",
}

func (st *statement) hasRows() bool {
	return st.returns || (len(st.tokens) > 0 && !st.writes() && !slices.Contains(commandVerbs, st.verb))
}

// command runs a statement without rows, and returns its tag.
func (c *session) command(p *portal) (tag string, _ error) {
	st := p.statement
	if st.writes() {
		return c.write(p)
	}
	t := st.tokens[1:]
	tag = strings.ToUpper(st.verb)
	switch st.verb {
	case "begin", "start":
		if !t.take("transaction") {
			t.take("work")
		}
		return strings.Replace(tag, "START", "START TRANSACTION", 1), c.begin(t)
	case "commit", "end":
		return c.finish(t, true)
	case "rollback", "abort":
		return c.finish(t, false)
	case "savepoint":
		return tag, c.addSavepoint(t)
	case "release":
		return tag, c.leaveSavepoint(t, false)
	case "set":
		if len(p.values) > 0 {
			return "", errorf("42601", "SET takes no parameters; use set_config")
		}
		return tag, c.set(t)
	case "reset":
		return tag, c.reset(t)
	case "unlisten": // no session listens
		return tag, nil
	case "discard":
		return "DISCARD " + strings.TrimSuffix(strings.ToUpper(t.at(0).text), "ORARY"), c.discard(t)
	case "deallocate":
		return c.deallocate(t)
	case "declare":
		return "DECLARE CURSOR", c.declare(t, p)
	case "move":
		return c.move(t)
	case "close":
		return c.closeCursor(t)
	case "copy":
		return c.copyOut(t, p)
	}
	return "", errorf("0A000", "%s is not supported", tag)
}

func (c *session) discard(t tokens) error {
	if t.take("plans") || t.take("sequences") { // a session keeps none of these
		return t.end()
	}
	if len(t) == 1 && (t[0].is("temp") || t[0].is("temporary")) {
		return c.dropTemporary()
	}
	if !t.take("all") || len(t) > 0 {
		return t.unexpected()
	}
	if c.tx.kind != untilSync {
		return errorf("25001", "DISCARD ALL cannot run inside a transaction block")
	}
	if err := c.dropTemporary(); err != nil {
		return err
	}
	c.settings = c.initial
	c.closePortals(func(*portal) bool { return true })
	c.closeNamedStatements()
	c.tx.committed = c.initial
	c.tx.savepoints[0] = c.savepoint("") // a later error does not undo it
	return nil
}

func (c *session) closeNamedStatements() {
	for name := range c.statements {
		if name != "" {
			c.closeStatement(name)
		}
	}
}

func (c *session) deallocate(t tokens) (tag string, _ error) {
	t.take("prepare")
	if len(t) != 1 {
		return "", t.unexpected()
	}
	if t[0].is("all") {
		c.closeNamedStatements()
		return "DEALLOCATE ALL", nil
	}
	_, err := c.statement(t[0].value())
	c.closeStatement(t[0].value())
	return "DEALLOCATE", err
}

// declaration is a DECLARE.
type declaration struct {
	name    string
	formats []int16
	isHeld  bool
	query   tokens
}

var errBackward = errorf("0A000", "a cursor can only move forward")

func parseDeclaration(t tokens) (d declaration, _ error) {
	if !t.at(0).isName() {
		return d, t.unexpected()
	}
	d.name = t.next().value()
	for !t.take("for") {
		switch {
		case t.take("binary"):
			d.formats = []int16{pgproto3.BinaryFormat}
		case t.take("with", "hold"):
			d.isHeld = true
		case t.take("scroll"):
			return d, errBackward
		case t.take("cursor"), t.take("no", "scroll"), t.take("without", "hold"), t.take("insensitive"), t.take("asensitive"):
		default:
			return d, t.unexpected()
		}
	}
	d.query = t
	return d, nil
}

// innerQuery returns the query of DECLARE or COPY, which shares the parameters of that statement.
func innerQuery(t tokens, outer *statement) (*statement, error) {
	st := &statement{tokens: t, verb: t.at(0).value(), parameters: outer.parameters}
	if !st.hasRows() || st.verb == "fetch" {
		return nil, errorf("42601", "expected a query in %s", strings.ToUpper(outer.verb))
	}
	return st, nil
}

func (c *session) declare(t tokens, p *portal) error {
	d, err := parseDeclaration(t)
	if err != nil {
		return err
	}
	if c.tx.kind == untilSync && !d.isHeld {
		return errorf("25P01", "DECLARE CURSOR can only be used in transaction blocks")
	}
	st, err := innerQuery(d.query, p.statement)
	if err != nil {
		return err
	}
	cursor, err := c.openPortal(d.name, st, p.values, d.formats)
	if err != nil {
		return err
	}
	st.text = p.statement.text
	cursor.isHeld = d.isHeld
	if err = c.open(cursor); err == nil {
		_, err = c.sendRows(cursor.rows, 0, nil, nil) // which reads ahead
	}
	if err != nil {
		c.closePortal(d.name)
	}
	return err
}

// parseFetch reads FETCH or MOVE after its first word, and returns the cursor with its query begun.
func (c *session) parseFetch(t tokens) (cursor *portal, count int64, err error) {
	count = 1
	if !t.take("forward") {
		t.take("next")
	}
	if t.take("all") {
		count = math.MaxInt64
	} else if t.at(0).kind == numberToken {
		count, err = strconv.ParseInt(t.next().text, 10, 64)
	}
	if !t.take("from") {
		t.take("in")
	}
	if err != nil || len(t) != 1 || count == 0 {
		return nil, 0, errBackward
	}
	if cursor, err = c.portal(t[0].value()); err != nil {
		return nil, 0, err
	}
	if !cursor.statement.hasRows() || cursor.statement.verb == "fetch" {
		return nil, 0, errorf("55000", "cursor %.100q has no query", t[0].value())
	}
	return cursor, count, c.open(cursor)
}

func (c *session) move(t tokens) (tag string, _ error) {
	cursor, count, err := c.parseFetch(t)
	if err != nil {
		return "", err
	}
	moved, err := c.sendRows(cursor.rows, count, nil, nil)
	return "MOVE " + strconv.FormatInt(moved, 10), err
}

func (c *session) closeCursor(t tokens) (tag string, _ error) {
	if len(t) != 1 {
		return "", t.unexpected()
	}
	if t[0].is("all") {
		c.closePortals(func(*portal) bool { return true })
		return "CLOSE CURSOR ALL", nil
	}
	_, err := c.portal(t[0].value())
	c.closePortal(t[0].value())
	return "CLOSE CURSOR", err
}

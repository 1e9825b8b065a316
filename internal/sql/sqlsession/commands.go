package sqlsession

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
)

// commandVerbs begin the statements that the session answers itself, and that have no rows.
var commandVerbs = []string{
	"begin", "start", "commit", "end", "rollback", "abort", "savepoint", "release", "set", "reset", "discard", "deallocate", "unlisten",
	"declare", "move", "close", "copy",
	"prepare", "execute", "listen", "notify", "lock", "do", "vacuum", "analyze", "use",
	"grant", "revoke", "comment", "alter", "drop",
}

func (st *statement) hasRows() bool {
	return st.Returns || (!st.IsEmpty() && !st.Writes && !slices.Contains(commandVerbs, st.Verb))
}

// command runs a statement without rows, and returns its tag.
func (c *Session) command(p *portal) (tag string, _ error) {
	st := p.statement
	if st.Writes {
		return c.write(p)
	}
	t := st.Tokens[1:]
	tag = strings.ToUpper(st.Verb)
	switch st.Verb {
	case "begin", "start":
		if !t.Take("transaction") {
			t.Take("work")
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
			return "", Errorf("42601", "SET takes no parameters; use set_config")
		}
		return tag, c.set(t)
	case "reset":
		return tag, c.reset(t)
	case "unlisten": // no session listens
		return tag, nil
	case "discard":
		return "DISCARD " + strings.TrimSuffix(strings.ToUpper(t.At(0).Text), "ORARY"), c.discard(t)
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
	return "", Errorf("0A000", "%s is not supported", tag)
}

func (c *Session) discard(t tokens) error {
	if t.Take("plans") || t.Take("sequences") { // a session keeps neither
		return t.End()
	}
	if len(t) == 1 && (t[0].Is("temp") || t[0].Is("temporary")) {
		return c.dropTemporary()
	}
	if !t.Take("all") || len(t) > 0 {
		return t.Unexpected()
	}
	if c.tx.kind != untilSync {
		return Errorf("25001", "DISCARD ALL cannot run inside a transaction block")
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

func (c *Session) closeNamedStatements() {
	for name := range c.statements {
		if name != "" {
			c.CloseStatement(name)
		}
	}
}

func (c *Session) deallocate(t tokens) (tag string, _ error) {
	t.Take("prepare")
	if len(t) != 1 {
		return "", t.Unexpected()
	}
	if t[0].Is("all") {
		c.closeNamedStatements()
		return "DEALLOCATE ALL", nil
	}
	_, err := c.statement(t[0].Value())
	c.CloseStatement(t[0].Value())
	return "DEALLOCATE", err
}

// declaration is a DECLARE.
type declaration struct {
	name    string
	formats []int16
	isHeld  bool
	query   tokens
}

var errBackward = Errorf("0A000", "a cursor can only move forward")

func parseDeclaration(t tokens) (d declaration, _ error) {
	if !t.At(0).IsName() {
		return d, t.Unexpected()
	}
	d.name = t.Next().Value()
	for !t.Take("for") {
		switch {
		case t.Take("binary"):
			d.formats = []int16{binaryFormat}
		case t.Take("with", "hold"):
			d.isHeld = true
		case t.Take("scroll"):
			return d, errBackward
		case t.Take("cursor"), t.Take("no", "scroll"), t.Take("without", "hold"), t.Take("insensitive"), t.Take("asensitive"):
		default:
			return d, t.Unexpected()
		}
	}
	d.query = t
	return d, nil
}

// innerQuery returns the query of DECLARE or COPY.
func innerQuery(t tokens, outer *statement) (*statement, error) {
	st := outer.inner(t)
	if !st.hasRows() || st.Verb == "fetch" {
		return nil, Errorf("42601", "expected a query in %s", strings.ToUpper(outer.Verb))
	}
	return st, nil
}

func (c *Session) declare(t tokens, p *portal) error {
	d, err := parseDeclaration(t)
	if err != nil {
		return err
	}
	if c.tx.kind == untilSync && !d.isHeld {
		return Errorf("25P01", "DECLARE CURSOR can only be used in transaction blocks")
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
		c.ClosePortal(d.name)
	}
	return err
}

// parseFetch reads FETCH or MOVE after its first word, and returns the cursor with its query begun.
func (c *Session) parseFetch(t tokens) (cursor *portal, count int64, err error) {
	count = 1
	if !t.Take("forward") {
		t.Take("next")
	}
	if t.Take("all") {
		count = math.MaxInt64
	} else if t.At(0).Kind == sqllex.Number {
		count, err = strconv.ParseInt(t.Next().Text, 10, 64)
	}
	if !t.Take("from") {
		t.Take("in")
	}
	if err != nil || len(t) != 1 || count == 0 {
		return nil, 0, errBackward
	}
	if cursor, err = c.portal(t[0].Value()); err != nil {
		return nil, 0, err
	}
	if !cursor.statement.hasRows() || cursor.statement.Verb == "fetch" {
		return nil, 0, Errorf("55000", "cursor %.100q has no query", t[0].Value())
	}
	return cursor, count, c.open(cursor)
}

func (c *Session) move(t tokens) (tag string, _ error) {
	cursor, count, err := c.parseFetch(t)
	if err != nil {
		return "", err
	}
	moved, err := c.sendRows(cursor.rows, count, nil, nil)
	return "MOVE " + strconv.FormatInt(moved, 10), err
}

func (c *Session) closeCursor(t tokens) (tag string, _ error) {
	if len(t) != 1 {
		return "", t.Unexpected()
	}
	if t[0].Is("all") {
		c.closePortals(func(*portal) bool { return true })
		return "CLOSE CURSOR ALL", nil
	}
	_, err := c.portal(t[0].Value())
	c.ClosePortal(t[0].Value())
	return "CLOSE CURSOR", err
}

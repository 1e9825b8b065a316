package sqlsession

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// maxStatementBytes bounds the memory of a session's prepared statements.
const maxStatementBytes = 32 << 20

// statement is one that was divided into tokens.
type statement struct {
	tokens tokens
	verb   string // the first word
	text   string // for pg_stat_activity
	query  string // as it was prepared
	// parameters has the OID of each. It is 0 until it is known.
	parameters []uint32
	// isInferred tells of each parameter whether the client has left its type to the server.
	isInferred []bool
	// announced has the columns that the client was last told of, or is nil.
	announced []announcedColumn
	lookup    *selection       // kept if it is one by key
	direct    *sqlwrite.Direct // set if it writes without a worker
	// returns is set for a write with RETURNING.
	returns bool
	// locksRows is set for a query that was sent with FOR UPDATE or the like.
	locksRows bool
	bytes     int
}

type announcedColumn struct {
	name string
	oid  uint32
}

func newStatement(t tokens, declared []uint32) (*statement, error) {
	const statementBytes, tokenBytes = 4 << 10, 48
	t, locksRows := withoutRowLocks(t)
	st := &statement{tokens: t, verb: t.at(0).value(), locksRows: locksRows, parameters: slices.Clone(declared), bytes: statementBytes + tokenBytes*len(t)}
	for i, each := range t {
		if each.kind != parameterToken {
			continue
		}
		n := each.number()
		if n < 0 || n >= math.MaxUint16 {
			return nil, errorf("42P02", "there is no parameter %.20s", each.text)
		}
		st.parameters = append(st.parameters, make([]uint32, max(n+1-len(st.parameters), 0))...)
		if st.parameters[n] == 0 || st.parameters[n] == pgtype.UnknownOID {
			st.parameters[n], _ = castAt(t[i+1:])
		}
	}
	if t.writes() || slices.Contains([]string{"alter", "drop", "comment", "grant", "revoke"}, st.verb) {
		st.direct = sqlwrite.Parse(t.written(), true)
	}
	st.returns = t.changeVerb() != "" && t.findOutside("returning") != ""
	if t.isLong() {
		st.parameters = append(st.parameters, make([]uint32, max(st.direct.Parameters-len(st.parameters), 0))...)
	}
	for _, oid := range st.parameters {
		st.isInferred = append(st.isInferred, oid == 0)
	}
	st.bytes += 5 * len(st.parameters)
	return st, nil
}

// number returns the index of a parameter, or -1.
func (t token) number() int {
	n, err := strconv.Atoi(t.text[1:])
	if err != nil {
		return -1
	}
	return n - 1
}

// changeVerb returns insert, update, delete or merge for such a statement, also after WITH, and otherwise "".
func (t tokens) changeVerb() string {
	verb := t.at(0).value()
	if t.begins("with") {
		verb = t.findOutside("select", "values", "insert", "update", "delete", "merge")
	}
	if t.at(0).kind != wordToken || !slices.Contains([]string{"insert", "update", "delete", "merge"}, verb) {
		return ""
	}
	return verb
}

// writes reports whether a statement may change a table.
func (t tokens) writes() bool {
	return t.changeVerb() != "" || t.begins("create") || t.begins("refresh", "materialized") || t.begins("drop", "view") ||
		t.begins("drop", "materialized") || t.begins("drop", "table") || t.begins("drop", "schema") || t.begins("alter", "table") ||
		t.begins("truncate") || t.isCopyFrom()
}

func (st *statement) writes() bool { return st.direct != nil || st.tokens.writes() }

// tablesMayName reports whether a column of the result may have its name from a table, and not from the statement, as with a *.
// A name that is an expression may change with the values of the parameters.
func (st *statement) tablesMayName(column string) bool {
	for i, t := range st.tokens {
		before := st.tokens.at(i - 1)
		isStar := t.is("*") && slices.ContainsFunc([]string{"select", "distinct", "all", ",", ".", ")"}, before.is)
		isBareFrom := t.is("from") && (i == 0 || before.is("("))
		if isStar || isBareFrom || t.is("columns") || t.is("table") || t.is("pivot") {
			return !strings.Contains(column, "(")
		}
	}
	return false
}

func (st *statement) hasUntypedParameters() bool { return slices.Contains(st.parameters, 0) }

func (c *session) statement(name string) (*statement, error) {
	st := c.statements[name]
	if st == nil {
		return nil, errorf("26000", "prepared statement %.100q does not exist", name)
	}
	return st, c.checkBlock(st)
}

func (c *session) closeStatement(name string) {
	if st := c.statements[name]; st != nil {
		c.statementBytes -= st.bytes
		delete(c.statements, name)
	}
}

// parse leaves the mistakes of a statement to be found when it is described or run, which saves a request to a worker.
func (c *session) parse(m *pgproto3.Parse) error {
	if m.Name == "" {
		c.closeStatement("")
	}
	statements, err := split(m.Query)
	switch {
	case err != nil:
		return err
	case len(statements) > 1:
		return errorf("42601", "cannot insert multiple commands into a prepared statement")
	case c.statements[m.Name] != nil:
		return errorf("42P05", "prepared statement %.100q already exists", m.Name)
	}
	t, err := c.withTemporaryDatabase(slices.Concat(statements...))
	if err != nil {
		return err
	}
	st, err := newStatement(t, m.ParameterOIDs)
	if err != nil {
		return err
	}
	if err := c.checkBlock(st); err != nil {
		return err
	}
	st.text = shownQuery(m.Query)
	st.query = m.Query
	st.bytes += len(m.Name) + len(m.Query)
	if c.statementBytes+st.bytes > maxStatementBytes {
		return errorf("54000", "the prepared statements of this session take more than %d bytes; deallocate some", maxStatementBytes)
	}
	if err := c.keep(m.Name, st.bytes); err != nil {
		return err
	}
	c.statements[m.Name] = st
	c.statementBytes += st.bytes
	c.batch.noteParsed(m.Name)
	c.wire.send(&pgproto3.ParseComplete{})
	return nil
}

func (c *session) describeStatement(name string) error {
	st, err := c.statement(name)
	if err != nil {
		return err
	}
	schema, err := c.describe(st)
	if err != nil {
		return err
	}
	c.wire.send(&pgproto3.ParameterDescription{ParameterOIDs: st.parameters})
	if schema == nil {
		c.wire.send(&pgproto3.NoData{})
	} else {
		c.announce(st, schema, nil)
	}
	return nil
}

// describe gives every parameter a type, and returns the columns of the result, or nil if there is none.
func (c *session) describe(st *statement) (schema *arrow.Schema, _ error) {
	if st.verb == "fetch" {
		cursor, _, err := c.parseFetch(st.tokens[1:])
		if err != nil {
			return nil, err
		}
		return cursor.rows.schema, nil
	}
	on := c.newCall()
	defer on.cancel(nil)
	err := c.work(on, func() (err error) {
		schema, err = c.describeIn(warning.Ignore(on.ctx), st) // running it repeats them
		return err
	})
	if err != nil {
		return nil, cmp.Or(context.Cause(on.ctx), err)
	}
	return schema, nil
}

func (c *session) describeIn(ctx context.Context, st *statement) (schema *arrow.Schema, err error) {
	switch {
	case st.verb == "declare" && st.hasUntypedParameters():
		var d declaration
		if d, err = parseDeclaration(st.tokens[1:]); err == nil {
			_, err = c.describeQuery(ctx, &statement{tokens: d.query, parameters: st.parameters})
		}
	case st.writes() && !st.returns && st.hasUntypedParameters():
		err = c.describeWrite(ctx, st)
	case st.hasRows():
		schema, err = c.describeQuery(ctx, st)
	}
	for i, oid := range st.parameters {
		if err == nil && oid == 0 {
			st.parameters[i] = pgtype.TextOID
		}
	}
	return schema, err
}

// announce sends the description of a result.
func (c *session) announce(st *statement, schema *arrow.Schema, formats []int16) {
	fields := make([]pgproto3.FieldDescription, schema.NumFields())
	st.announced = make([]announcedColumn, len(fields))
	for i := range fields {
		field := schema.Field(i)
		t := pgtypes.Of(field)
		fields[i] = pgproto3.FieldDescription{Name: []byte(protocolText(field.Name)), DataTypeOID: t.OID, DataTypeSize: t.Size, TypeModifier: t.Modifier}
		if isBinary(formats, i) {
			fields[i].Format = pgproto3.BinaryFormat
		}
		st.announced[i] = announcedColumn{name: field.Name, oid: t.OID}
	}
	c.wire.send(&pgproto3.RowDescription{Fields: fields})
}

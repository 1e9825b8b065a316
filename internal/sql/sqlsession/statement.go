package sqlsession

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/sql/sqlstatement"
)

// maxStatementBytes bounds the memory of a session's prepared statements.
const maxStatementBytes = 32 << 20

// statement is a prepared statement, or a statement of a simple query.
type statement struct {
	*sqlstatement.Statement
	text  string // for pg_stat_activity
	query string // as it was prepared
	// parameters has the OID of each parameter. It is 0 until it is known.
	parameters []uint32
	// isInferred tells of each parameter whether the client has left its type to the server.
	isInferred []bool
	// announced has the columns that the client was last told of, or is nil.
	announced []announcedColumn
	// lookup is kept for the next execution if the statement selects by the primary key.
	lookup *selection
	bytes  int
}

type announcedColumn struct {
	name string
	oid  uint32
}

// parse reads a statement in the session's dialect.
func (c *Session) parse(text string) (*sqlstatement.Statement, error) {
	return sqlstatement.Parse(text, sqlstatement.Dialect{IsPostgres: true, Rewrite: c.withTemporaryDatabase})
}

// newStatement takes the types of the parameters that the client has declared.
func newStatement(parsed *sqlstatement.Statement, declared []uint32) (*statement, error) {
	const statementBytes, tokenBytes = 4 << 10, 48
	t := parsed.Tokens
	st := &statement{Statement: parsed, parameters: slices.Clone(declared), bytes: statementBytes + tokenBytes*len(t)}
	for i, each := range t {
		if each.Kind != sqllex.Parameter {
			continue
		}
		n := each.Number()
		if n < 0 || n >= math.MaxUint16 {
			return nil, Errorf("42P02", "there is no parameter %.20s", each.Text)
		}
		st.parameters = append(st.parameters, make([]uint32, max(n+1-len(st.parameters), 0))...)
		if st.parameters[n] == 0 || st.parameters[n] == pgtype.UnknownOID {
			st.parameters[n], _ = castAt(t[i+1:])
		}
	}
	if st.IsLong {
		st.parameters = append(st.parameters, make([]uint32, max(st.Direct.Parameters-len(st.parameters), 0))...)
	}
	for _, oid := range st.parameters {
		st.isInferred = append(st.isInferred, oid == 0)
	}
	st.bytes += 5 * len(st.parameters)
	return st, nil
}

// inner returns a query within the statement, which shares its parameters.
func (st *statement) inner(query tokens) *statement {
	return &statement{Statement: sqlstatement.Subquery(query), parameters: st.parameters}
}

// tablesMayName reports whether a column of the result may have its name from a table, and not from the statement, as with a *.
// A name that is an expression may change with the values of the parameters.
func (st *statement) tablesMayName(column string) bool {
	for i, t := range st.Tokens {
		before := st.Tokens.At(i - 1)
		isStar := t.Is("*") && slices.ContainsFunc([]string{"select", "distinct", "all", ",", ".", ")"}, before.Is)
		isBareFrom := t.Is("from") && (i == 0 || before.Is("("))
		if isStar || isBareFrom || t.Is("columns") || t.Is("table") || t.Is("pivot") {
			return !strings.Contains(column, "(")
		}
	}
	return false
}

func (st *statement) hasUntypedParameters() bool { return slices.Contains(st.parameters, 0) }

func (c *Session) statement(name string) (*statement, error) {
	st := c.statements[name]
	if st == nil {
		return nil, Errorf("26000", "prepared statement %.100q does not exist", name)
	}
	return st, c.checkBlock(st)
}

// CloseStatement forgets a prepared statement, if it exists.
func (c *Session) CloseStatement(name string) {
	if st := c.statements[name]; st != nil {
		c.statementBytes -= st.bytes
		delete(c.statements, name)
	}
}

// Prepare keeps a statement under a name. oids has the types of its first parameters, with 0 for an unknown one. It leaves the
// mistakes of the statement to be found when that is described or run, which saves a request to a worker.
func (c *Session) Prepare(name, query string, oids []uint32) error {
	if name == "" {
		c.CloseStatement("")
	}
	parsed, err := c.parse(query)
	if err != nil {
		return err
	}
	if c.statements[name] != nil {
		return Errorf("42P05", "prepared statement %.100q already exists", name)
	}
	st, err := newStatement(parsed, oids)
	if err != nil {
		return err
	}
	if err := c.checkBlock(st); err != nil {
		return err
	}
	st.text = shownQuery(query)
	st.query = query
	st.bytes += len(name) + len(query)
	if c.statementBytes+st.bytes > maxStatementBytes {
		return Errorf("54000", "the prepared statements of this session take more than %d bytes; deallocate some", maxStatementBytes)
	}
	if err := c.keep(name, st.bytes); err != nil {
		return err
	}
	c.statements[name] = st
	c.statementBytes += st.bytes
	c.batch.noteParsed(name)
	return nil
}

// DescribeStatement tells the client the types of a prepared statement's parameters, and its columns.
func (c *Session) DescribeStatement(name string) error {
	st, err := c.statement(name)
	if err != nil {
		return err
	}
	schema, err := c.describe(st)
	if err != nil {
		return err
	}
	c.client.DescribeParameters(st.parameters)
	if schema == nil {
		c.client.DescribeRows(nil)
	} else {
		c.announce(st, schema, nil)
	}
	return nil
}

// describe gives every parameter a type, and returns the columns of the result, or nil if there is none.
func (c *Session) describe(st *statement) (schema *arrow.Schema, _ error) {
	if st.Verb == "fetch" {
		cursor, _, err := c.parseFetch(st.Tokens[1:])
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

func (c *Session) describeIn(ctx context.Context, st *statement) (schema *arrow.Schema, err error) {
	switch {
	case st.Verb == "declare" && st.hasUntypedParameters():
		var d declaration
		if d, err = parseDeclaration(st.Tokens[1:]); err == nil {
			_, err = c.describeQuery(ctx, st.inner(d.query))
		}
	case st.Writes && !st.Returns && st.hasUntypedParameters():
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
func (c *Session) announce(st *statement, schema *arrow.Schema, formats []int16) {
	columns := make([]Column, schema.NumFields())
	st.announced = make([]announcedColumn, len(columns))
	for i := range columns {
		field := schema.Field(i)
		columns[i] = Column{Name: field.Name, Type: pgtypes.Of(field), IsBinary: isBinary(formats, i)}
		st.announced[i] = announcedColumn{name: field.Name, oid: columns[i].Type.OID}
	}
	c.client.DescribeRows(columns)
}

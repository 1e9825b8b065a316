package sqlwrite

import (
	"context"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/internal/sql/sqltoken"
)

// Session has what a statement depends on besides its text and its caller's rights.
type Session struct {
	// SearchPath has the databases that are searched before the default one. The first that is not temporary gets new tables.
	SearchPath []string
	// Zone is the time zone of the times without an offset.
	Zone *time.Location
	// Parameters are the values of $1, $2 and so on.
	Parameters []pgtypes.Value
	// Types has the domains and other types that the connection has declared. Only a client of PostgreSQL needs them.
	Types *UserTypes
	// SkipsConstraints accepts the rules that tables do not keep, such as UNIQUE, with a warning.
	SkipsConstraints bool
	// RoundsNumbers rounds a number for a column with a declared scale, as PostgreSQL does, where it would otherwise be refused.
	RoundsNumbers bool
	// Notice, unless it is nil, is told what IF EXISTS or IF NOT EXISTS has skipped.
	Notice func(string)
	// Admit returns when some rows may be stored.
	Admit func(context.Context, arrow.RecordBatch) error
	// Transaction, unless it is nil, takes the rows of INSERT, COPY, UPDATE and DELETE, which then wait for its commit.
	Transaction *Transaction
}

// assigned returns the columns as package sqlrows is to read their values. The first few are compared, so those are never rounded.
func (s Session) assigned(columns []arrow.Field, compared int) []arrow.Field {
	if !s.RoundsNumbers || compared > len(columns) {
		return columns
	}
	return slices.Concat(columns[:compared], sqlrows.Rounding(columns[compared:]))
}

func (s Session) skip(format string, args ...any) {
	if s.Notice != nil {
		s.Notice(fmt.Sprintf(format, args...) + ", skipping")
	}
}

// Direct is a statement that needs no worker: a definition of tables or schemas, a TRUNCATE, an INSERT of constants,
// or an UPDATE or DELETE by key with constants. It can run many times.
type Direct struct {
	// Command is its first words, such as CREATE TABLE.
	Command string
	// Parameters is the highest number of one.
	Parameters int

	// movesRows lets a definition take as long as its caller waits.
	movesRows bool

	// One of these is set.
	constants  *constantWrite
	definition definition
	err        error
}

type definition interface {
	run(context.Context, *Service, Session) error
}

// Parse returns nil for a text that is not one such statement. The mistakes of a definition are reported when it runs.
func Parse(text string, isPostgres bool) *Direct {
	if len(text) > sqlrows.MaxBytes || !utf8.ValidString(text) {
		return nil
	}
	p := newParser(text, isPostgres)
	if !p.is("insert", "update", "delete") && sqlquery.CheckText(text) != nil {
		return nil
	}
	return parseDirect(p)
}

// ParseTokens is [Parse] for a statement in PostgreSQL's dialect that passes [sqlquery.CheckText]. The tokens must not change afterwards.
func ParseTokens(tokens sqltoken.Tokens) *Direct { return parseDirect(newTokenParser(tokens)) }

func parseDirect(p parser) *Direct {
	if p.take("insert", "into") {
		return parseInsert(&p)
	}
	if p.take("update") {
		return parseKeyedUpdate(&p)
	}
	if p.take("delete", "from") {
		return parseKeyedDelete(&p)
	}
	isDefinition := p.is("create", "alter", "drop", "truncate") || (p.isPostgres && p.is("comment", "grant", "revoke"))
	if !isDefinition || hasQueryOrSuccessor(p) {
		return nil
	}
	if d := parseAppend(p); d != nil {
		return d
	}
	var d Direct
	switch {
	case p.take("create", "table"), p.take("create", "unlogged", "table"):
		d = Direct{Command: "CREATE TABLE", definition: parseTableCreation(&p)}
	case p.take("alter", "table"):
		a := parseAlteration(&p)
		d = Direct{Command: "ALTER TABLE", definition: a, movesRows: a.added.key != nil}
	case p.take("drop", "table"):
		d = Direct{Command: "DROP TABLE", definition: parseTableDrop(&p)}
	case p.take("truncate"):
		d = Direct{Command: "TRUNCATE TABLE", definition: parseTruncation(&p), movesRows: true}
	case p.take("drop", "view"):
		d = Direct{Command: "DROP VIEW", definition: plainViewDrop(parseTableDrop(&p))}
	case p.take("create", "schema"):
		d = Direct{Command: "CREATE SCHEMA", definition: parseSchemaCreation(&p)}
	case p.take("drop", "schema"):
		d = Direct{Command: "DROP SCHEMA", definition: parseSchemaDrop(&p)}
	case p.take("create", "index"):
		d = Direct{Command: "CREATE INDEX", definition: parseIndex(&p, false)}
	case p.take("create", "unique", "index"):
		d = Direct{Command: "CREATE INDEX", definition: parseIndex(&p, true)}
	case p.isPostgres && p.take("create", "domain"):
		d = Direct{Command: "CREATE DOMAIN", definition: parseDomain(&p)}
	case p.isPostgres && p.take("create", "type"):
		d = Direct{Command: "CREATE TYPE", definition: parseType(&p)}
	case p.isPostgres:
		return parseSkipped(p)
	default:
		return nil
	}
	p.end()
	d.err = p.err
	return &d
}

// Mistake returns the error that the statement's text alone will cause when it runs, or nil. It may be called on nil.
func (d *Direct) Mistake() error {
	if d == nil {
		return nil
	}
	return d.err
}

// Target returns the schema, or "", and the table of a statement with constants. Both are "" for another. It may be called on nil.
func (d *Direct) Target() (schema, table string) {
	if !d.ChangesRows() {
		return "", ""
	}
	named := d.constants.into.table
	if len(named) > 1 {
		schema = named[0].text
	}
	return schema, named.table().text
}

// IsSkipped reports whether the statement only gives a warning, such as COMMENT. It may be called on nil.
func (d *Direct) IsSkipped() bool {
	if d == nil {
		return false
	}
	switch definition := d.definition.(type) {
	case skipped, index, trigger:
		return true
	case alteration:
		return definition.onlyWarns()
	}
	return false
}

// checkedDefinition can find its usual mistakes without running.
type checkedDefinition interface {
	check(context.Context, *Service, Session) error
}

// Check returns an error that a definition would have if it ran now, such as that of a missing table. It changes nothing, and does not find all.
func (s *Service) Check(ctx context.Context, d *Direct, session Session) error {
	checked, canCheck := d.definition.(checkedDefinition)
	if d.err != nil || !canCheck {
		return d.err
	}
	session.Notice = nil // running it gives them
	return checked.check(ctx, s, session)
}

// hasQueryOrSuccessor reports whether a statement creates a table or view AS a query, or another follows it.
func hasQueryOrSuccessor(p parser) bool {
	creates := p.take("create")
	p.take("or", "replace")
	p.take("unlogged")
	creates = creates && p.is("table", "view", "materialized")
	for depth := 0; p.text != ""; p.next() {
		switch {
		case p.is("("):
			depth++
		case p.is(")"):
			depth--
		case p.is("as") && creates && depth == 0:
			return true
		case p.is(";"):
			p.end()
			return p.err != nil
		}
	}
	return false
}

// DeclinedError says that nothing was stored, and that a worker should try the statement: DuckDB reads more kinds of values and names.
type DeclinedError struct {
	// Reason is the error if there is no worker.
	Reason error
}

func (e *DeclinedError) Error() string { return e.Reason.Error() }

// Unwrap returns the reason.
func (e *DeclinedError) Unwrap() error { return e.Reason }

// Run returns the number of a statement's rows once the change is durable. Its error says what was changed, or is a [*DeclinedError].
func (s *Service) Run(ctx context.Context, d *Direct, session Session) (rows int64, _ error) {
	switch {
	case d.err != nil:
		return 0, d.err
	case d.constants != nil:
		counts, err := s.RunBatch(ctx, d, session, [][]pgtypes.Value{session.Parameters})
		if err != nil {
			return 0, err
		}
		return counts[0], nil
	case d.movesRows:
		return 0, d.definition.run(ctx, s, session)
	}
	ctx, cancel := context.WithTimeout(ctx, definitionTimeout)
	defer cancel()
	return 0, d.definition.run(ctx, s, session)
}

// ChangesRows reports whether [Service.RunBatch] takes the statement.
func (d *Direct) ChangesRows() bool { return d != nil && d.constants != nil }

// RunBatch is [Service.Run] for a statement that runs once for each set of parameters, in their order. It makes all those changes
// or none, and returns the number of rows for each set.
func (s *Service) RunBatch(ctx context.Context, d *Direct, session Session, sets [][]pgtypes.Value) ([]int64, error) {
	return d.constants.run(ctx, s, session, sets)
}

// definitionTimeout leaves time to drop a schema with thousands of tables.
const definitionTimeout = 4 * tableservice.CallTimeout

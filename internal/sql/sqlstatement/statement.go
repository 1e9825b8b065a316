// Package sqlstatement reads a statement, for every listener. [Parse] finds what kind it is, and its form without a worker if it
// has one. Whether a SELECT needs a worker depends on its table, so package sqlserver decides that when it runs.
//
// A statement in PostgreSQL's dialect is divided into tokens, which its session needs too, and the parser of writes reads those.
// For any other statement, and for one that is too long to keep its tokens, the parser takes them straight from the lexer.
//
// The errors of this package are of the type [*pgtypes.Error].
package sqlstatement

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/internal/sql/sqltoken"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// Dialect says how to read a statement.
type Dialect struct {
	// IsPostgres selects PostgreSQL's dialect in place of DuckDB's.
	IsPostgres bool
	// Rewrite, unless it is nil, may replace the tokens of such a statement before they are interpreted. It returns nil to keep them.
	Rewrite func(sqltoken.Tokens) (sqltoken.Tokens, error)
}

// DuckDB is the dialect of Flight SQL, HTTP and the console. Its texts may have several statements, and only a worker finds their mistakes.
var DuckDB = Dialect{}

// Statement is the result of [Parse]. It does not change, and can run many times.
type Statement struct {
	// Direct is set if the statement writes without a worker.
	Direct *sqlwrite.Direct
	// Change is insert, update, delete or merge for such a statement, also after WITH. In DuckDB's dialect, only insert is certain to be found.
	Change string
	// IsLong says that the text is too long for a worker. Direct is then set, and Tokens is not, since those would take 40 times its memory.
	IsLong bool

	// The other fields are set only in PostgreSQL's dialect.

	// Tokens lacks FOR UPDATE and its like. LockingQueries has each query that had such a clause, without its parts in parentheses.
	Tokens         sqltoken.Tokens
	LockingQueries []sqltoken.Tokens
	// Verb is the first word, in lower case.
	Verb string
	// Writes says that it may change a table, and Returns that it is a write with RETURNING.
	Writes, Returns bool
}

// IsEmpty reports whether a statement in PostgreSQL's dialect has only white space and comments.
func (s *Statement) IsEmpty() bool { return len(s.Tokens) == 0 && !s.IsLong }

// Parse reads one statement. It looks up no table, and leaves the mistakes in a definition or a query to the time when that runs.
func Parse(text string, dialect Dialect) (*Statement, error) {
	unfit := sqlquery.CheckText(text)
	if dialect.IsPostgres && unfit == nil {
		return parseTokens(text, dialect)
	}
	s := &Statement{Direct: sqlwrite.Parse(text, dialect.IsPostgres)}
	s.IsLong = s.Direct != nil && unfit != nil
	if s.Direct.ChangesRows() {
		s.Change = strings.ToLower(s.Direct.Command)
	} else if sqlwrite.IsInsert(text) {
		s.Change = "insert"
	}
	switch {
	case !dialect.IsPostgres:
		return s, nil
	case !utf8.ValidString(text):
		return nil, errorf("22021", "%v", unfit)
	case !s.IsLong:
		return nil, errorf("54000", "%v", unfit)
	}
	s.Verb = strings.ToLower(s.Direct.Command)
	s.Writes = true
	return s, nil
}

// definitionVerbs begin the statements that may have a direct form although they change no table.
var definitionVerbs = []string{"alter", "drop", "comment", "grant", "revoke"}

func parseTokens(text string, dialect Dialect) (*Statement, error) {
	t, err := sqltoken.Tokenize(text)
	if err != nil {
		return nil, err
	}
	if dialect.Rewrite != nil {
		rewritten, err := dialect.Rewrite(t)
		if err != nil {
			return nil, err
		}
		if rewritten != nil {
			t = rewritten
		}
	}
	kept, locking := withoutRowLocks(t)
	s := Subquery(kept)
	s.LockingQueries = locking
	if s.Writes || slices.Contains(definitionVerbs, s.Verb) {
		s.Direct = sqlwrite.ParseTokens(t)
	}
	s.Writes = s.Writes || s.Direct != nil
	s.Returns = s.Change != "" && kept.FindOutside("returning") != ""
	return s, nil
}

// Subquery returns a part of a statement, such as the query of DECLARE, as a statement of its own. It can run only if it does not write.
func Subquery(t sqltoken.Tokens) *Statement {
	return &Statement{Tokens: t, Verb: t.At(0).Value(), Change: changeVerb(t), Writes: writes(t)}
}

// changeVerb returns insert, update, delete or merge for such a statement, also after WITH, and otherwise "".
func changeVerb(t sqltoken.Tokens) string {
	verb := t.At(0).Value()
	if t.Begins("with") {
		verb = t.FindOutside("select", "values", "insert", "update", "delete", "merge")
	}
	if t.At(0).Kind != sqllex.Word || !slices.Contains([]string{"insert", "update", "delete", "merge"}, verb) {
		return ""
	}
	return verb
}

// writes reports whether a statement may change a table.
func writes(t sqltoken.Tokens) bool {
	return changeVerb(t) != "" || t.Begins("create") || t.Begins("refresh", "materialized") || t.Begins("drop", "view") ||
		t.Begins("drop", "materialized") || t.Begins("drop", "table") || t.Begins("drop", "schema") || t.Begins("alter", "table") ||
		t.Begins("truncate") || t.IsCopyFrom()
}

func errorf(code, format string, args ...any) error {
	return &pgtypes.Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

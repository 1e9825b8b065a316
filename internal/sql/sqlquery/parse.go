// Package sqlquery parses the SELECT statements of Flight SQL, and gives their results the selected columns.
package sqlquery

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/alecthomas/participle/v2"
	"github.com/alecthomas/participle/v2/lexer"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

// Catalog is the name of the only catalog. Its schemas are the databases.
const Catalog = "tidemark"

// Supported tells users what a statement can be.
const Supported = "The server itself runs only SELECT columns | count(*) FROM table [WHERE filter] [LIMIT n]"

// ErrInvalid is wrapped by every error of this package that does not wrap [filter.ErrInvalid].
var ErrInvalid = errors.New("invalid query")

// ErrOrder refuses an ORDER BY, OFFSET, min or max that needs a worker.
var ErrOrder = invalid("%s, and simple cases of ORDER BY, min and max on small tables or by the primary key", Supported)

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

type selectSyntax struct {
	Items  []itemSyntax `parser:"'SELECT' @@ (',' @@)*"`
	From   *fromSyntax  `parser:"('FROM' @@)?"`
	Order  []keySyntax  `parser:"('ORDER' 'BY' @@ (',' @@)*)?"`
	Limit  string       `parser:"('LIMIT' @Number)?"`
	Offset string       `parser:"('OFFSET' @Number ('ROW' | 'ROWS')?)?"`
	Fetch  string       `parser:"('FETCH' ('FIRST' | 'NEXT') @Number ('ROW' | 'ROWS') 'ONLY')? ';'?"`
}

type keySyntax struct {
	Position     string   `parser:"( @Number"`
	Path         []string `parser:"| (?! 'ALL' | 'NULL' | 'TRUE' | 'FALSE' | 'NOT') @(Ident | Quoted) ('.' @(Ident | Quoted))* )"`
	IsDescending bool     `parser:"('ASC' | @'DESC')?"`
	NullsFirst   bool     `parser:"('NULLS' ( @'FIRST'"`
	NullsLast    bool     `parser:"| @'LAST' ))?"`
}

type itemSyntax struct {
	Count bool `parser:"( @('COUNT' '(' ('*' | '1') ')')"`
	// Extreme is the function, and Argument its column.
	Extreme  string      `parser:"| (?= ('MIN' | 'MAX') '(') @('MIN' | 'MAX') '('"`
	Argument []string    `parser:"  (?! 'DISTINCT' | 'ALL' | 'NULL' | 'TRUE' | 'FALSE' | 'NOT') @(Ident | Quoted) ('.' @(Ident | Quoted))* ')'"`
	Number   string      `parser:"| @Number"`
	Path     []string    `parser:"| @'*' | (?! 'DISTINCT' | 'ALL' | 'FROM' | 'NULL' | 'TRUE' | 'FALSE' | 'NOT') @(Ident | Quoted) ('.' @(Ident | Quoted | '*'))* )"`
	Alias    aliasSyntax `parser:"@@?"`
}

type fromSyntax struct {
	Path  []string     `parser:"@(Ident | Quoted) ('.' @(Ident | Quoted))*"`
	Alias aliasSyntax  `parser:"@@?"`
	Where *filter.Expr `parser:"('WHERE' @@)?"`
}

type aliasSyntax struct {
	Name string `parser:"'AS'? (?! 'FROM' | 'WHERE' | 'LIMIT' | 'OFFSET' | 'FETCH' | 'ORDER' | 'GROUP' | 'HAVING' | 'UNION' | 'JOIN' | 'LEFT' | 'INNER' | 'ISNULL' | 'NOTNULL') @(Ident | Quoted)"`
}

var parser = sync.OnceValue(func() *participle.Parser[selectSyntax] {
	return participle.MustBuild[selectSyntax](filter.ParserOptions()...)
})

// Statement is a parsed SELECT.
type Statement struct {
	// Table is "table" or "database.table". It is empty in a statement without FROM, such as a pool's SELECT 1.
	Table string
	// Where and Limit are nil if the statement has none.
	Where *filter.Expr
	Limit *int64
	// Offset is 0 unless the statement has ORDER BY.
	Offset int64
	// Hidden has the columns that * leaves out. The caller sets it before [Statement.Project].
	Hidden []string

	items      []itemSyntax
	order      []keySyntax
	qualifiers []string // by which columns may name their table
}

// CheckText refuses text that is not UTF-8, or longer than [filter.MaxBytes].
func CheckText(text string) error {
	if len(text) > filter.MaxBytes {
		return invalid("it has %d bytes, the limit is %d; only a single INSERT whose VALUES are all constants may be longer", len(text), filter.MaxBytes)
	}
	if !utf8.ValidString(text) {
		return invalid("it is not UTF-8")
	}
	return nil
}

// Parse reads a statement that passes [CheckText].
func Parse(text string) (*Statement, error) {
	if err := CheckText(text); err != nil {
		return nil, err
	}
	syntax, err := parser().ParseString("", text)
	if err != nil {
		return nil, refusal(err)
	}
	if err := checkTokens(text); err != nil {
		return nil, err
	}
	s := &Statement{items: syntax.Items, order: syntax.Order}
	if syntax.Limit != "" && syntax.Fetch != "" {
		return nil, invalid("it has both LIMIT and FETCH")
	}
	if count := syntax.Limit + syntax.Fetch; count != "" {
		limit, err := strconv.ParseInt(count, 10, 64)
		if err != nil || limit < 0 {
			return nil, invalid("LIMIT takes a whole number, not %.40s", count)
		}
		s.Limit = &limit
	}
	if syntax.Offset != "" {
		s.Offset, err = strconv.ParseInt(syntax.Offset, 10, 64)
		if err != nil || s.Offset < 0 || (s.Offset > 0 && len(s.order) == 0) {
			return nil, ErrOrder
		}
	}
	if syntax.From != nil {
		s.setSource(syntax.From)
	}
	return s, nil
}

func refusal(err error) error {
	if failure, ok := errors.AsType[*participle.UnexpectedTokenError](err); ok {
		return unexpected(failure.Unexpected)
	}
	return invalid("%.300v. %s", err, Supported)
}

func unexpected(token lexer.Token) error {
	if token.EOF() {
		return invalid("it ends too early. %s", Supported)
	}
	return invalid("unexpected %.40q at line %d, column %d. %s", token.Value, token.Pos.Line, token.Pos.Column, Supported)
}

func (s *Statement) setSource(from *fromSyntax) {
	path := make([]string, len(from.Path))
	for i, token := range from.Path {
		path[i] = filter.Unquote(token)
	}
	if len(path) > 2 && path[0] == Catalog {
		path = path[1:]
	}
	s.Table = strings.Join(path, ".") // a topic's name may have dots
	s.qualifiers = []string{path[len(path)-1]}
	if from.Alias.Name != "" {
		s.qualifiers = []string{filter.Unquote(from.Alias.Name)}
	}
	s.Where = from.Where
}

package filter

import (
	"sync"

	"github.com/alecthomas/participle/v2"
	"github.com/alecthomas/participle/v2/lexer"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
)

// ParserOptions returns what a grammar needs to have a field of type *[Expr]. The tokens are Ident, Quoted, String,
// Bytes, Number and Symbol; see [Unquote]. The caller checks its text against [MaxBytes].
func ParserOptions() []participle.Option {
	return []participle.Option{participle.Lexer(tokens{}), participle.Elide("Space"), participle.CaseInsensitive("Ident")}
}

// The next token decides each choice. So nothing is parsed twice, and an error is at the token that is wrong.
var parser = sync.OnceValue(func() *participle.Parser[orSyntax] {
	return participle.MustBuild[orSyntax](append(ParserOptions(), participle.UseLookahead(0))...)
})

type orSyntax struct {
	Terms []*andSyntax `parser:"@@ ('OR' @@)*"`
}

type andSyntax struct {
	Terms []*notSyntax `parser:"@@ ('AND' @@)*"`
}

type notSyntax struct {
	Nots     []string         `parser:"@'NOT'*"`
	Group    *orSyntax        `parser:"( '(' @@ ')'"`
	Contains []*operandSyntax `parser:"| (?= 'LIST_CONTAINS' '(') 'LIST_CONTAINS' '(' @@ ',' @@ ')'"`
	Test     *testSyntax      `parser:"| @@ )"`
}

type testSyntax struct {
	Left       *operandSyntax `parser:"@@"`
	Any        *arraySyntax   `parser:"( (?= '=' 'ANY' '(') '=' 'ANY' '(' @@ ')'"`
	Comparison string         `parser:"| @('=' | '==' | '!=' | '<>' | '<' | '<=' | '>' | '>=')"`
	Right      *operandSyntax `parser:"  @@"`
	Is         bool           `parser:"| @'IS'"`
	IsNot      bool           `parser:"  @'NOT'? 'NULL'"`
	NotMatch   *matchSyntax   `parser:"| 'NOT' @@"`
	Match      *matchSyntax   `parser:"| @@ )?"`
}

type arraySyntax struct {
	Pos   lexer.Position
	Items *listSyntax `parser:"'?' | 'ARRAY'? '[' @@ ']'"`
}

// listSyntax is operands with commas between them.
type listSyntax struct{ items []operandSyntax }

var operandParser = sync.OnceValue(func() *participle.Parser[operandSyntax] {
	return participle.MustBuild[operandSyntax](append(ParserOptions(), participle.UseLookahead(0))...)
})

// Parse implements [participle.Parseable]. It reads plain constants itself, since the library takes kilobytes for each.
func (l *listSyntax) Parse(lex *lexer.PeekingLexer) error {
	for {
		after := *lex
		first := after.Next()
		isAlone := after.Peek().Value == ","
		item := operandSyntax{Pos: first.Pos}
		switch {
		case isAlone && first.Type == tokenType(sqllex.Number):
			item.Number = lex.Next().Value
		case isAlone && first.Type == tokenType(sqllex.String):
			item.String = lex.Next().Value
		case isAlone && first.Type == tokenType(sqllex.Bytes):
			item.Bytes = lex.Next().Value
		default:
			parsed, err := operandParser().ParseFromLexer(lex, participle.AllowTrailing(true))
			if err != nil {
				return err
			}
			item = *parsed
		}
		l.items = append(l.items, item)
		if lex.Peek().Value != "," {
			return nil
		}
		lex.Next()
	}
}

type matchSyntax struct {
	In      *listSyntax      `parser:"  'IN' '(' @@ ')'"`
	Between []*operandSyntax `parser:"| 'BETWEEN' @@ 'AND' @@"`
	Like    string           `parser:"| @('LIKE' | 'ILIKE')"`
	Pattern []*operandSyntax `parser:"  @@ ('ESCAPE' @@)?"`
}

type operandSyntax struct {
	Pos       lexer.Position
	Number    string         `parser:"( @Number | @('-' | '+') @Number"`
	String    string         `parser:"| @String"`
	Bytes     string         `parser:"| @Bytes"`
	Parameter bool           `parser:"| @'?'"`
	Name      *nameSyntax    `parser:"| @@ )"`
	Shifts    []*shiftSyntax `parser:"@@*"`
}

// nameSyntax is a column, a keyword, a constant such as DATE '2013-03-01', or a call.
type nameSyntax struct {
	First  string   `parser:"@(Ident | Quoted)"`
	Text   string   `parser:"( @String"`
	Call   bool     `parser:"| @'('"`
	Within []string `parser:"  (@~')')* ')'"`
	Fields []string `parser:"| ('.' @(Ident | Quoted) | '[' @String ']') ('.' @(Ident | Quoted) | '[' @String ']')* )?"`
}

type shiftSyntax struct {
	Pos      lexer.Position
	Sign     string `parser:"@('+' | '-')"`
	Interval string `parser:"('INTERVAL' @String)?"`
}

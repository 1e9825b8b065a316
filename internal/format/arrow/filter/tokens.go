package filter

import (
	"io"

	"github.com/alecthomas/participle/v2/lexer"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
)

// tokens gives participle those of package sqllex.
type tokens struct{}

func tokenType(kind sqllex.Kind) lexer.TokenType { return lexer.EOF - 1 - lexer.TokenType(kind) }

func (tokens) Symbols() map[string]lexer.TokenType {
	return map[string]lexer.TokenType{
		"EOF": lexer.EOF, "Space": tokenType(sqllex.Space), "Number": tokenType(sqllex.Number), "String": tokenType(sqllex.String),
		"Bytes": tokenType(sqllex.Bytes), "Ident": tokenType(sqllex.Word), "Quoted": tokenType(sqllex.Quoted), "Symbol": tokenType(sqllex.Symbol),
	}
}

func (tokens) Lex(_ string, r io.Reader) (lexer.Lexer, error) {
	text, err := io.ReadAll(r)
	return newTokenReader(string(text)), err
}

type tokenReader struct {
	rest string
	at   lexer.Position
}

func newTokenReader(text string) *tokenReader {
	return &tokenReader{rest: text, at: lexer.Position{Line: 1, Column: 1}}
}

func (r *tokenReader) Next() (lexer.Token, error) {
	if r.rest == "" {
		return lexer.EOFToken(r.at), nil
	}
	kind, length := sqllex.Filter.First(r.rest)
	token := lexer.Token{Type: tokenType(kind), Value: r.rest[:length], Pos: r.at}
	r.rest = r.rest[length:]
	r.at.Advance(token.Value)
	return token, nil
}

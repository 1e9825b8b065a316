package sqlsession

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/sql/sqltoken"
)

func TestStringsWithAnEHaveAllOfPostgreSQLsEscapes(t *testing.T) {
	for text, want := range map[string]string{
		`E'\b\f\n\r\t'`: "\b\f\n\r\t", `e'\1\037\1011'`: "\x01\x1fA1", `E'\x1f\x9\xg'`: "\x1f\txg", `E'\\N\N\'''\|'`: `\NN''|`,
		`E'\u00e9\U0001F600\ud83d\ude00\303\251'`:          "é😀😀é",
		"E'\\1'\n'2\\'; select 2; --' -- it's\n\n'''\\\\'": "\x012'; select 2; --'\\", "E''\n''": "", "E'a' 'b'": "a", "E'a' /* */\n'b'": "a",
	} {
		statement, err := sqltoken.Tokenize(text)
		require.NoError(t, err, text)
		require.Equal(t, want, statement[0].Value(), text)
	}
	for part, err := range sqltoken.Split("select E'a'\n'b\\'; select 2; --'") {
		require.NoError(t, err)
		require.Contains(t, part, "select 2; --'")
	}
	for _, text := range []string{`E'\0'`, `E'\xff'`, `E'\u12'`, `E'\ud83d'`, `E'\ud83d\u0041'`, `E'\UFFFFFFFF'`} {
		_, err := sqltoken.Tokenize(text)
		require.ErrorContains(t, err, sqllex.ErrEscape.Error(), text)
	}
}

// Filters are stored, so their tokens must stay those that the first release defined with these patterns.
func FuzzTokensOfFilters(f *testing.F) {
	reference := regexp.MustCompile(`^(?:(\s+|--[^\n]*|/\*(?s:.*?)(?:\*/|$))|((?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?)|('(?:[^']|'')*')|` +
		`([xX]'[^']*')|([\pL_][\pL\pM\pN_$]*)|("(?:[^"]|"")*"|` + "`(?:[^`]|``)*`" + `)|(<=|>=|<>|!=|==|(?s:.)))`)
	kinds := []sqllex.Kind{sqllex.Space, sqllex.Number, sqllex.String, sqllex.Bytes, sqllex.Word, sqllex.Quoted, sqllex.Symbol}
	f.Add("é$1<=1.e-3 .5e 1..2 x'00''a''b' `a``b` e'\\' € $$ -- a\rb\n/* /* */ \"c\" /*/ x")
	f.Fuzz(func(t *testing.T, text string) {
		if !utf8.ValidString(text) || strings.Contains(text, "::") || strings.Contains(text, "\v") { // no token of a valid filter
			return
		}
		for text != "" {
			kind, length := sqllex.Filter.First(text)
			if kind == sqllex.Unclosed {
				return
			}
			groups := reference.FindStringSubmatch(text)
			require.Equal(t, groups[0], text[:length])
			for i, each := range kinds {
				require.Equal(t, each == kind, groups[i+1] != "", text)
			}
			text = text[length:]
		}
	})
}

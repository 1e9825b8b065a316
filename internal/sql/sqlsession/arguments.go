package sqlsession

import (
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/format/sqllex"
)

// maxArgumentDepth bounds the parentheses and casts around an argument.
const maxArgumentDepth = 4

// argument is a parameter or a constant as drivers write them: with a cast, in parentheses, or as an array.
type argument struct {
	number   int // the index of the parameter, or -1 for a constant
	constant string
	cast     uint32 // 0 for none
}

func (a argument) isParameter() bool { return a.number >= 0 }

func (a argument) value(parameters []pgtypes.Value) pgtypes.Value {
	if a.isParameter() {
		return parameters[a.number]
	}
	return pgtypes.Value{Text: a.constant}
}

// fits reports whether the argument can stand for a value of a type, if that holds it exactly. declared has the types of the parameters.
func (a argument) fits(oid uint32, declared []uint32) bool {
	var given uint32
	if a.isParameter() {
		given = declared[a.number]
	}
	if a.cast == 0 {
		return pgtypes.Comparable(given, oid)
	}
	if a.cast == pgtype.TextOID || a.cast == pgtype.VarcharOID { // unlike a value of text, this is no way to write any type
		return oid == pgtype.TextOID && pgtypes.Comparable(given, oid)
	}
	return pgtypes.Comparable(given, a.cast) && pgtypes.Comparable(a.cast, oid)
}

// plainQuery is a query in the syntax of the server's own selections.
type plainQuery struct {
	tokens tokens
	// arguments has the value of each ?. counts are the parameters of LIMIT and OFFSET, whose values are in the tokens.
	arguments, counts []argument
}

// plainQueryOf takes no values for a query that is only described.
func plainQueryOf(t tokens, values []pgtypes.Value) (q plainQuery) {
	for len(t) > 0 {
		before, gap := q.tokens.At(len(q.tokens)-1), t[0].Gap
		if rest := t; rest.Take("in", "(", "select", "unnest", "(") {
			if a, ok := takeArgument(&rest, 0); ok && rest.Take(")", ")") {
				q.tokens = append(q.tokens, token{Text: " = any(?)"})
				q.arguments = append(q.arguments, a)
				t = rest
				continue
			}
		}
		isCount := slices.ContainsFunc([]string{"limit", "offset", "first", "next"}, before.Is)
		isArray := before.Is("(") && q.tokens.At(len(q.tokens)-2).Is("any")
		opensList := t[0].Is("(") && before.Kind != sqllex.Symbol && !isCount
		rest := t
		a, ok := takeArgument(&rest, 0)
		last := t.At(len(t) - len(rest) - 1)
		isPlainConstant := last.Kind == sqllex.Number || (last.Kind == sqllex.String && !isArray)
		switch {
		case !ok || opensList || isPlainConstant:
			q.tokens = append(q.tokens, t.Next())
			continue
		case isCount:
			q.tokens = append(q.tokens, countToken(a, values))
			q.counts = append(q.counts, a)
		default:
			q.tokens = append(q.tokens, token{Text: "?", Gap: gap})
			q.arguments = append(q.arguments, a)
		}
		t = rest
	}
	return q
}

// countToken returns the value of LIMIT or OFFSET. Unless that is a whole number, the token makes the selection invalid.
func countToken(a argument, values []pgtypes.Value) token {
	text := "1"
	if !a.isParameter() || a.number < len(values) {
		text = a.value(values).Text
	}
	if !isDigits(text) {
		text = "?"
	}
	return token{Kind: sqllex.Number, Text: text, Gap: " "}
}

func isDigits(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

// takeArgument reads an argument whose casts keep its value. After false, t has lost any number of tokens.
func takeArgument(t *tokens, depth int) (a argument, ok bool) {
	switch first := t.At(0); {
	case depth > maxArgumentDepth:
		return a, false
	case first.Kind == sqllex.Parameter:
		a.number = t.Next().Number()
		ok = true
	case first.Kind == sqllex.String:
		a = argument{number: -1, constant: t.Next().Value()}
		ok = true
	case isDigits(first.Text):
		a = argument{number: -1, constant: t.Next().Text, cast: pgtype.Int8OID}
		ok = true
	case first.Is("-") && isDigits(t.At(1).Text):
		t.Next()
		a = argument{number: -1, constant: "-" + t.Next().Text, cast: pgtype.Int8OID}
		ok = true
	case t.Take("("):
		a, ok = takeArgument(t, depth+1)
		ok = ok && t.Take(")")
	case t.Take("cast", "("):
		a, ok = takeArgument(t, depth+1)
		ok = ok && t.Take("as") && a.takeType(t) && t.Take(")")
	case t.Take("array", "["):
		a, ok = takeArray(t, depth)
	}
	for ok && t.Take("::") {
		ok = a.takeType(t)
	}
	return a, ok
}

// takeType reads the type of a cast, and reports false if that is unknown, or may change the value.
func (a *argument) takeType(t *tokens) bool {
	oid, length := typeAt(*t)
	*t = (*t)[length:]
	keepsValue := oid != 0 && pgtypes.Comparable(a.cast, oid)
	a.cast = oid
	return keepsValue
}

// takeArray reads the constants and the closing bracket of ARRAY[...]. They must have one type.
func takeArray(t *tokens, depth int) (_ argument, ok bool) {
	var elements []string
	var cast uint32
	for !t.Take("]") {
		if len(elements) > 0 && !t.Take(",") {
			return argument{}, false
		}
		element, ok := takeArgument(t, depth+1)
		isArray := element.cast == pgtypes.ArrayOf(element.cast)
		if !ok || element.isParameter() || isArray || (len(elements) > 0 && element.cast != cast) {
			return argument{}, false
		}
		elements = append(elements, element.constant)
		cast = element.cast
	}
	return argument{number: -1, constant: pgtypes.ArrayText(elements), cast: pgtypes.ArrayOf(cast)}, true
}

package sqlsession

import (
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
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
	// arguments has one for each ?. counts are the parameters of LIMIT and OFFSET, whose values are in the tokens.
	arguments, counts []argument
}

// plainQueryOf takes no values for a query that is only described.
func plainQueryOf(t tokens, values []pgtypes.Value) (q plainQuery) {
	for len(t) > 0 {
		before, gap := q.tokens.at(len(q.tokens)-1), t[0].gap
		if rest := t; rest.take("in", "(", "select", "unnest", "(") {
			if a, ok := rest.takeArgument(0); ok && rest.take(")", ")") {
				q.tokens = append(q.tokens, token{text: " = any(?)"})
				q.arguments = append(q.arguments, a)
				t = rest
				continue
			}
		}
		isCount := slices.ContainsFunc([]string{"limit", "offset", "first", "next"}, before.is)
		isArray := before.is("(") && q.tokens.at(len(q.tokens)-2).is("any")
		opensList := t[0].is("(") && before.kind != symbolToken && !isCount
		rest := t
		a, ok := rest.takeArgument(0)
		last := t.at(len(t) - len(rest) - 1)
		isPlainConstant := last.kind == numberToken || (last.kind == stringToken && !isArray)
		switch {
		case !ok || opensList || isPlainConstant:
			q.tokens = append(q.tokens, t.next())
			continue
		case isCount:
			q.tokens = append(q.tokens, countToken(a, values))
			q.counts = append(q.counts, a)
		default:
			q.tokens = append(q.tokens, token{text: "?", gap: gap})
			q.arguments = append(q.arguments, a)
		}
		t = rest
	}
	return q
}

// countToken returns one that no selection has, unless the value is a whole number.
func countToken(a argument, values []pgtypes.Value) token {
	text := "1"
	if !a.isParameter() || a.number < len(values) {
		text = a.value(values).Text
	}
	if !isDigits(text) {
		text = "?"
	}
	return token{kind: numberToken, text: text, gap: " "}
}

func isDigits(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

// takeArgument reads an argument whose casts keep its value. After false, t has lost any number of tokens.
func (t *tokens) takeArgument(depth int) (a argument, ok bool) {
	switch first := t.at(0); {
	case depth > maxArgumentDepth:
		return a, false
	case first.kind == parameterToken:
		a.number = t.next().number()
		ok = true
	case first.kind == stringToken:
		a = argument{number: -1, constant: t.next().value()}
		ok = true
	case isDigits(first.text):
		a = argument{number: -1, constant: t.next().text, cast: pgtype.Int8OID}
		ok = true
	case first.is("-") && isDigits(t.at(1).text):
		t.next()
		a = argument{number: -1, constant: "-" + t.next().text, cast: pgtype.Int8OID}
		ok = true
	case t.take("("):
		a, ok = t.takeArgument(depth + 1)
		ok = ok && t.take(")")
	case t.take("cast", "("):
		a, ok = t.takeArgument(depth + 1)
		ok = ok && t.take("as") && a.takeType(t) && t.take(")")
	case t.take("array", "["):
		a, ok = t.takeArray(depth)
	}
	for ok && t.take("::") {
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
func (t *tokens) takeArray(depth int) (_ argument, ok bool) {
	var elements []string
	var cast uint32
	for !t.take("]") {
		if len(elements) > 0 && !t.take(",") {
			return argument{}, false
		}
		element, ok := t.takeArgument(depth + 1)
		isArray := element.cast == pgtypes.ArrayOf(element.cast)
		if !ok || element.isParameter() || isArray || (len(elements) > 0 && element.cast != cast) {
			return argument{}, false
		}
		elements = append(elements, element.constant)
		cast = element.cast
	}
	return argument{number: -1, constant: pgtypes.ArrayText(elements), cast: pgtypes.ArrayOf(cast)}, true
}

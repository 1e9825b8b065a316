package pgserver

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidemark-io/tidemark/internal/sql/pgtypes"
)

// maxBoundBytes bounds a statement with the values of its parameters.
const maxBoundBytes = 4 << 20

var errTooLong = errorf("54000", "the statement has more than %d bytes with the values of its parameters", maxBoundBytes)

// castAt returns the type and the length of a cast that begins t, or zeros if there is none to a type of package pgtypes. One with a
// precision does not count, since it changes a value.
func castAt(t tokens) (oid uint32, length int) {
	rest := t
	if !rest.take("::") {
		return 0, 0
	}
	rest.take("pg_catalog", ".")
	name := rest.next().value()
	for _, words := range [][]string{{"precision"}, {"varying"}, {"with", "time", "zone"}, {"without", "time", "zone"}} {
		if rest.take(words...) {
			name += " " + strings.Join(words, " ")
		}
	}
	oid = pgtypes.Named(name)
	if oid == 0 || oid == pgtype.QCharOID || rest.begins("(") {
		return 0, 0
	}
	if rest.take("[", "]") {
		oid = pgtypes.ArrayOf(oid)
	}
	if rest.begins("[") {
		return 0, 0
	}
	return oid, len(t) - len(rest)
}

// quantifierAt recognizes = ANY (x) and <> ALL (x), where x is one token. It returns the operator IN or NOT IN, and the index of x.
func quantifierAt(t tokens, at int) (operator string, operand int) {
	before, rest := t.at(at-1), t[at:]
	switch {
	case rest.begins("=", "any", "(") && !before.is("<") && !before.is(">") && !before.is("!"):
		operator, operand = " IN ", at+3
	case rest.begins("<", ">", "all", "("), rest.begins("!", "=", "all", "("):
		operator, operand = " NOT IN ", at+4
	}
	if operator == "" || !t.at(operand+1).is(")") {
		return "", 0
	}
	return operator, operand
}

// rendering writes a statement for DuckDB. Parameters become constants, because DuckDB streams a result only without parameters.
// So do the constants that DuckDB would refuse or misread: PostgreSQL's arrays in braces, and its bytea.
type rendering struct {
	// values has those of the parameters. Without them, typed parameters become nulls, and the others are numbered anew.
	values []pgtypes.Value
	types  []uint32
	// untyped gets the index of each parameter that stays, and whether it stands for an array of what its place takes.
	untyped []int
	isArray []bool
}

func (r *rendering) render(t tokens) (string, error) {
	var text strings.Builder
	for i := 0; i < len(t); {
		replacement, length, err := r.replace(t, i)
		if err != nil {
			return "", err
		}
		text.WriteString(t[i].gap)
		text.WriteString(replacement)
		if text.Len() > maxBoundBytes {
			return "", errTooLong
		}
		i += length
	}
	return text.String(), nil
}

// replace returns the text for some tokens from an index on, and their number.
func (r *rendering) replace(t tokens, at int) (text string, length int, err error) {
	if operator, operand := quantifierAt(t, at); operator != "" {
		if list, err := r.list(t[operand]); list != "" || err != nil {
			return operator + list, operand + 2 - at, err
		}
	}
	oid, cast := castAt(t[at+1:])
	switch each := t[at]; {
	case each.kind == parameterToken:
		if oid != r.types[each.number()] {
			cast = 0
		}
		text, err = r.parameter(each.number())
		if cast > 0 && isText(oid) {
			text += "::VARCHAR"
		}
		return " (" + text + ") ", 1 + cast, err
	case each.kind == stringToken && isPostgresConstant(each, oid):
		text, err = pgtypes.Value{OID: oid, Text: each.value()}.Constant()
		return " (" + text + ") ", 1 + cast, err
	}
	return t[at].text, 1, nil
}

func isText(oid uint32) bool {
	return oid == pgtype.TextOID || oid == pgtype.VarcharOID || oid == pgtype.BPCharOID || oid == pgtype.NameOID
}

// isPostgresConstant reports whether a string with a cast is an array in braces, or bytes in the hex format.
func isPostgresConstant(t token, oid uint32) bool {
	if oid == 0 || (t.text[0] != '\'' && strings.Contains(strings.ReplaceAll(t.text, `\\`, ""), `\`)) { // value knows few escapes
		return false
	}
	if oid == pgtype.ByteaOID {
		return strings.HasPrefix(t.value(), `\x`) && strings.Count(t.value(), `\`) == 1 && len(t.value())%2 == 0
	}
	return oid == pgtypes.ArrayOf(oid) && strings.HasPrefix(t.value(), "{")
}

func (r *rendering) parameter(n int) (string, error) {
	switch {
	case r.values != nil:
		v := r.values[n]
		v.OID = cmp.Or(v.OID, r.types[n])
		return v.Constant()
	case r.types[n] == 0:
		return r.keep(n, false), nil
	case isText(r.types[n]):
		return "NULL::VARCHAR", nil
	}
	return pgtypes.Value{OID: r.types[n], IsNull: true}.Constant()
}

func (r *rendering) keep(n int, isArray bool) string {
	r.untyped = append(r.untyped, n)
	r.isArray = append(r.isArray, isArray)
	return "$" + strconv.Itoa(len(r.untyped))
}

// list returns the operand of IN for an array without a type, or else nothing.
func (r *rendering) list(t token) (string, error) {
	text := t.value()
	switch {
	case t.kind == stringToken && strings.HasPrefix(t.text, "'{"):
	case t.kind != parameterToken || r.types[t.number()] != 0:
		return "", nil
	case r.values == nil:
		return "(" + r.keep(t.number(), true) + ")", nil
	case r.values[t.number()].IsNull:
		return "(NULL)", nil
	default:
		text = r.values[t.number()].Text
	}
	elements, err := pgtypes.Elements(text, 0)
	if len(elements) == 0 {
		return "(SELECT NULL WHERE false)", err
	}
	constants := make([]string, len(elements))
	for i, element := range elements {
		constants[i], _ = element.Constant() // text cannot fail
	}
	return "(" + strings.Join(constants, ", ") + ")", nil
}

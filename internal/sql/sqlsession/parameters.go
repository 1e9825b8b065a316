package sqlsession

import (
	"cmp"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/format/sqllex"
)

// maxBoundBytes bounds a statement with the values of its parameters.
const maxBoundBytes = 4 << 20

var errTooLong = Errorf("54000", "the statement has more than %d bytes with the values of its parameters", maxBoundBytes)

// castAt returns the type and the length of a cast that begins t, or zeros if there is none to a type of package pgtypes. One with a
// precision does not count, since it changes a value.
func castAt(t tokens) (oid uint32, length int) {
	if !t.Take("::") {
		return 0, 0
	}
	oid, length = typeAt(t)
	if oid == 0 {
		return 0, 0
	}
	return oid, 1 + length
}

// typeAt is [castAt] for the name of the type.
func typeAt(t tokens) (oid uint32, length int) {
	rest := t
	rest.Take("pg_catalog", ".")
	name := rest.Next().Value()
	for _, words := range [][]string{{"precision"}, {"varying"}, {"with", "time", "zone"}, {"without", "time", "zone"}} {
		if rest.Take(words...) {
			name += " " + strings.Join(words, " ")
		}
	}
	oid = pgtypes.Named(name)
	if oid == 0 || oid == pgtype.QCharOID || rest.Begins("(") {
		return 0, 0
	}
	if rest.Take("[", "]") {
		oid = pgtypes.ArrayOf(oid)
	}
	if rest.Begins("[") {
		return 0, 0
	}
	return oid, len(t) - len(rest)
}

func isText(oid uint32) bool {
	return oid == pgtype.TextOID || oid == pgtype.VarcharOID || oid == pgtype.BPCharOID || oid == pgtype.NameOID
}

// describedParameter is what a worker is told of a parameter that has no value yet.
type describedParameter struct {
	// Type is DuckDB's, or empty if the worker is to infer it.
	Type string `json:"type"`
}

// boundParameter is what a worker is told of a parameter with its value.
type boundParameter struct {
	// Type is DuckDB's, or empty if the value takes the type of its place in the statement.
	Type       string  `json:"type"`
	Text       *string `json:"text"` // nil for a null
	IsInferred bool    `json:"is_inferred"`
	OID        uint32  `json:"oid"`
}

func describedParameters(types []uint32) []any {
	parameters := make([]any, len(types))
	for i, oid := range types {
		kind := pgtypes.InDuckDB(oid)
		if isText(oid) || oid == pgtype.QCharOID {
			kind = "VARCHAR"
		}
		parameters[i] = describedParameter{Type: kind}
	}
	return parameters
}

// boundParameters fails if the statement would be too long once the worker has put the values into it.
func boundParameters(t tokens, types []uint32, values []pgtypes.Value) ([]any, error) {
	size := 0
	for _, each := range t {
		size += len(each.Text)
		if each.Kind != sqllex.Parameter {
			continue
		}
		if each.Number() >= len(values) {
			return nil, Errorf("42P02", "there is no parameter %.20s", each.Text)
		}
		size += len(values[each.Number()].Text)
	}
	if size > maxBoundBytes {
		return nil, errTooLong
	}
	parameters := make([]any, len(values))
	for i, v := range values {
		parameter := boundParameter{Type: pgtypes.InDuckDB(cmp.Or(v.OID, types[i])), IsInferred: v.IsInferred, OID: v.OID}
		if !v.IsNull {
			parameter.Text = &v.Text
		}
		parameters[i] = parameter
	}
	return parameters, nil
}

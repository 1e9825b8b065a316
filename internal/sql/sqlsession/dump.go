package sqlsession

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
)

// dumpResult returns the result of the two queries in a dump of PostgreSQL, so that loading one needs no worker. It is nil for others.
// Both give their second argument.
func dumpResult(t tokens) arrow.RecordBatch {
	if !t.Take("select", "pg_catalog", ".") || (!t.Begins("set_config", "(") && !t.Begins("setval", "(")) {
		return nil
	}
	function := t.Next().Value()
	t.Next()
	if t.Next().Kind != sqllex.String || !t.Take(",") {
		return nil
	}
	var sign string
	if t.Take("-") {
		sign = "-"
	}
	value := t.Next()
	isLast := len(t) == 3 && (t.Begins(",", "true", ")") || t.Begins(",", "false", ")"))
	if !isLast || (value.Kind != sqllex.String && value.Kind != sqllex.Number) {
		return nil
	}
	return textBatch([]string{function}, []string{sign + value.Value()})
}

// withoutDataClause removes WITH [NO] DATA from CREATE MATERIALIZED VIEW. A dump fills its views later, and ours are always filled.
func (c *Session) withoutDataClause(t tokens) tokens {
	if !t.Begins("create", "materialized", "view") {
		return t
	}
	switch {
	case t[len(t)-3:].Begins("with", "no", "data"):
		c.warn("01000", "WITH NO DATA has no effect: the view is filled, and kept current")
		return slices.Clip(t[:len(t)-3])
	case t[len(t)-2:].Begins("with", "data"):
		return slices.Clip(t[:len(t)-2])
	}
	return t
}

package sqlsession

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// dumpResult returns that of the two queries in a dump of PostgreSQL, so that loading one needs no worker. It is nil for others.
// Both give their second argument.
func dumpResult(t tokens) arrow.RecordBatch {
	if !t.take("select", "pg_catalog", ".") || (!t.begins("set_config", "(") && !t.begins("setval", "(")) {
		return nil
	}
	function := t.next().value()
	t.next()
	if t.next().kind != stringToken || !t.take(",") {
		return nil
	}
	var sign string
	if t.take("-") {
		sign = "-"
	}
	value := t.next()
	isLast := len(t) == 3 && (t.begins(",", "true", ")") || t.begins(",", "false", ")"))
	if !isLast || (value.kind != stringToken && value.kind != numberToken) {
		return nil
	}
	return textBatch([]string{function}, []string{sign + value.value()})
}

// withoutDataClause removes WITH [NO] DATA from CREATE MATERIALIZED VIEW. A dump fills its views later, and ours are always filled.
func (c *session) withoutDataClause(t tokens) tokens {
	if !t.begins("create", "materialized", "view") {
		return t
	}
	switch {
	case t[len(t)-3:].begins("with", "no", "data"):
		c.warn("01000", "WITH NO DATA has no effect: the view is filled, and kept current")
		return slices.Clip(t[:len(t)-3])
	case t[len(t)-2:].begins("with", "data"):
		return slices.Clip(t[:len(t)-2])
	}
	return t
}

package sqlsession

import "slices"

var errRowLocks = errorf("0A000", "FOR UPDATE and FOR SHARE cannot lock rows for a transaction block; use autocommit, "+
	"and make the UPDATE depend on the values that you have read")

// withoutRowLocks removes FOR UPDATE and its like from a query, but not from subqueries. Outside a transaction block, such locks
// would end with the statement.
func withoutRowLocks(t tokens) (_ tokens, hadLocks bool) {
	if !t.begins("select") && !t.begins("(") && (!t.begins("with") || t.writes()) {
		return t, false
	}
	for {
		at := t.indexOutside("for")
		if at < 0 {
			return t, hadLocks
		}
		rest := t[at+1:]
		if !rest.take("update") && !rest.take("no", "key", "update") && !rest.take("share") && !rest.take("key", "share") {
			return t, hadLocks
		}
		for hasName := rest.take("of"); hasName; hasName = rest.take(",") {
			rest.next()
		}
		if !rest.take("nowait") {
			rest.take("skip", "locked")
		}
		t = slices.Concat(t[:at], rest)
		hadLocks = true
	}
}

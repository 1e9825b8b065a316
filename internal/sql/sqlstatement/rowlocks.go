package sqlstatement

import "slices"

// withoutRowLocks removes FOR UPDATE and its like from a query, but not from subqueries. Outside a transaction block, such locks
// would end with the statement.
func withoutRowLocks(t Tokens) (_ Tokens, hadLocks bool) {
	if !t.Begins("select") && !t.Begins("(") && (!t.Begins("with") || t.writes()) {
		return t, false
	}
	for {
		at := t.IndexOutside("for")
		if at < 0 {
			return t, hadLocks
		}
		rest := t[at+1:]
		if !rest.Take("update") && !rest.Take("no", "key", "update") && !rest.Take("share") && !rest.Take("key", "share") {
			return t, hadLocks
		}
		for hasName := rest.Take("of"); hasName; hasName = rest.Take(",") {
			rest.Next()
		}
		if !rest.Take("nowait") {
			rest.Take("skip", "locked")
		}
		t = slices.Concat(t[:at], rest)
		hadLocks = true
	}
}

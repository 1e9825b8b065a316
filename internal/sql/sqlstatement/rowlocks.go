package sqlstatement

// withoutRowLocks removes FOR UPDATE and its like from a query or a change of rows, and from their subqueries. Outside a transaction
// block, such locks would end with the statement, and a change runs again if another has changed its rows meanwhile.
func withoutRowLocks(t Tokens) (kept Tokens, hadLocks bool) {
	if !t.Begins("select") && !t.Begins("(") && !t.Begins("with") && t.changeVerb() == "" {
		return t, false
	}
	// Each open parenthesis tells whether a query begins there. In the others, FOR belongs to a function such as substring.
	hasQuery := []bool{true}
	copied := 0 // the tokens of t that were moved to kept, or left out
	for at := 0; at < len(t); at++ {
		rest := t[at+1:]
		switch {
		case t[at].Is("("):
			hasQuery = append(hasQuery, rest.Begins("select") || rest.Begins("with") || rest.Begins("(", "select"))
		case t[at].Is(")") && len(hasQuery) > 1:
			hasQuery = hasQuery[:len(hasQuery)-1]
		case t[at].Is("for") && hasQuery[len(hasQuery)-1] && !t.At(at-1).Is(".") && rest.takeRowLock():
			kept = append(kept, t[copied:at]...)
			copied = len(t) - len(rest)
			at = copied - 1
		}
	}
	if copied == 0 {
		return t, false
	}
	return append(kept, t[copied:]...), true
}

// takeRowLock removes what follows FOR, if that is a locking clause.
func (t *Tokens) takeRowLock() bool {
	if !t.Take("update") && !t.Take("no", "key", "update") && !t.Take("share") && !t.Take("key", "share") {
		return false
	}
	for hasName := t.Take("of"); hasName; hasName = t.Take(",") {
		t.Next()
	}
	if !t.Take("nowait") {
		t.Take("skip", "locked")
	}
	return true
}

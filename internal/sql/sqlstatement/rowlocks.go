package sqlstatement

import "github.com/tidemark-io/tidemark/internal/sql/sqltoken"

// withoutRowLocks removes FOR UPDATE and its like from a query or a change of rows, and from their subqueries. Outside a transaction
// block, such locks would end with the statement, and a change runs again if another has changed its rows meanwhile.
// locking has the query before each such clause, without what that has in parentheses.
func withoutRowLocks(t sqltoken.Tokens) (kept sqltoken.Tokens, locking []sqltoken.Tokens) {
	if !t.Begins("select") && !t.Begins("(") && !t.Begins("with") && changeVerb(t) == "" {
		return t, nil
	}
	starts := []int{0} // of the statement, and after each open parenthesis
	lastStart := -1
	copied := 0 // the tokens of t that were moved to kept, or left out
	for at := 0; at < len(t); at++ {
		rest := t[at+1:]
		start := starts[len(starts)-1]
		switch {
		case t[at].Is("("):
			starts = append(starts, at+1)
		case t[at].Is(")") && len(starts) > 1:
			starts = starts[:len(starts)-1]
		case t[at].Is("for") && (start == 0 || beginsQuery(t[start:])) && !t.At(at-1).Is(".") && takeRowLock(&rest):
			if start != lastStart { // a query may have several clauses
				locking = append(locking, outermost(t[start:at]))
			}
			lastStart = start
			kept = append(kept, t[copied:at]...)
			copied = len(t) - len(rest)
			at = copied - 1
		}
	}
	if copied == 0 {
		return t, nil
	}
	return append(kept, t[copied:]...), locking
}

// beginsQuery takes what follows an open parenthesis. In other parentheses, FOR belongs to a function such as substring.
func beginsQuery(t sqltoken.Tokens) bool {
	return t.Begins("select") || t.Begins("with") || t.Begins("(", "select")
}

// outermost returns the tokens outside parentheses.
func outermost(t sqltoken.Tokens) (outside sqltoken.Tokens) {
	depth := 0
	for _, each := range t {
		switch {
		case each.Is("("):
			depth++
		case each.Is(")"):
			depth--
		case depth == 0:
			outside = append(outside, each)
		}
	}
	return outside
}

// takeRowLock removes what follows FOR, if that is a locking clause.
func takeRowLock(t *sqltoken.Tokens) bool {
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

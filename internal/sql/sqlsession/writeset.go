package sqlsession

import (
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/sql/sqlstatement"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// writeKind says when a write takes effect, and what may share its transaction.
type writeKind uint8

const (
	noWrite writeKind = iota
	// These three take effect at once.
	skippedWrite   // such as COMMENT, which only warns
	temporaryWrite // to a temporary table
	creation       // of something new

	joinableRows // INSERT, COPY, and UPDATE or DELETE with constants by the primary key
	soleRows     // any other UPDATE, DELETE or MERGE
	truncation
	alteration // also CREATE OR REPLACE and REFRESH
	removal    // DROP
)

func (k writeKind) waitsForCommit() bool { return k >= joinableRows }

// isDefinition reports whether such a statement runs only at the commit.
func (k writeKind) isDefinition() bool { return k >= truncation }

// changesCatalog reports whether it may change what any name means.
func (k writeKind) changesCatalog() bool { return k >= alteration }

// kindOf takes any statement of a session that has these temporary tables.
func (names temporaryNames) kindOf(st *sqlstatement.Statement) writeKind {
	switch {
	case !st.Writes:
		return noWrite
	case st.Direct.IsSkipped():
		return skippedWrite
	case names.hasTarget(st):
		return temporaryWrite
	case st.Change == "insert" || st.Verb == "copy" || st.Direct.ChangesRows():
		return joinableRows
	case st.Change != "":
		return soleRows
	case st.Verb == "truncate":
		return truncation
	case st.Verb == "drop":
		return removal
	case st.Verb == "create" && !st.Tokens.Begins("create", "or"):
		return creation
	}
	return alteration
}

// writeSet is what a transaction has written, as far as the texts of its statements tell. The zero value is empty.
type writeSet struct {
	// kind and target describe the first write that waits for the commit.
	kind       writeKind
	target     tableName
	hasCreated bool
	// definition is that write, if it runs only at the commit.
	definition tokens
}

var errBesideDefinition = Errorf("25001", "DROP cannot share a transaction, query or batch with another change, and no change can follow "+
	"ALTER or CREATE OR REPLACE, since a failure could not undo both. "+sqlwrite.AutocommitAdvice)

var errAfterDefinition = Errorf("25001", "TRUNCATE, DROP, ALTER and CREATE OR REPLACE run at the commit, so their transaction, query or batch "+
	"cannot go on to create or change a table that they name. "+sqlwrite.AutocommitAdvice)

// definitionNames reports whether the waiting definition may mean a table, whose change at once would then come before it.
func (s *writeSet) definitionNames(name tableName) bool {
	return slices.ContainsFunc(s.definition, func(each token) bool { return each.IsName() && strings.EqualFold(each.Value(), name.table) })
}

// add fails if a write does not fit the others. Whether two names mean the same table is left to [sqlwrite.Transaction].
func (s *writeSet) add(kind writeKind, st *sqlstatement.Statement) error {
	switch {
	case (kind == temporaryWrite || kind == creation) && s.definitionNames(targetOf(st)):
		return errAfterDefinition
	case kind < creation:
	case s.kind.changesCatalog(), kind == removal && (s.hasCreated || s.kind != noWrite):
		return errBesideDefinition
	case kind == creation:
		s.hasCreated = true
	case s.kind == noWrite:
		s.kind = kind
		s.target = targetOf(st)
		if kind.isDefinition() {
			s.definition = st.Tokens
		}
	case s.kind != joinableRows || kind != joinableRows || !strings.EqualFold(s.target.table, targetOf(st).table):
		return sqlwrite.ErrSecondWrite
	}
	return nil
}

// isNamedIn reports whether a query reads the target under the same name.
func (s *writeSet) isNamedIn(t tokens) bool {
	return s.target.table != "" && slices.Contains(namesRead(t), s.target) && !t.Begins("with") // which may give the name to a subquery
}

// locksOnlyItsTarget reports whether each FOR UPDATE of a write, if it has any, is on the table whose rows it changes. Only then does the
// check of those rows at the commit stand in for the locks, so that two clients cannot claim the same job.
func locksOnlyItsTarget(st *sqlstatement.Statement) bool {
	for _, query := range st.LockingQueries {
		isTarget := func(name tableName) bool { return strings.EqualFold(name.table, targetOf(st).table) }
		if st.Change == "insert" || !slices.ContainsFunc(namesRead(query), isTarget) {
			return false
		}
	}
	return true
}

// targetOf returns the one table that a write changes or creates, or else the zero value.
func targetOf(st *sqlstatement.Statement) (target tableName) {
	target.schema, target.table = st.Direct.Target()
	if target.table != "" {
		return target
	}
	t := st.Tokens
	if t.Begins("with") {
		t = t[max(t.IndexOutside(st.Change), 0):]
	}
	verb := t.Next().Value()
	hasOthers := (verb == "truncate" || verb == "drop") && t.FindOutside(",") != ""
	hasOthers = hasOthers || (verb == "alter" && t.FindOutside("replace") != "")
	if hasOthers || (slices.Contains([]string{"create", "alter", "drop"}, verb) && !t.Begins("table")) {
		return target
	}
	for _, word := range []string{"into", "from", "table"} {
		t.Take(word)
	}
	if !t.Take("if", "exists") {
		t.Take("if", "not", "exists")
	}
	t.Take("only")
	return nameAt(t)
}

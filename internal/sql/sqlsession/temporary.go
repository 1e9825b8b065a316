package sqlsession

import (
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/sql/sqlstatement"
	"github.com/tidemark-io/tidemark/internal/sql/sqltoken"
)

// withTemporaryDatabase puts the session's own database in the place of pg_temp, and of TEMPORARY in CREATE TABLE.
// It returns nil if a statement has neither.
func (c *Session) withTemporaryDatabase(t tokens) (tokens, error) {
	t, err := withoutTemporaryKeyword(t)
	if err != nil {
		return nil, err
	}
	if name := t; slices.Contains(c.settings.searchPath, "pg_temp") && name.Take("create", "table") {
		name.Take("if", "not", "exists")
		if !name.At(1).Is(".") {
			return nil, Errorf("3F000", "search_path has no schema to create the table in; name one, or write CREATE TEMPORARY TABLE")
		}
	}
	var rewritten tokens
	for i, each := range t {
		if !t.At(i+1).Is(".") || !each.IsName() || each.Value() != "pg_temp" {
			continue
		}
		if c.temporary == nil {
			if c.temporary, err = c.o.SQL.Writes().OpenTemporary(c.identity); err != nil {
				return nil, err
			}
		}
		t[i] = token{Kind: sqllex.Quoted, Text: sqltoken.QuoteName(c.temporary.Database), Gap: each.Gap + " "}
		rewritten = t
	}
	return rewritten, nil
}

// withoutTemporaryKeyword turns CREATE TEMPORARY TABLE t into CREATE TABLE pg_temp.t.
func withoutTemporaryKeyword(t tokens) (tokens, error) {
	rest := t
	if !rest.Take("create") {
		return t, nil
	}
	if !rest.Take("global") {
		rest.Take("local")
	}
	if !rest.Begins("temp", "table") && !rest.Begins("temporary", "table") {
		return t, nil
	}
	head := rest[1:]
	rest = rest[2:]
	rest.Take("if", "not", "exists")
	head = head[:len(head)-len(rest)]
	if !rest.At(1).Is(".") {
		rest = slices.Concat(tokens{{Kind: sqllex.Word, Text: "pg_temp"}, {Text: "."}}, rest)
	} else if rest[0].Value() != "pg_temp" {
		return nil, Errorf("42P16", "a temporary table cannot be created in another schema")
	}
	for i := range rest {
		if rest[i:].Begins("on", "commit", "preserve", "rows") {
			return slices.Concat(t[:1], head, rest[:i], rest[i+4:]), nil
		}
		if rest[i:].Begins("on", "commit", "drop") || rest[i:].Begins("on", "commit", "delete") {
			return nil, Errorf("0A000", "ON COMMIT is not supported, since a temporary table lasts for its session")
		}
	}
	return slices.Concat(t[:1], head, rest), nil
}

// caller returns the session with which statements run.
func (c *Session) caller() *auth.Session {
	if c.temporary == nil {
		return c.identity
	}
	return c.temporary.Owner
}

func (c *Session) temporaryNames() temporaryNames {
	if c.temporary == nil {
		return nil
	}
	return c.temporary.Names()
}

// dropTemporary is for DISCARD.
func (c *Session) dropTemporary() error {
	if len(c.temporaryNames()) == 0 {
		return nil
	}
	if c.tx.kind == explicitBlock {
		if err := c.checkWrite(); err != nil {
			return err
		}
	}
	on := c.newCall()
	defer on.cancel(nil)
	return c.countWrite(0, c.work(on, func() error { return c.temporary.Drop(on.ctx) }))
}

// forgetLookups is for a statement after which a temporary table may hide the table of a prepared one.
func (c *Session) forgetLookups() {
	for _, st := range c.statements {
		st.lookup = nil
	}
}

func createsView(t tokens) bool {
	if !t.Take("create") {
		return false
	}
	t.Take("or", "replace")
	return t.Begins("view") || t.Begins("materialized", "view")
}

// temporaryNames are the names of a session's temporary tables.
type temporaryNames []string

// checkView refuses a view that may read a temporary table, or be in their database. It would outlast them.
func (names temporaryNames) checkView(t tokens) error {
	for i, each := range t {
		isTable := !t.At(i-1).Is(".") && slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, each.Value()) })
		if each.IsName() && (isTable || auth.IsTemporary(each.Value())) {
			return Errorf("0A000", "a view cannot use %.100q, which is temporary", each.Value())
		}
	}
	return nil
}

// after returns the tables that are certain to exist once a statement has succeeded.
func (names temporaryNames) after(t tokens) temporaryNames {
	switch {
	case t.Take("create", "table"):
		t.Take("if", "not", "exists")
		if auth.IsTemporary(t.At(0).Value()) {
			return append(names, t.At(2).Value())
		}
	case t.Begins("discard"), t.Begins("drop", "schema"):
		return nil
	case t.Begins("drop"), t.Begins("alter") && t.FindOutside("rename") != "":
		return slices.DeleteFunc(names, func(name string) bool {
			return slices.ContainsFunc(t, func(each token) bool { return strings.EqualFold(name, each.Value()) })
		})
	}
	return names
}

// hasTarget reports whether a write changes only one of the tables, or creates one.
func (names temporaryNames) hasTarget(st *sqlstatement.Statement) bool {
	target := targetOf(st)
	if target.schema != "" {
		return auth.IsTemporary(target.schema)
	}
	return st.Verb != "create" && slices.Contains(names, target.table)
}

// mayHide reports whether a name may mean one of the tables.
func (names temporaryNames) mayHide(name tableName) bool {
	return name.schema == "" && slices.Contains(names, name.table)
}

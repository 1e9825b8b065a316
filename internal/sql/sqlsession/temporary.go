package sqlsession

import (
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// withTemporaryDatabase puts the session's own database in the place of pg_temp, and of TEMPORARY in CREATE TABLE.
func (c *session) withTemporaryDatabase(t tokens) (tokens, error) {
	t, err := withoutTemporaryKeyword(t)
	if err != nil {
		return nil, err
	}
	if name := t; slices.Contains(c.settings.searchPath, "pg_temp") && name.take("create", "table") {
		name.take("if", "not", "exists")
		if !name.at(1).is(".") {
			return nil, errorf("3F000", "search_path has no schema to create the table in; name one, or write CREATE TEMPORARY TABLE")
		}
	}
	for i, each := range t {
		if !t.at(i+1).is(".") || !each.isName() || each.value() != "pg_temp" {
			continue
		}
		if c.temporary == nil {
			if c.temporary, err = c.server.o.SQL.Writes().OpenTemporary(c.identity); err != nil {
				return nil, err
			}
		}
		t[i] = token{kind: quotedToken, text: quoteName(c.temporary.Database), gap: each.gap + " "}
	}
	return t, nil
}

// withoutTemporaryKeyword turns CREATE TEMPORARY TABLE t into CREATE TABLE pg_temp.t.
func withoutTemporaryKeyword(t tokens) (tokens, error) {
	rest := t
	if !rest.take("create") {
		return t, nil
	}
	if !rest.take("global") {
		rest.take("local")
	}
	if !rest.begins("temp", "table") && !rest.begins("temporary", "table") {
		return t, nil
	}
	head := rest[1:]
	rest = rest[2:]
	rest.take("if", "not", "exists")
	head = head[:len(head)-len(rest)]
	if !rest.at(1).is(".") {
		rest = slices.Concat(tokens{{kind: wordToken, text: "pg_temp"}, {text: "."}}, rest)
	} else if rest[0].value() != "pg_temp" {
		return nil, errorf("42P16", "a temporary table cannot be created in another schema")
	}
	for i := range rest {
		if rest[i:].begins("on", "commit", "preserve", "rows") {
			return slices.Concat(t[:1], head, rest[:i], rest[i+4:]), nil
		}
		if rest[i:].begins("on", "commit", "drop") || rest[i:].begins("on", "commit", "delete") {
			return nil, errorf("0A000", "ON COMMIT is not supported, since there are no transactions; a temporary table lasts for its session")
		}
	}
	return slices.Concat(t[:1], head, rest), nil
}

// caller returns the session with which statements run.
func (c *session) caller() *auth.Session {
	if c.temporary == nil {
		return c.identity
	}
	return c.temporary.Owner
}

func (c *session) temporaryNames() temporaryNames {
	if c.temporary == nil {
		return nil
	}
	return c.temporary.Names()
}

// dropTemporary is for DISCARD.
func (c *session) dropTemporary() error {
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
func (c *session) forgetLookups() {
	for _, st := range c.statements {
		st.lookup = nil
	}
}

func (t tokens) createsView() bool {
	if !t.take("create") {
		return false
	}
	t.take("or", "replace")
	return t.begins("view") || t.begins("materialized", "view")
}

// temporaryNames are those of a session's temporary tables.
type temporaryNames []string

// checkView refuses a view that may read a temporary table, or be in their database. It would outlast them.
func (names temporaryNames) checkView(t tokens) error {
	for i, each := range t {
		isTable := !t.at(i-1).is(".") && slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, each.value()) })
		if each.isName() && (isTable || auth.IsTemporary(each.value())) {
			return errorf("0A000", "a view cannot use %.100q, which is temporary", each.value())
		}
	}
	return nil
}

// after returns the tables that are certain to exist once a statement has succeeded.
func (names temporaryNames) after(t tokens) temporaryNames {
	switch {
	case t.take("create", "table"):
		t.take("if", "not", "exists")
		if auth.IsTemporary(t.at(0).value()) {
			return append(names, t.at(2).value())
		}
	case t.begins("discard"), t.begins("drop", "schema"):
		return nil
	case t.begins("drop"), t.begins("alter") && t.findOutside("rename") != "":
		return slices.DeleteFunc(names, func(name string) bool {
			return slices.ContainsFunc(t, func(each token) bool { return strings.EqualFold(name, each.value()) })
		})
	}
	return names
}

// hasTarget reports whether a statement that changes rows does so only in one of the tables.
func (names temporaryNames) hasTarget(t tokens) bool {
	if t.begins("with") {
		t = t[max(t.indexOutside(t.changeVerb()), 0):]
	}
	if t.next().is("truncate") && t.findOutside(",") != "" {
		return false
	}
	for _, word := range []string{"into", "from", "table", "only"} {
		t.take(word)
	}
	if t.at(1).is(".") {
		return auth.IsTemporary(t[0].value())
	}
	return t.at(0).isName() && slices.Contains(names, t[0].value())
}

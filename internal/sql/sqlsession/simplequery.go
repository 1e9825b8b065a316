package sqlsession

import (
	"context"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/sql/sqltoken"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// Query runs the statements of a simple query, up to the first that fails. They may together be longer than a single one, so it
// reads one at a time.
func (c *Session) Query(text string) error {
	c.activity.run(shownQuery(text))
	c.CloseStatement("")
	count := 0
	for _, err := range sqltoken.Split(text) {
		if err != nil {
			return err
		}
		count++
	}
	if count == 0 { // which has one empty statement
		text = ""
	}
	if count > 1 {
		if err := c.checkStatements(text); err != nil {
			return err
		}
	}
	left := count
	for each := range sqltoken.Split(text) { //nolint:errcheck // the loop above has checked them
		left--
		if count > 1 {
			c.tx.kind = max(c.tx.kind, implicitBlock)
		}
		if err := c.runStatement(each, left <= 0); err != nil {
			return err
		}
	}
	c.ClosePortal("")
	return nil
}

// checkStatements refuses a query before its first statement if a CREATE or ALTER is wrong or unsupported. A loader that
// replaces a table would otherwise drop the old one, and then fail to make the new one.
//
// It also refuses what its text shows not to fit a transaction, so that the tables which it creates first are not left behind.
func (c *Session) checkStatements(query string) error {
	writes := c.tx.writeSet
	temporary := c.temporaryNames()
	isAllowed := c.settings.values[autocommitWrites] == "on"
	for text := range sqltoken.Split(query) { //nolint:errcheck // the caller has checked them
		st, err := c.parse(text)
		if err == nil && (st.Verb == "create" || st.Verb == "alter") {
			err = st.Direct.Mistake()
		}
		switch {
		case err != nil:
		case st.Tokens.Begins("set") && st.Tokens.FindOutside(autocommitWrites) != "":
			isAllowed = isOn.MatchString(strings.ToLower(st.Tokens[len(st.Tokens)-1].Value()))
		case slices.Contains([]string{"commit", "end", "rollback", "abort"}, st.Verb):
			writes = writeSet{}
		case !st.Writes && writes.isNamedIn(st.Tokens) && !temporary.mayHide(writes.target):
			err = sqlwrite.ErrReadOfWritten
		case !isAllowed:
			err = writes.add(temporary.kindOf(st), st)
		}
		if err != nil {
			return withOutcome(ErrorOf(err), "No statement of this query has run")
		}
		temporary = temporary.after(st.Tokens)
	}
	return nil
}

func (c *Session) runStatement(text string, isLast bool) error {
	if c.life.Err() != nil {
		return context.Cause(c.life)
	}
	parsed, err := c.parse(text)
	if err != nil {
		return err
	}
	st, err := newStatement(parsed, nil)
	if err != nil {
		return err
	}
	if len(st.parameters) > 0 {
		return Errorf("42P02", "there is no parameter $%d", len(st.parameters))
	}
	p, err := c.openPortal("", st, nil, nil)
	if err != nil {
		return err
	}
	p.isLast = isLast && c.tx.kind != explicitBlock
	if err := c.describePortal(p, false); err != nil {
		return err
	}
	if err := c.execute(p, 0); err != nil {
		return err
	}
	return c.client.EndStatement()
}

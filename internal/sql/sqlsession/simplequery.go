package sqlsession

import (
	"context"
	"strings"

	"github.com/tidemark-io/tidemark/internal/sql/sqlstatement"
)

// Query runs the statements of a simple query, up to the first that fails. They may together be longer than a single one, so it
// reads one at a time.
func (c *Session) Query(text string) error {
	c.activity.run(shownQuery(text))
	c.CloseStatement("")
	count := 0
	for _, err := range sqlstatement.Split(text) {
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
	for each := range sqlstatement.Split(text) { //nolint:errcheck // the loop above has checked them
		if count > 1 {
			c.tx.kind = max(c.tx.kind, implicitBlock)
		}
		if err := c.runStatement(each); err != nil {
			return err
		}
	}
	c.ClosePortal("")
	return nil
}

// checkStatements refuses a query before its first statement if a CREATE or ALTER is wrong or unsupported. A loader that
// replaces a table would otherwise drop the old one, and then fail to make the new one.
//
// It also refuses several statements that change rows of tables that are not temporary. In PostgreSQL, the failure of one would undo the others.
func (c *Session) checkStatements(query string) error {
	changes := 0
	temporary := c.temporaryNames()
	isAllowed := c.settings.values[autocommitWrites] == "on"
	for text := range sqlstatement.Split(query) { //nolint:errcheck // the caller has checked them
		st, err := c.parse(text)
		if err == nil && (st.Verb == "create" || st.Verb == "alter") {
			err = st.Direct.Mistake()
		}
		if err != nil {
			return withOutcome(ErrorOf(err), "No statement of this query has run")
		}
		t := st.Tokens
		temporary = temporary.after(t)
		if t.Begins("set") && t.FindOutside(autocommitWrites) != "" {
			isAllowed = isOn.MatchString(strings.ToLower(t[len(t)-1].Value()))
		}
		if !isAllowed && (st.Change != "" || t.Begins("truncate") || t.IsCopyFrom()) && !temporary.hasTarget(st) {
			changes++
		}
	}
	if changes < 2 {
		return nil
	}
	return Errorf("25001", "a query cannot have several statements that change rows, since a failure of one could not undo the others; send each by itself, "+
		"or let each take effect at once with SET %s = on, or with the connection option -c %[1]s=on. No statement of this query has run", autocommitWrites)
}

func (c *Session) runStatement(text string) error {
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
	if err := c.describePortal(p, false); err != nil {
		return err
	}
	if err := c.execute(p, 0); err != nil {
		return err
	}
	return c.client.EndStatement()
}

package pgserver

import (
	"slices"
	"strings"
)

// block is a transaction block. It holds no snapshot and changes no table, so it only groups settings and cursors.
type block struct {
	hasFailed bool
	// committed are the settings without those of SET LOCAL.
	committed *settings
	// savepoints begins with the start of the block, which has no name.
	savepoints []savepoint
}

type savepoint struct {
	name                string
	settings, committed *settings
}

const maxSavepoints = 1000

func (c *session) begin(modes tokens) error {
	if c.block != nil {
		c.warn("25001", "there is already a transaction in progress")
		return nil
	}
	c.block = &block{committed: c.settings, savepoints: []savepoint{{settings: c.settings, committed: c.settings}}}
	err := c.setModes(modes, "")
	if err != nil {
		c.endBlock(false)
	}
	return err
}

// setModes reads the modes of a transaction. prefix makes them the default ones.
func (c *session) setModes(t tokens, prefix string) (err error) {
	for len(t) > 0 && err == nil {
		switch {
		case t.take(","), t.take("deferrable"), t.take("not", "deferrable"):
		case t.take("read", "only"):
			err = c.change(prefix+"transaction_read_only", "on", false)
		case t.take("read", "write"):
			err = c.change(prefix+"transaction_read_only", "off", false)
		case t.take("isolation", "level"):
			level := t.next().value()
			if level != "serializable" {
				level += " " + t.next().value()
			}
			err = c.change(prefix+"transaction_isolation", level, false)
		default:
			err = t.unexpected()
		}
	}
	return err
}

// finish runs COMMIT or ROLLBACK, after its first word.
func (c *session) finish(t tokens, commits bool) (tag string, _ error) {
	if !t.take("transaction") {
		t.take("work")
	}
	if !commits && t.take("to") {
		return "ROLLBACK", c.leaveSavepoint(t, true)
	}
	t.take("and", "no", "chain")
	if err := t.end(); err != nil {
		return "", err
	}
	if c.block == nil {
		c.warn("25P01", "there is no transaction in progress")
	} else {
		commits = commits && !c.block.hasFailed
		c.endBlock(commits)
	}
	if commits {
		return "COMMIT", nil
	}
	return "ROLLBACK", nil
}

func (c *session) endBlock(commits bool) {
	c.settings = c.block.savepoints[0].settings
	if commits {
		c.settings = c.block.committed
	}
	c.block = nil
	c.closePortals(func(p *portal) bool { return !p.isHeld })
}

var errNoBlock = errorf("25P01", "savepoints can only be used in transaction blocks")

func (c *session) addSavepoint(t tokens) error {
	switch {
	case len(t) != 1 || !t[0].isName():
		return t.unexpected()
	case c.block == nil:
		return errNoBlock
	case len(c.block.savepoints) > maxSavepoints || len(t[0].text) > maxSettingBytes:
		return errorf("54000", "a transaction has at most %d savepoints, with names of %d bytes", maxSavepoints, maxSettingBytes)
	}
	added := savepoint{name: strings.Clone(t[0].value()), settings: c.settings, committed: c.block.committed}
	c.block.savepoints = append(c.block.savepoints, added)
	return nil
}

// leaveSavepoint runs RELEASE or ROLLBACK TO, after those words.
func (c *session) leaveSavepoint(t tokens, rollsBack bool) error {
	t.take("savepoint")
	if len(t) != 1 {
		return t.unexpected()
	}
	b := c.block
	if b == nil {
		return errNoBlock
	}
	for i, s := range slices.Backward(b.savepoints) {
		if i == 0 || s.name != t[0].value() {
			continue
		}
		b.savepoints = b.savepoints[:i]
		if rollsBack {
			b.savepoints = append(b.savepoints, s)
			b.hasFailed = false
			b.committed = s.committed
			c.settings = s.settings
		}
		return nil
	}
	return errorf("3B001", "savepoint %.100q does not exist", t[0].value())
}

// checkBlock refuses a statement in a block that has failed, unless it can end that.
func (c *session) checkBlock(st *statement) error {
	if c.block == nil || !c.block.hasFailed || slices.Contains([]string{"", "commit", "end", "rollback", "abort"}, st.verb) {
		return nil
	}
	return errAborted
}

// checkWrite refuses a statement that changes a table, if a client could expect to roll it back.
func (c *session) checkWrite() error {
	if c.block != nil {
		return errorf("25001", "a statement that writes cannot run inside a transaction block, since it cannot be rolled back; use autocommit")
	}
	if c.settings.values["default_transaction_read_only"] == "on" {
		return errorf("25006", "cannot write in a read-only session")
	}
	return nil
}

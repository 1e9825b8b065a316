package sqlsession

import (
	"fmt"
	"slices"
	"strings"
)

// transaction groups settings, cursors, reads, and the writes that its [writeSet] admits. A session always has one.
type transaction struct {
	kind      transactionKind
	hasFailed bool
	// committed has the settings without the changes of SET LOCAL.
	committed *settings
	// savepoints begins with the start of the transaction, which has no name.
	savepoints []savepoint
	writeSet   writeSet
	// held is nil unless a write waits for the commit. heldBytes is its memory.
	held      *heldWrite
	heldBytes int
	// writes counts the statements that have changed tables at once, and rows what they have stored or deleted.
	writes, rows int64
	// blockWrites counts the statements after BEGIN that may have changed tables, and hasFailedWrite is set if one of those failed.
	blockWrites    int64
	hasFailedWrite bool
	reads          readSet
}

type transactionKind uint8

const (
	untilSync     transactionKind = iota // or for a query of one statement
	implicitBlock                        // a query with several statements
	explicitBlock                        // after BEGIN
)

type savepoint struct {
	name                string
	settings, committed *settings
	portals             int64 // how many the session had opened
	blockWrites         int64 // how many statements of the block had written
	writeSet            writeSet
	// heldVersion is [heldWrite.version], or -1 if no write was held.
	heldVersion int64
}

const maxSavepoints = 1000

func (c *Session) savepoint(name string) savepoint {
	return savepoint{
		name: name, settings: c.settings, committed: c.tx.committed, portals: c.portalsOpened,
		blockWrites: c.tx.blockWrites, writeSet: c.tx.writeSet, heldVersion: c.tx.held.version(),
	}
}

func (c *Session) restore(s savepoint) {
	c.settings = s.settings
	c.tx.committed = s.committed
	c.closePortals(func(p *portal) bool { return p.number > s.portals })
}

func (c *Session) startTransaction() {
	clear(c.tx.savepoints)
	if level := c.settings.values[defaultIsolation]; level != c.settings.values[transactionIsolation] {
		c.settings, _ = c.settings.with(transactionIsolation, level) // both take the same values
	}
	c.tx = transaction{committed: c.settings, savepoints: c.tx.savepoints[:0]}
	c.tx.savepoints = append(c.tx.savepoints, c.savepoint(""))
}

// endTransaction also starts the next one. It drops the writes that are still held.
func (c *Session) endTransaction(commits bool) {
	c.dropHeld()
	if !commits {
		c.restore(c.tx.savepoints[0])
	}
	c.settings = c.tx.committed
	c.closePortals(func(p *portal) bool { return !p.isHeld })
	c.startTransaction()
}

// keptWrites tells what a rollback does not undo, although it would in PostgreSQL.
func (tx *transaction) keptWrites() string {
	return fmt.Sprintf("The earlier statements of this batch or transaction are not rolled back (statements that wrote: %d, rows: %d)", tx.writes, tx.rows)
}

// noteWrite records a statement that may have changed tables.
func (tx *transaction) noteWrite(hasFailed bool) {
	if tx.kind != explicitBlock {
		return
	}
	tx.blockWrites++
	tx.hasFailedWrite = tx.hasFailedWrite || hasFailed
}

// notRolledBack returns the error of a rollback to a savepoint, or nil if the block has written nothing since.
func (tx *transaction) notRolledBack(to savepoint) error {
	if tx.blockWrites == to.blockWrites {
		return nil
	}
	stays := fmt.Sprintf("statements that wrote: %d, rows: %d", tx.writes, tx.rows)
	if tx.hasFailedWrite {
		stays += "; also what a failed statement has stored, as its error says"
	}
	// After an error of most other classes, dlt would send the transaction again, and so store its rows twice.
	const reason = "CREATE, writes to temporary tables and writes with " + autocommitWrites + " cannot be rolled back"
	return &Error{Code: "42000", Message: reason + ", so those of this transaction stay (" + stays + ")", hasOutcome: true}
}

// Fail follows each error of the session's methods. It returns the error for the client, and rolls back unless the client must do that.
func (c *Session) Fail(err error) *Error {
	reported := c.WithKeptWrites(ErrorOf(err))
	if c.tx.kind == explicitBlock {
		c.tx.hasFailed = true
	} else {
		c.endTransaction(false)
	}
	return reported
}

// begin makes the statements since the last Sync part of the block.
func (c *Session) begin(modes tokens) error {
	if c.tx.kind == explicitBlock {
		c.warn("25001", "there is already a transaction in progress")
		return c.setModes(modes, "")
	}
	c.tx.kind = implicitBlock // which an error ends
	if err := c.setModes(modes, ""); err != nil {
		return err
	}
	c.tx.kind = explicitBlock
	return nil
}

// setModes reads the modes of a transaction. prefix makes them the default ones.
func (c *Session) setModes(t tokens, prefix string) (err error) {
	for len(t) > 0 && err == nil {
		switch {
		case t.Take(","), t.Take("deferrable"), t.Take("not", "deferrable"):
		case t.Take("read", "only"):
			err = c.change(prefix+"transaction_read_only", "on", false)
		case t.Take("read", "write"):
			err = c.change(prefix+"transaction_read_only", "off", false)
		case t.Take("isolation", "level"):
			level := t.Next().Value()
			if level != "serializable" {
				level += " " + t.Next().Value()
			}
			err = c.change(prefix+"transaction_isolation", level, false)
		default:
			err = t.Unexpected()
		}
	}
	return err
}

// finish runs COMMIT or ROLLBACK, after its first word.
func (c *Session) finish(t tokens, commits bool) (tag string, _ error) {
	if !t.Take("transaction") {
		t.Take("work")
	}
	if !commits && t.Take("to") {
		return "ROLLBACK", c.leaveSavepoint(t, true)
	}
	chains := !t.Take("and", "no", "chain") && t.Take("and", "chain")
	if err := t.End(); err != nil {
		return "", err
	}
	if c.tx.kind != explicitBlock && chains {
		return "", Errorf("25P01", "AND CHAIN can only be used in transaction blocks")
	}
	if c.tx.kind != explicitBlock {
		c.warn("25P01", "there is no transaction in progress")
	}
	tag = "COMMIT"
	if !commits || c.tx.hasFailed {
		tag = "ROLLBACK"
	}
	if err := c.tx.notRolledBack(c.tx.savepoints[0]); err != nil && tag == "ROLLBACK" {
		c.endTransaction(false) // so that the client can go on
		return "", err
	}
	if tag == "ROLLBACK" && c.tx.writes > 0 { // before any BEGIN, where earlier releases only warn
		c.warn("01000", c.tx.keptWrites())
	}
	if tag == "COMMIT" {
		if err := c.commitHeld(); err != nil {
			reported := c.WithKeptWrites(ErrorOf(err))
			c.endTransaction(false)
			return "", reported
		}
	}
	readOnly := c.settings.values["transaction_read_only"]
	level := c.settings.values[transactionIsolation]
	c.endTransaction(tag == "COMMIT")
	if !chains {
		return tag, nil
	}
	c.tx.kind = explicitBlock
	return tag, c.changeAll([]settingChange{{name: "transaction_read_only", value: readOnly}, {name: transactionIsolation, value: level}})
}

var errNoBlock = Errorf("25P01", "savepoints can only be used in transaction blocks")

func (c *Session) addSavepoint(t tokens) error {
	switch {
	case len(t) != 1 || !t[0].IsName():
		return t.Unexpected()
	case c.tx.kind != explicitBlock:
		return errNoBlock
	case len(c.tx.savepoints) > maxSavepoints || len(t[0].Text) > maxSettingBytes:
		return Errorf("54000", "a transaction has at most %d savepoints, with names of %d bytes", maxSavepoints, maxSettingBytes)
	}
	c.tx.savepoints = append(c.tx.savepoints, c.savepoint(strings.Clone(t[0].Value())))
	return nil
}

// leaveSavepoint runs RELEASE or ROLLBACK TO, after those words.
func (c *Session) leaveSavepoint(t tokens, rollsBack bool) error {
	t.Take("savepoint")
	if len(t) != 1 {
		return t.Unexpected()
	}
	b := &c.tx
	if b.kind != explicitBlock {
		return errNoBlock
	}
	for i, s := range slices.Backward(b.savepoints) {
		if i == 0 || s.name != t[0].Value() {
			continue
		}
		if rollsBack {
			if err := c.undoWrites(s); err != nil {
				return err
			}
		}
		b.savepoints = b.savepoints[:i]
		if rollsBack {
			b.savepoints = append(b.savepoints, s)
			b.hasFailed = false
			c.restore(s)
		}
		return nil
	}
	return Errorf("3B001", "savepoint %.100q does not exist", t[0].Value())
}

// undoWrites drops the writes since a savepoint. Held rows can only be dropped together.
func (c *Session) undoWrites(to savepoint) error {
	if err := c.tx.notRolledBack(to); err != nil {
		return err
	}
	if to.heldVersion < 0 {
		c.keepHeldReads()
		c.dropHeld()
	} else if to.heldVersion != c.tx.held.version() {
		return Errorf("0A000", "a savepoint between two writes cannot be rolled back to; ROLLBACK undoes both")
	}
	c.tx.writeSet = to.writeSet
	return nil
}

// checkBlock refuses a statement in a block that has failed, unless it can end that.
func (c *Session) checkBlock(st *statement) error {
	if !c.tx.hasFailed || slices.Contains([]string{"", "commit", "end", "rollback", "abort"}, st.Verb) {
		return nil
	}
	return errAborted
}

// checkWrite refuses a statement that changes a table, if the transaction may only read.
func (c *Session) checkWrite() error {
	if c.settings.values["default_transaction_read_only"] == "on" || c.settings.values["transaction_read_only"] == "on" {
		return Errorf("25006", "cannot write in a read-only session")
	}
	return nil
}

// writesAtOnce reports whether each write takes effect by itself. Once one is held, the setting no longer matters.
func (c *Session) writesAtOnce() bool {
	return c.settings.values[autocommitWrites] == "on" && c.tx.held == nil
}

var errRowLocks = Errorf("0A000", "FOR UPDATE and FOR SHARE cannot lock rows for a transaction block; use autocommit, "+
	"and make the UPDATE depend on the values that you have read")

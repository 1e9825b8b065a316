package sqlsession

import (
	"context"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// heldWrite is the write of a transaction, until its commit. Either rows or definition is set.
type heldWrite struct {
	// call is the context in which the rows are committed. It lasts as long as they do.
	call *call
	rows *sqlwrite.Transaction
	// definition has not run yet, and will with these settings.
	definition *binding
	settings   *settings
	// truncated has the full names of the tables of TRUNCATE.
	truncated []string
}

// version changes whenever rows are added. It is -1 for nil.
func (h *heldWrite) version() int64 {
	switch {
	case h == nil:
		return -1
	case h.rows == nil:
		return 0
	}
	return h.rows.Version()
}

// hold calls write for a statement that takes effect at the commit.
func (c *Session) hold(on *call, st *statement, kind writeKind, write writeFunc) error {
	isFirst := c.tx.held == nil
	hadSnapshot := c.tx.reads.snapshot != nil // the first statement never fails for its moment
	err := c.work(on, func() (err error) {
		b := binding{session: c, statement: st}
		if b.at, err = c.beginHeldWrite(on.ctx, st, kind); err != nil {
			return err
		}
		if isFirst {
			c.tx.held = c.newHeldWrite(on.ctx, st, kind)
		}
		b.transaction = c.tx.held.rows
		if _, err = write(on.ctx, b); err != nil || !hadSnapshot {
			return err
		}
		return checkRetained(on.ctx, c.tx.reads.snapshot, b.at)
	})
	held := c.tx.held
	if err != nil && isFirst && (held == nil || held.rows == nil || held.rows.IsEmpty()) {
		c.dropHeld()
		return err
	}
	if held.rows == nil {
		return err
	}
	c.tx.heldBytes = int(held.rows.Memory())
	if err != nil {
		return err
	}
	return c.kept.Grow(c.life, c.keptBytes(0), statementWait, errNoHeldMemory)
}

var errNoHeldMemory = Errorf("53200", "the open transactions and prepared statements of all sessions have used up their memory; "+
	"commit more often, or raise memory-limit")

func (c *Session) newHeldWrite(ctx context.Context, st *statement, kind writeKind) *heldWrite {
	if !kind.isDefinition() {
		on := c.newCall()
		isolation := sqlwrite.Isolation{Snapshot: c.snapshotOfWrites(), IsSerializable: c.isSerializable()}
		return &heldWrite{call: on, rows: c.o.SQL.Writes().Begin(on.ctx, isolation)}
	}
	held := &heldWrite{definition: &binding{session: c, statement: st}, settings: c.settings}
	if kind == truncation {
		list := st.Tokens[1:]
		list.Take("table")
		held.truncated = c.tablesNamed(ctx, namesRead(slices.Concat(keyword("from"), list)))
	}
	return held
}

// checkDefinition answers a statement that will run at the commit, which may find further errors.
func (c *Session) checkDefinition(ctx context.Context, st *statement) (*sqlserver.Written, error) {
	if st.Direct != nil {
		return &sqlserver.Written{Command: st.Direct.Command}, c.o.SQL.Writes().Check(ctx, st.Direct, c.writeSession(ctx))
	}
	object := st.Tokens[1:]
	object.Take("or", "replace")
	command := st.Verb + " " + object.At(0).Value()
	if object.Begins("materialized") {
		command += " view"
	}
	return &sqlserver.Written{Command: strings.ToUpper(command)}, nil
}

// checkUnwritten refuses a statement that reads what the held write changes, since it would not see that.
func (c *Session) checkUnwritten(ctx context.Context, t tokens) error {
	held := c.tx.held
	if held == nil {
		return nil
	}
	read := c.tablesNamed(ctx, namesRead(t))
	written := held.truncated
	if held.rows != nil {
		written = []string{held.rows.Table()}
	}
	readsWritten := slices.ContainsFunc(read, func(name string) bool { return slices.Contains(written, name) }) || computesNames(t)
	if readsWritten || (c.tx.writeSet.kind.changesCatalog() && (len(read) > 0 || readsCatalog(t))) {
		return sqlwrite.ErrReadOfWritten
	}
	return nil
}

// commitHeld returns once the held write, if there is one, is durable. Its error says what was changed.
func (c *Session) commitHeld() error {
	held := c.tx.held
	if held == nil {
		return nil
	}
	defer c.dropHeld()
	if held.rows != nil {
		return c.work(held.call, held.rows.Commit)
	}
	current := c.settings
	c.settings = held.settings
	defer func() { c.settings = current }()
	on := c.newCall()
	defer on.cancel(nil)
	return c.work(on, func() error {
		_, err := c.o.SQL.Run(on.ctx, held.definition.statement.Statement, held.definition, sqlserver.WriteOnly)
		return err
	})
}

// dropHeld forgets the held write, of which nothing is stored unless it was committed.
func (c *Session) dropHeld() {
	if held := c.tx.held; held != nil && held.rows != nil {
		held.rows.Rollback()
		held.call.cancel(nil)
	}
	c.tx.held = nil
	c.tx.heldBytes = 0
}

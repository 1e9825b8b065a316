package sqlsession

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// readSet is what a transaction with REPEATABLE READ or SERIALIZABLE has read. It reads every table at the moment of its first
// statement. That statement is never refused for it: what it cannot read at that moment, it reads as a query outside a transaction does.
type readSet struct {
	snapshot *tableservice.ReadSnapshot // nil before that statement
	// tables has their names in lower case and without a schema, since a name may stand for one table in each.
	tables map[string]bool
	// hasUnpinned is set if it has read a topic, or a table whose name is computed.
	hasUnpinned bool
}

// add takes a full name.
func (r *readSet) add(name string) {
	if r.tables == nil {
		r.tables = map[string]bool{}
	}
	_, table := protocol.SplitName(name)
	r.tables[strings.ToLower(table)] = true
}

func (c *Session) isSerializable() bool {
	return c.settings.values[transactionIsolation] == "serializable"
}

func (c *Session) repeatsReads() bool {
	return c.settings.values[transactionIsolation] == "repeatable read" || c.isSerializable()
}

const isolationAdvice = "run the transaction again, read with one query, or use READ COMMITTED"

var (
	errUnpinned = Errorf("0A000", "with REPEATABLE READ or SERIALIZABLE, only the first query can read a topic or compute the name of a table; "+
		"use READ COMMITTED")
	errOlderWorkers = Errorf("0A000", "REPEATABLE READ and SERIALIZABLE need a SQL worker on this node until all nodes are upgraded")
	errClocks       = Errorf("0A000", "in a cluster, SERIALIZABLE cannot read several tables, since their moment relies on the nodes' clocks; "+
		"use REPEATABLE READ")
	errReadAndWrite = Errorf("0A000", "a SERIALIZABLE transaction cannot both read tables and write, since it locks nothing that it reads; "+
		"use REPEATABLE READ")
	errAppendAfterRead = Errorf("0A000", "with REPEATABLE READ or SERIALIZABLE, APPEND FROM cannot follow a read, since it takes the newest rows "+
		"of its source; use INSERT with a query, or READ COMMITTED")
)

// beginRead must run before a query reads its tables.
func (c *Session) beginRead(r *rows, t tokens) (err error) {
	if t.Begins("show") {
		return nil
	}
	if err := c.checkUnwritten(r.call.ctx, t); err != nil || !c.repeatsReads() {
		return err
	}
	isFirst := c.tx.reads.snapshot == nil
	if r.at, err = c.readAtSnapshot(r.call.ctx, t, namesRead(t), isFirst); err != nil {
		return err
	}
	if c.isSerializable() && c.tx.held != nil && len(r.at) > 0 {
		return errReadAndWrite
	}
	if !isFirst {
		r.snapshot = c.tx.reads.snapshot
	}
	return nil
}

// beginHeldWrite returns the offsets at which a write that waits for the commit reads.
func (c *Session) beginHeldWrite(ctx context.Context, st *statement, kind writeKind) (map[string]tableservice.TableAt, error) {
	if !c.repeatsReads() {
		return nil, nil
	}
	appendsFrom := st.Verb == "alter" && st.Tokens.FindOutside("append") != "" && st.Tokens.FindOutside("from") != ""
	if appendsFrom && (len(c.tx.reads.tables) > 0 || c.tx.reads.hasUnpinned) {
		return nil, errAppendAfterRead
	}
	var names []tableName
	if !st.Direct.ChangesRows() && st.Verb != "copy" && !kind.isDefinition() {
		names = namesRead(st.Tokens)
	}
	if c.isSerializable() {
		readsRows := c.tx.kind == explicitBlock && (kind == soleRows || len(c.tablesNamed(ctx, names)) > 0)
		if readsRows || len(c.tx.reads.tables) > 0 {
			return nil, errReadAndWrite
		}
	}
	changesRows := st.Change != "" && st.Change != "insert"
	if changesRows || st.Tokens.FindOutside("conflict") != "" {
		names = append(names, targetOf(st.Statement))
	}
	read := maps.Clone(c.tx.reads.tables)
	defer func() { c.tx.reads.tables = read }() // the commit checks the rows that it changes
	return c.readAtSnapshot(ctx, st.Tokens, names, c.tx.reads.snapshot == nil)
}

// keepHeldReads runs before a savepoint drops the held write. The client has seen its results, and no commit will check what it has read.
func (c *Session) keepHeldReads() {
	held := c.tx.held
	if !c.isSerializable() || held == nil || held.rows == nil || !held.rows.HasRead() {
		return
	}
	c.tx.reads.add(held.rows.Table())
}

// beginWriteAtOnce is [Session.beginHeldWrite] for a write that does not wait. isLast says that the commit comes next.
func (c *Session) beginWriteAtOnce(ctx context.Context, st *statement, kind writeKind, isLast bool) (map[string]tableservice.TableAt, error) {
	if kind == skippedWrite {
		return nil, nil
	}
	if err := c.checkUnwritten(ctx, st.Tokens); err != nil {
		return nil, err
	}
	if c.tx.reads.snapshot == nil {
		if isLast || !c.repeatsReads() || c.writesAtOnce() || createsView(st.Tokens) || len(c.tablesNamed(ctx, namesRead(st.Tokens))) == 0 {
			return nil, nil
		}
		return c.readAtSnapshot(ctx, st.Tokens, namesRead(st.Tokens), true) // later statements must read what this one has read
	}
	if !c.writesAtOnce() {
		return c.readAtSnapshot(ctx, st.Tokens, namesRead(st.Tokens), false)
	}
	// Later queries must see this write, so they need a new snapshot. That agrees with the old one only if nothing else has changed.
	if c.tx.reads.hasUnpinned {
		return nil, errUnpinned
	}
	if name := c.tx.reads.snapshot.Changed(ctx); name != "" {
		return nil, Errorf("40001", "could not serialize access, since table %q has changed; %s", name, isolationAdvice)
	}
	c.tx.reads = readSet{}
	return nil, nil
}

// readAtSnapshot returns the offsets of the tables that some names of a statement may mean. It takes the snapshot if there is none.
// With isLenient it leaves out what cannot be read at that.
func (c *Session) readAtSnapshot(ctx context.Context, t tokens, names []tableName, isLenient bool) (_ map[string]tableservice.TableAt, err error) {
	reads := &c.tx.reads
	named := c.tablesNamed(ctx, names)
	tables := slices.DeleteFunc(slices.Clone(named), tablecatalog.IsTopic)
	if len(tables) < len(named) || computesNames(t) {
		if !isLenient {
			return nil, errUnpinned
		}
		reads.hasUnpinned = true
	}
	if reads.snapshot == nil {
		if reads.snapshot, err = c.o.Tables.Plans.NewReadSnapshot(ctx, tables, c.tx.kind != untilSync); err != nil {
			return nil, err
		}
	}
	if len(tables) > 0 && !isLenient && reads.snapshot.HasOlderNodes() && c.o.SQL.ForwardsStatements() {
		return nil, errOlderWorkers
	}
	offsets := map[string]tableservice.TableAt{}
	for _, name := range slices.DeleteFunc(tables, c.readsNewestRows) {
		reads.add(name)
		var at tableservice.TableAt
		isKnown := true
		if isLenient {
			at, isKnown = reads.snapshot.AtIfPossible(ctx, name)
		} else if at, err = retainedAt(ctx, reads.snapshot, name); err != nil {
			return nil, err
		}
		if isKnown {
			offsets[name] = at
		}
	}
	if c.isSerializable() && len(reads.tables) > 1 && reads.snapshot.ReliesOnClocks() {
		return nil, errClocks
	}
	return offsets, nil
}

// readsNewestRows reports whether a table may have rows that this transaction has stored at once, and must see.
func (c *Session) readsNewestRows(name string) bool {
	database, _ := protocol.SplitName(name)
	return auth.IsTemporary(database) || (c.tx.writeSet.hasCreated && !c.tx.reads.snapshot.Had(name))
}

func retainedAt(ctx context.Context, snapshot *tableservice.ReadSnapshot, name string) (tableservice.TableAt, error) {
	at, err := snapshot.At(ctx, name)
	if err == nil {
		err = snapshot.CheckRetained(ctx, name)
	}
	return at, snapshotError(name, err)
}

// snapshotError gives an error of a snapshot the code after which clients run their transaction again.
func snapshotError(table string, err error) error {
	if !errors.Is(err, tableservice.ErrRowsGone) && !errors.Is(err, tableservice.ErrMomentUnknown) {
		return err
	}
	return Errorf("40001", "could not read table %q at the moment of the transaction's first statement, since %v; %s", table, err, isolationAdvice)
}

// snapshotOfWrites returns nil if the transaction has no snapshot.
func (c *Session) snapshotOfWrites() sqlwrite.SnapshotFunc {
	snapshot := c.tx.reads.snapshot
	if snapshot == nil {
		return nil
	}
	return func(ctx context.Context, name string) ([]protocol.BucketOffset, error) {
		if c.readsNewestRows(name) {
			return nil, nil
		}
		at, err := retainedAt(ctx, snapshot, name)
		return at.At, err
	}
}

// checkRead takes the outcome of a step of a query. It must run after the query has read some rows, and before the client may rely on them.
func (c *Session) checkRead(r *rows, outcome error) error {
	if r.snapshot == nil || r.call.ctx.Err() != nil {
		return outcome
	}
	if err := checkRetained(r.call.ctx, r.snapshot, r.at); err != nil {
		return err
	}
	if r.next == nil { // it reads no more
		r.snapshot = nil
	}
	return outcome
}

// checkRetained fails if a statement that has read some tables at a snapshot may have missed rows that are gone.
func checkRetained(ctx context.Context, snapshot *tableservice.ReadSnapshot, tables map[string]tableservice.TableAt) error {
	for name := range tables {
		if err := snapshot.CheckRetained(ctx, name); err != nil {
			return snapshotError(name, err)
		}
	}
	return nil
}

package tablecatalog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	loadPrefix = "tables/loads/"
	loadFormat = 1
)

// LoadMark is in the name of each staged table of a load.
const LoadMark = "__load_"

// ErrLoadDropped means that a load was stored, and then dropped by another caller.
var ErrLoadDropped = errors.New("the load was dropped")

// lastLoadKey gets a new version whenever a load into a table begins.
func lastLoadKey(target meta.TableID) string { return fmt.Sprint("tables/last-load/", target) }

// Load is the record of a statement whose rows are in a staged table. Once it is committed, those rows are appended to its
// target. It is removed together with the staged table. One that only holds a lock so far has no such table.
type Load struct {
	// Staged is the name of the staged table, which is never used again.
	Staged string `json:"-"`
	// Version is the version of the record's key.
	Version uint64 `json:"-"`
	Format  int    `json:"v"`
	// Node runs the statement, or has taken the load over.
	Node int32 `json:"node"`
	// NodeEpoch is the node epoch of the process that has taken the lock, or committed the load.
	NodeEpoch int64 `json:"node_epoch,omitempty"`

	// The commit sets the next four. SchemaID is the version of the target that the staged columns belong to, and Buckets its
	// number of buckets, by which the rows are routed even if it gets more.
	Target   meta.TableID `json:"target,omitempty"`
	SchemaID int16        `json:"schema_id,omitempty"`
	Buckets  int32        `json:"buckets,omitempty"`
	Rows     int64        `json:"rows,omitempty"`
	// First is the offset of the first row. Those before it belong to earlier statements, which have ended.
	First int64 `json:"first,omitempty"`

	// HasChanges means that the staged rows replace those of their keys, whatever the merge rule, and that a last column says
	// which of them are deletes.
	HasChanges bool `json:"changes,omitempty"`
	// Locked is the table whose lock the load holds, or 0.
	Locked meta.TableID `json:"locked,omitempty"`
	// Swaps is the table that a rebuild replaces for the load's statement, or 0.
	Swaps meta.TableID `json:"swaps,omitempty"`
	// IsInterrupted means that the client no longer waits for the rows.
	IsInterrupted bool `json:"interrupted,omitempty"`
	// IsStopped means that the target has only some of the rows, and that a user must decide about the others.
	IsStopped bool `json:"stopped,omitempty"`
	// IsRebuilt means that Target is a copy of the table that got those rows. It lacks their offsets, so the load cannot be resumed.
	IsRebuilt bool `json:"rebuilt,omitempty"`
}

// IsCommitted reports whether the target is to get the rows.
func (l Load) IsCommitted() bool { return l.Rows > 0 }

// HasCommitOf reports whether two records of one staged table are committed, and of the same statement.
func (l Load) HasCommitOf(other Load) bool { return l.IsCommitted() && l.First == other.First }

// IsAppending reports whether the rows are on their way to the target.
func (l Load) IsAppending() bool { return l.IsCommitted() && !l.IsStopped }

// HasLiveNode reports whether the load's node has neither restarted since the lock or the commit, nor been fenced by its cluster.
func (l Load) HasLiveNode(view *meta.State) bool {
	node, _ := view.Node(l.Node)
	broker, _ := view.Broker(l.Node)
	return node.Epoch == l.NodeEpoch && (!view.Clustered() || broker.Alive())
}

// FindLoad returns the load of a staged table. A record that this build cannot read counts as none, so nothing removes it.
func FindLoad(view *meta.State, staged string) (Load, bool) {
	stored, exists := view.Get(loadPrefix + staged)
	l := Load{Staged: staged, Version: stored.Version}
	return l, exists && json.Unmarshal(stored.Value, &l) == nil && l.Format == loadFormat
}

// Loads returns all of them. They are about as many as the statements that are running.
func Loads(view *meta.State) (loads []Load) {
	for key := range view.List(loadPrefix) {
		if l, found := FindLoad(view, strings.TrimPrefix(key, loadPrefix)); found {
			loads = append(loads, l)
		}
	}
	return loads
}

// ExpectLoad makes a change depend on a load being as it was read.
func (c *Change) ExpectLoad(l Load) {
	c.Command.ExpectKeys = append(c.Command.ExpectKeys, meta.ExpectedKey{Key: loadPrefix + l.Staged, Version: l.Version})
}

// PutLoad stores a load, provided that its record has not changed since it was read.
func (c *Change) PutLoad(l Load) {
	c.ExpectLoad(l)
	l.Format = loadFormat
	value, _ := json.Marshal(l) // a plain struct
	c.Command.Put = append(c.Command.Put, meta.PutKv{Key: loadPrefix + l.Staged, Value: value})
}

// deleteLoad removes the record of a load and its lock, provided that the record has not changed since it was read.
func (c *Change) deleteLoad(l Load) {
	c.ExpectLoad(l)
	c.Unlock(&l)
	c.Command.Delete = append(c.Command.Delete, meta.DeleteKv{Key: loadPrefix + l.Staged})
}

// DropLoad removes a load with its staged table, unless its record has changed since it was read.
func (c *Catalog) DropLoad(ctx context.Context, l Load) error {
	var change Change
	change.deleteLoad(l)
	staged, err := c.Table(l.Staged)
	if err == nil {
		change.Drop(staged)
	} else if !errors.Is(err, ErrNotFound) {
		return err
	}
	return c.Commit(ctx, &change)
}

// BeginLoad durably stores a load and creates its staged table, a log with one bucket that has the rights of the target's present name.
// It fails with [ErrLoadDropped] if that table is gone before the call returns.
func (c *Catalog) BeginLoad(ctx context.Context, l Load, target meta.TableID, schema *arrow.Schema) (*Table, error) {
	command, proposed, err := c.planCreate(l.Staged, schema, protocol.Options{})
	if err != nil {
		return nil, err
	}
	for {
		t, err := c.ByID(target)
		if err != nil {
			return nil, err
		}
		var change Change
		change.Expect(t)
		if t.Lifecycle.Owner != "" { // the rows for a retired table go to its successor, whose rename must notice this load
			if t, err = c.Table(t.Lifecycle.Owner); err != nil {
				return nil, err
			}
		}
		command.Options = encodeOptions(proposed.Options, Lifecycle{Owner: t.Name})
		change.Command.Create = []meta.CreateTable{command}
		change.PutLoad(l)
		change.Command.Put = append(change.Command.Put, meta.PutKv{Key: lastLoadKey(t.ID), Value: []byte(l.Staged)})
		err = c.Commit(ctx, &change)
		if err == nil {
			return c.stagedTable(l)
		}
		if stored, _ := c.log.View().Get(loadPrefix + l.Staged); stored.Version != l.Version || !errors.Is(err, meta.ConfigConflict) {
			return nil, err
		}
	}
}

func (c *Catalog) stagedTable(l Load) (*Table, error) {
	staged, err := c.Table(l.Staged)
	if errors.Is(err, ErrNotFound) {
		return nil, ErrLoadDropped
	}
	return staged, err
}

// IsStagingOnly reports whether a change does no more than begin a load, lock a table for it, or end one that has not stopped.
// A recovery may lose such a change; see docs/developing/protocol.md.
func IsStagingOnly(before *meta.State, c meta.ChangeTables) bool {
	switch {
	case len(c.Rename) > 0 || len(c.Create)+len(c.Drop) > 1:
		return false
	case len(c.Create)+len(c.Drop) == 0:
		return isLockingOnly(before, c)
	case len(c.Create) == 1:
		return slices.ContainsFunc(c.Put, func(p meta.PutKv) bool { return p.Key == loadPrefix+c.Create[0].Name })
	}
	dropped, exists := before.TableByID(c.Drop[0].Table)
	if !exists {
		return false
	}
	l, isLoad := FindLoad(before, dropped.Name)
	return isLoad && !l.IsStopped && len(c.Put) == 0
}

// stagedFor returns the staged tables of the loads into the table with a name.
func (c *Catalog) stagedFor(owner string) (staged []*Table) {
	for _, l := range Loads(c.log.View()) {
		if t, err := c.Table(l.Staged); err == nil && t.Lifecycle.Owner == owner {
			staged = append(staged, t)
		}
	}
	return staged
}

// endLoad adds to the drop of a table that its load ends, if it has one. It refuses one that is appending, since the target would
// keep a part of the rows.
func (c *Catalog) endLoad(change *Change, t *Table) error {
	l, found := FindLoad(c.log.View(), t.Name)
	if !found {
		return nil
	}
	if l.IsAppending() {
		return invalid("table %q has rows that are being appended to %q, and is dropped after that", t.Name, t.Lifecycle.Owner)
	}
	change.deleteLoad(l)
	return nil
}

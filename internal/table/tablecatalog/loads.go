package tablecatalog

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	loadPrefix = "tables/loads/"
	loadFormat = 1
)

// Load is the record of an INSERT or COPY whose rows are in a staged table. Once it is committed, those rows are appended to its
// target. It is removed together with the staged table.
type Load struct {
	// Staged is the name of the staged table, which is never used again.
	Staged string `json:"-"`
	// Version is that of the record's key.
	Version uint64 `json:"-"`
	Format  int    `json:"v"`
	// Node runs the statement, or has taken the load over.
	Node int32 `json:"node"`

	// The commit sets the next four. SchemaID is the version of the target that the staged columns belong to, and Buckets its
	// number of buckets, by which the rows are routed even if it gets more.
	Target   meta.TableID `json:"target,omitempty"`
	SchemaID int16        `json:"schema_id,omitempty"`
	Buckets  int32        `json:"buckets,omitempty"`
	Rows     int64        `json:"rows,omitempty"`

	// IsInterrupted means that the client no longer waits for the rows.
	IsInterrupted bool `json:"interrupted,omitempty"`
	// IsStopped means that the target has only some of the rows, and that a user must decide about the others.
	IsStopped bool `json:"stopped,omitempty"`
}

// IsCommitted reports whether the target is to get the rows.
func (l Load) IsCommitted() bool { return l.Rows > 0 }

// IsAppending reports whether the rows are on their way to the target.
func (l Load) IsAppending() bool { return l.IsCommitted() && !l.IsStopped }

// HasLiveNode reports whether the load's node is a running member of its cluster, if there is one.
func (l Load) HasLiveNode(view *meta.State) bool {
	node, _ := view.Broker(l.Node)
	return !view.Clustered() || node.Alive()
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

// DeleteLoad removes the record of a load.
func (c *Change) DeleteLoad(l Load) {
	c.Command.Delete = append(c.Command.Delete, meta.DeleteKv{Key: loadPrefix + l.Staged})
}

// BeginLoad durably creates a load and its staged table, a log with one bucket that has the rights of the target's present name.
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
		owner := cmp.Or(t.Lifecycle.Owner, t.Name) // the rows for a retired table go to its successor
		command.Options = encodeOptions(proposed.Options, Lifecycle{Owner: owner})
		change := Change{Command: meta.ChangeTables{Create: []meta.CreateTable{command}}}
		change.Expect(t)
		change.PutLoad(l)
		err = c.Commit(ctx, &change)
		if err == nil {
			return c.Table(l.Staged)
		}
		if _, isTaken := c.log.View().Get(loadPrefix + l.Staged); isTaken || !errors.Is(err, meta.ConfigConflict) {
			return nil, err
		}
	}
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
		return fmt.Errorf("%w: table %q %w to %q, and is dropped after that", ErrInvalid, t.Name, ErrAppending, t.Lifecycle.Owner)
	}
	change.ExpectLoad(l)
	change.DeleteLoad(l)
	return nil
}

package tablecatalog

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const plainViewFormat = 1

// PlainView is a query that is stored under a name. It has no rows, and it refers to its sources by their names.
type PlainView struct {
	Format int    `json:"v"`
	Name   string `json:"name"`
	// Query is in DuckDB's dialect, and names the database of each source. It is empty if the stored view cannot be decoded.
	Query string `json:"query"`
	// Written is the query as its author wrote it.
	Written string `json:"written"`
	// Hash changes when Query does.
	Hash string `json:"hash"`
	// Sources has the full names of the tables, topics and views in Query. Readers refuse a query that names others.
	Sources []string `json:"sources"`
	// Schema has the columns that the query had when it was stored.
	Schema protocol.Schema `json:"schema"`
	// Columns belongs to the SQL workers.
	Columns json.RawMessage `json:"columns,omitempty"`

	// Version is the version of the key, and rises each time that the view is stored.
	Version uint64 `json:"-"`
}

// HashQuery returns the [PlainView.Hash] of a query.
func HashQuery(query string) string {
	sum := sha256.Sum256([]byte(query))
	return fmt.Sprintf("%x", sum[:16])
}

// PlainViews returns all by their full names. The map and the views are shared, and must not be changed.
func (c *Catalog) PlainViews() map[string]*PlainView {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := c.log.View()
	changed := slices.Collect(state.ChangedKeys(c.plainViewsAsOf, meta.PlainViewPrefix))
	c.plainViewsAsOf = state
	if len(changed) > 0 {
		c.plainViews = maps.Clone(c.plainViews)
	}
	for _, key := range changed {
		name := strings.TrimPrefix(key, meta.PlainViewPrefix)
		delete(c.plainViews, name)
		if stored, exists := state.Get(key); exists {
			c.plainViews[name] = decodePlainView(name, stored)
		}
	}
	return c.plainViews
}

// decodePlainView does not fail, so that an unreadable view fails only its own readers, and can be replaced or dropped.
func decodePlainView(name string, stored meta.KV) *PlainView {
	v := &PlainView{}
	if err := json.Unmarshal(stored.Value, v); err != nil || v.Format != plainViewFormat || v.Schema.Schema == nil {
		v = &PlainView{Schema: protocol.Schema{Schema: arrow.NewSchema(nil, nil)}}
	}
	v.Name = name
	v.Version = stored.Version
	return v
}

// PlainViewNames returns the full names of a database's plain views in order, or those of all databases for "".
func (c *Catalog) PlainViewNames(database string) (names []string) {
	if database != "" {
		database += "."
	}
	for key := range c.log.View().List(meta.PlainViewPrefix + database) {
		names = append(names, strings.TrimPrefix(key, meta.PlainViewPrefix))
	}
	return names
}

// checkNoPlainView refuses a table whose name SQL, which ignores case, could not tell from that of a view. The error is no
// [ErrExists], after which callers would go on to use the table.
func (c *Catalog) checkNoPlainView(name string) error {
	name = protocol.FullName(name)
	for taken := range c.PlainViews() {
		if strings.EqualFold(taken, name) {
			return invalid("a plain view has the name %q; choose another name, or first run DROP VIEW", name)
		}
	}
	return nil
}

// PreparePlainView checks that a plain view may be stored under a full name, and creates its database if needed.
func (c *Catalog) PreparePlainView(ctx context.Context, name string) error {
	if err := CheckName(name); err != nil {
		return err
	}
	if err := c.prepare(ctx); err != nil {
		return err
	}
	database, _ := protocol.SplitName(name)
	if err := c.CreateDatabase(ctx, database); !errors.Is(err, ErrExists) {
		return err
	}
	return nil
}

// PutPlainView stores a view in place of an old one with its name, which may be nil. [Catalog.PreparePlainView] must come first.
func (c *Change) PutPlainView(v PlainView, old *PlainView) error {
	v.Format = plainViewFormat
	value, err := json.Marshal(v)
	if err != nil {
		return err
	}
	expected := meta.ExpectedKey{Key: meta.PlainViewPrefix + v.Name}
	if old != nil {
		expected.Version = old.Version
	}
	c.Command.ExpectKeys = append(c.Command.ExpectKeys, expected)
	c.Command.Put = append(c.Command.Put, meta.PutKv{Key: expected.Key, Value: value})
	return nil
}

// DropPlainView removes a view.
func (c *Change) DropPlainView(v *PlainView) {
	key := meta.PlainViewPrefix + v.Name
	c.Command.ExpectKeys = append(c.Command.ExpectKeys, meta.ExpectedKey{Key: key, Version: v.Version})
	c.Command.Delete = append(c.Command.Delete, meta.DeleteKv{Key: key})
}

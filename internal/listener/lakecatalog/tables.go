package lakecatalog

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/objstore"
)

// Tables finds the Iceberg tables of a cluster. It checks no rights, and is safe for concurrent use.
type Tables struct {
	Meta    *meta.Log
	Catalog *tablecatalog.Catalog
	Store   func(context.Context) (objstore.Store, error)
}

// CatchUp lets this node see the commits of the others. If the metadata store is slow, it answers from what it has.
func (ts Tables) CatchUp(ctx context.Context) {
	if ts.Meta.View().Clustered() {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = ts.Meta.CatchUp(ctx)
	}
}

// Databases returns the names of all databases in order.
func (ts Tables) Databases() []string { return ts.Catalog.Databases() }

// List returns the Iceberg tables of a database, or of all for "", in the order of their names.
func (ts Tables) List(database string) []lakestate.Table {
	var tables []lakestate.Table
	for _, name := range ts.Catalog.Names(database) {
		t, err := ts.Find(name)
		if err == nil {
			tables = append(tables, t)
		}
	}
	return tables
}

// Find returns a table, or an error that wraps [lakestate.ErrNoTable] and says why.
func (ts Tables) Find(name string) (lakestate.Table, error) {
	t, err := ts.Catalog.Table(name)
	if errors.Is(err, tablecatalog.ErrNotFound) || tablecatalog.IsTopic(name) {
		return lakestate.Table{}, fmt.Errorf("%w: %s", lakestate.ErrNoTable, name)
	}
	if err != nil {
		return lakestate.Table{}, err
	}
	if t.Lifecycle.Owner != "" { // the catalog checks rights by name
		return lakestate.Table{}, fmt.Errorf("%w: %s belongs to a rebuild of %s, and is read over Flight or SQL", lakestate.ErrNoTable, name, t.Lifecycle.Owner)
	}
	if !t.Options.Lake {
		return lakestate.Table{}, fmt.Errorf("%w: %s needs 'tidemark table alter %s --lake'", lakestate.ErrNoTable, name, name)
	}
	state, err := lakestate.Get(ts.Meta.View(), t.ID)
	if err != nil {
		return lakestate.Table{}, err
	}
	if !state.Published() {
		return lakestate.Table{}, fmt.Errorf("%w: %s has no commit yet; 'tidemark table sync %s' waits for one", lakestate.ErrNoTable, name, name)
	}
	if state.Backfilling {
		return lakestate.Table{}, fmt.Errorf("%w: the rows of %s are still being copied to its lake; 'tidemark table sync %s' waits for that", lakestate.ErrNoTable, name, name)
	}
	root := strings.TrimSuffix(state.MetadataLocation, "/"+strings.TrimPrefix(state.MetadataKey, state.Prefix))
	return lakestate.Table{
		ID: t.ID, Name: t.Name, Key: state.MetadataKey, Location: state.MetadataLocation, Root: root,
		HasStaleReads: t.Options.LakeStaleReads, MaySplitLoad: state.MaySplitLoad,
	}, nil
}

// Metadata reads a table's metadata file, which is JSON.
func (ts Tables) Metadata(ctx context.Context, t lakestate.Table) ([]byte, error) {
	store, err := ts.Store(ctx)
	if err != nil {
		return nil, err
	}
	return store.Get(ctx, t.Key)
}

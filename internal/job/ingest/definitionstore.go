package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// definitions finds and stores the definitions of ingestions in the metadata.
type definitions struct {
	o       *Options
	indexes indexCache
}

// index describes the metadata as this node knows it now.
func (ds *definitions) index() definitionIndex { return ds.indexes.of(ds.o.Meta) }

// find is findKnown after catching up with the metadata.
func (ds *definitions) find(ctx context.Context, name string) (*definition, error) {
	if err := ds.o.CatchUp(ctx); err != nil {
		return nil, err
	}
	return ds.findKnown(ctx, name)
}

// findToChange is find for a definition that the caller may change.
func (ds *definitions) findToChange(ctx context.Context, name string) (*definition, error) {
	d, err := ds.find(ctx, name)
	if err != nil || d.Topics != "" { // whoever sees a pattern may change it
		return d, err
	}
	return d, cmp.Or(d.authorize(ctx), d.checkNoRefill())
}

// findKnown returns a definition whose topic and table the caller may describe. Any other is not found.
func (ds *definitions) findKnown(ctx context.Context, name string) (*definition, error) {
	d, err := loadDefinition(ds.o.Meta.View(), name)
	if err != nil {
		return nil, err
	}
	if !ds.isVisible(ctx, d) {
		return nil, fmt.Errorf("ingestion %.200q %w", name, tablecatalog.ErrNotFound)
	}
	return d, nil
}

func (ds *definitions) isVisible(ctx context.Context, d *definition) bool {
	if auth.FromContext(ctx).TokenScope() != nil { // it has no right on a topic, even one that is named as its table is
		return false
	}
	if d.Topics != "" {
		return ds.isCreator(ctx, d) || auth.Allowed(ctx, auth.Alter, auth.Cluster())
	}
	return auth.Allowed(ctx, auth.Describe, auth.Topic(d.Topic)) && auth.Allowed(ctx, auth.Describe, auth.Topic(d.Table))
}

func (ds *definitions) isCreator(ctx context.Context, d *definition) bool {
	return ds.o.Identities.Identify(auth.FromContext(ctx)).Principal == d.Creator.Principal
}

func (ds *definitions) checkAbsent(d *definition) error {
	if _, exists := ds.o.Meta.View().Get(d.key()); exists {
		return fmt.Errorf("ingestion %q %w", d.Name, tablecatalog.ErrExists)
	}
	return nil
}

// tableOf returns nil if a definition's table does not exist. That of a refill has another name than the definition says.
func (ds *definitions) tableOf(d *definition) *tablecatalog.Table {
	if t, err := ds.o.Catalog.ByID(d.TableID); err == nil && d.TableID != 0 {
		return t
	}
	t, err := ds.o.Catalog.Table(d.Table)
	if err != nil {
		return nil
	}
	return t
}

var errChanged = tablejob.Conflict("the ingestion was changed at the same time; try again")

// store replaces a definition, unless it has changed since it was loaded.
func (ds *definitions) store(ctx context.Context, d *definition) error {
	d.Flexible = !d.Strict
	d.ChoseUnmatched = true
	ds.beginKeepingSettings(d)
	if d.Parent != nil && d.Parent.version != 0 {
		return ds.storeNewMember(ctx, d)
	}
	return jobrecord.Save(ctx, ds.o.Meta, d.key(), d, errChanged)
}

// storeWithKey stores a new key, and then the definition that refers to it.
func (ds *definitions) storeWithKey(ctx context.Context, d *definition, key string, value []byte) error {
	if _, err := ds.o.Meta.Do(ctx, meta.PutKv{Key: key, Value: value}); err != nil {
		return err
	}
	err := ds.store(ctx, d)
	if errors.Is(err, errChanged) { // after any other error, the definition may be stored
		return cmp.Or(jobrecord.Remove(ctx, ds.o.Meta, key), err)
	}
	return err
}

// remove deletes a definition and its sources.
func (ds *definitions) remove(ctx context.Context, d *definition) error {
	if err := ds.noteSharedRows(ctx, d); err != nil {
		return err
	}
	return jobrecord.Remove(ctx, ds.o.Meta, append([]string{d.key()}, d.sourceKeys()...)...)
}

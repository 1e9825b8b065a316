package tablecatalog

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/format/tableschema"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// ValueCheck returns an error unless all of a table's stored values of some columns convert from one version to the next.
type ValueCheck func(ctx context.Context, t *Table, from, to arrowcast.Version) error

// Alter checks the whole alteration, then changes the schema, the buckets and the options in that order. A concurrent
// change of the same part is a conflict of package meta. checkValues is called for columns whose new type may not hold every value.
func (c *Catalog) Alter(ctx context.Context, t *Table, a protocol.Alteration, checkValues ValueCheck) (*Table, error) {
	if t.Lifecycle.Phase == Retired {
		return nil, invalid("table %q was replaced by a rebuild of %q and is read-only", t.Name, t.Lifecycle.Owner)
	}
	next, err := c.nextSchema(t, a)
	if err != nil {
		return nil, err
	}
	options := alterLake(t.Options, a)
	if err := checkLakeColumnsStay(options, a); err != nil {
		return nil, err
	}
	if options, err = c.alterRowTTL(options, a); err != nil {
		return nil, err
	}
	options.Buckets = cmp.Or(a.Buckets, options.Buckets)
	options.RetentionMs = *cmp.Or(a.RetentionMs, &options.RetentionMs)
	options.RetentionBytes = *cmp.Or(a.RetentionBytes, &options.RetentionBytes)
	options.Compression = *cmp.Or(a.Compression, &options.Compression)
	options.BytePlanes = *cmp.Or(a.BytePlanes, &options.BytePlanes)
	options.AddColumns = *cmp.Or(a.AddColumns, &options.AddColumns)
	switch options, err = resolveOptions(options, next.Schema); {
	case err != nil:
		return nil, err
	case !slices.Equal(t.PartitionColumns(), routing.PartitionColumns(options.PartitionBy, next.Schema)):
		return nil, invalid("a column cannot be named like an entry of the partitioning %q", options.PartitionBy)
	case options.Buckets < t.Buckets:
		return nil, invalid("the table has %d buckets, and their number cannot shrink in place; use 'tidemark table rebuild'", t.Buckets)
	case options.Buckets > t.Buckets && len(options.BucketKey) > 0:
		return nil, invalid("more buckets would move the keys of a table that has a bucket key or primary key; use 'tidemark table rebuild'")
	}
	if err := cmp.Or(c.checkDefaultsLevel(next.Schema), c.checkLake(t, t.proposed(next, options))); err != nil {
		return nil, err
	}
	if narrowed := next.At(arrowcast.Narrowed(t.Newest(), next.Version)); len(narrowed.Fields) > 0 {
		if err := checkValues(ctx, t, t.Newest().At(t.Newest().Shared(narrowed)), narrowed); err != nil {
			return nil, err
		}
	}
	if err := c.addSchema(ctx, t, next); err != nil {
		return nil, err
	}
	if options.Buckets > t.Buckets {
		if err := meta.NewTables(c.log).AddBuckets(ctx, t.ID, t.Buckets, options.Buckets-t.Buckets); err != nil {
			return nil, err
		}
	}
	if a.ChangesOptions() {
		if err := c.storeOptions(ctx, t, next.ID, options); err != nil {
			return nil, err
		}
	}
	altered, err := c.ByID(t.ID)
	if err == nil && altered.Lifecycle.Phase == Retired {
		return nil, fmt.Errorf("%w: table %q was rebuilt at the same time", meta.ConfigConflict, t.Name)
	}
	return altered, err
}

// AlteredSchema returns the columns that [Catalog.Alter] would give a table, and changes nothing.
func (c *Catalog) AlteredSchema(t *Table, a protocol.Alteration) (*arrow.Schema, error) {
	next, err := c.nextSchema(t, a)
	return next.Schema, err
}

func (c *Catalog) storeOptions(ctx context.Context, t *Table, schemaID int16, options protocol.Options) error {
	lifecycle := t.Lifecycle
	lifecycle.LakeAdded = options.Lake && (lifecycle.LakeAdded || !t.Options.Lake)
	text := encodeOptionsAt(schemaID, options, lifecycle)
	result, err := c.log.Do(ctx, meta.CasKv{Key: optionsKey(t.ID), Expected: t.optionsVersion, Value: text})
	if err == nil && !result.Swapped {
		err = fmt.Errorf("%w: table %q was altered concurrently", meta.ConfigConflict, t.Name)
	}
	return err
}

// proposal is a checked version of a table's schema that is not stored yet.
type proposal struct {
	arrowcast.Version
	message  []byte // nil if the schema does not change
	fieldIDs tableschema.FieldIDs
}

func (c *Catalog) addSchema(ctx context.Context, t *Table, next proposal) error {
	if next.message == nil {
		return nil
	}
	defer c.announceSince(c.log.View())
	_, err := meta.NewTables(c.log).AddSchema(ctx, t.ID, t.Newest().ID, next.message)
	return err
}

// nextSchema makes no new version of the same columns, unless always is set.
func (t *Table) nextSchema(a protocol.Alteration, always bool) (next proposal, err error) {
	root, err := t.alterColumns(a)
	if err != nil {
		return next, err
	}
	newest := t.Newest()
	stored, _ := t.Columns(newest.ID)
	fields, columnIDs, last := make([]arrow.Field, len(root.children)), make([]int32, len(root.children)), t.lastColumnID
	isMarked := false
	for i, column := range root.children {
		var marked bool
		fields[i], marked = column.build(len(t.Versions))
		isMarked = isMarked || marked
		if column.previous >= 0 {
			columnIDs[i] = stored[column.previous].ID
		} else {
			last++
			columnIDs[i] = last
		}
	}
	schema := arrow.NewSchema(fields, nil)
	if !always && !isMarked && last == t.lastColumnID && schema.Equal(newest.Schema) {
		return proposal{Version: newest}, nil
	}
	if next.message, err = encodeSchema(fields, columnIDs, arrow.Metadata{}); err != nil { // the old metadata may describe the old columns
		return next, err
	}
	decoded, _ := tableschema.Decode(next.message) // encodeSchema has read it
	before, used := tableschema.Schema{Columns: stored}, func(id int32) bool { return id <= t.lastColumnID }
	if decoded.Follows(before, used) != nil || isMarked {
		if err := decoded.FollowsWithDefaults(before, used); err != nil {
			return next, invalid("%v", err)
		}
	}
	ids := t.fieldIDs.Next(decoded)
	next.fieldIDs = ids
	next.Version = arrowcast.Version{ID: newest.ID + 1, Schema: arrowcast.PlainSchema(schema), Fields: ids.Columns, Nested: ids.Nested}.After(newest)
	return next.withCarriedDefaults(newest, fields, columnIDs)
}

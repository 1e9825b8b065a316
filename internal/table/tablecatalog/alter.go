package tablecatalog

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Alter checks the whole alteration, then changes the schema, the buckets and the options in that order. A concurrent
// change of the same part is a conflict of package meta.
func (c *Catalog) Alter(ctx context.Context, t *Table, a protocol.Alteration) (*Table, error) {
	fields, ids, err := t.alterColumns(a)
	if err != nil {
		return nil, err
	}
	schema, options := arrow.NewSchema(fields, nil), t.Options
	options.Buckets = cmp.Or(a.Buckets, options.Buckets)
	options.RetentionMs = *cmp.Or(a.RetentionMs, &options.RetentionMs)
	options.RetentionBytes = *cmp.Or(a.RetentionBytes, &options.RetentionBytes)
	options.Compression = *cmp.Or(a.Compression, &options.Compression)
	switch options, err = resolveOptions(options, schema); {
	case err != nil:
		return nil, err
	case options.Buckets < t.Buckets:
		return nil, invalid("the table has %d buckets, and their number cannot shrink", t.Buckets)
	case options.Buckets > t.Buckets && len(options.BucketKey) > 0:
		return nil, invalid("more buckets would move the keys of a table that has a bucket key or primary key")
	}
	if newest := t.Newest(); !schema.Equal(newest.Schema) || !slices.Equal(ids, newest.Fields) {
		message, err := encodeSchema(fields, ids, arrow.Metadata{}) // the old metadata may describe the old columns
		if err != nil {
			return nil, err
		}
		if _, err := meta.NewTables(c.log).AddSchema(ctx, t.ID, newest.ID, message); err != nil {
			return nil, err
		}
	}
	if options.Buckets > t.Buckets {
		if err := meta.NewTables(c.log).AddBuckets(ctx, t.ID, t.Buckets, options.Buckets-t.Buckets); err != nil {
			return nil, err
		}
	}
	if a.RetentionMs != nil || a.RetentionBytes != nil || a.Compression != nil {
		if err := c.storeOptions(ctx, t, options); err != nil {
			return nil, err
		}
	}
	return c.ByID(t.ID)
}

func (c *Catalog) storeOptions(ctx context.Context, t *Table, options protocol.Options) error {
	text, err := encodeOptions(options)
	if err != nil {
		return err
	}
	result, err := c.log.Do(ctx, meta.CasKv{Key: optionsKey(t.ID), Expected: t.optionsVersion, Value: text})
	if err == nil && !result.Swapped {
		err = fmt.Errorf("%w: table %q was altered concurrently", meta.ConfigConflict, t.Name)
	}
	return err
}

func (t *Table) alterColumns(a protocol.Alteration) ([]arrow.Field, []int32, error) {
	o, fields, ids := t.Options, t.Newest().Schema.Fields(), slices.Clone(t.Newest().Fields)
	find := func(among []arrow.Field, name string, keepsName bool) (int, error) {
		at := slices.IndexFunc(among, func(f arrow.Field) bool { return f.Name == name })
		switch {
		case at < 0:
			return 0, invalid("table %q has no column %q", t.Name, name)
		case slices.Contains(slices.Concat(o.PrimaryKey, o.BucketKey, o.PartitionBy), name):
			return 0, invalid("column %q is a key or partition column and cannot change", name)
		case !keepsName && (name == o.VersionColumn || o.Aggregates[name] != ""):
			return 0, invalid("column %q is used by the merge rule and can only be widened", name)
		}
		return at, nil
	}
	for _, name := range a.Drop {
		at, err := find(fields, name, false)
		if err != nil {
			return nil, nil, err
		}
		fields, ids = slices.Delete(fields, at, at+1), slices.Delete(ids, at, at+1)
	}
	before := slices.Clone(fields)
	for name, to := range a.Rename {
		at, err := find(before, name, false)
		if err != nil {
			return nil, nil, err
		}
		fields[at].Name = to
	}
	for _, f := range plainFields(a.Widen) {
		at, err := find(fields, f.Name, true)
		if err != nil {
			return nil, nil, err
		}
		if !arrowcast.Castable(fields[at].Type, f.Type) || arrowcast.IsExtension(fields[at]) {
			return nil, nil, invalid("column %q cannot be widened from %s to %s", f.Name, fields[at].Type, f.Type)
		}
		fields[at].Type = f.Type
	}
	last := int32(0)
	for _, v := range t.Versions {
		last = max(last, slices.Max(v.Fields))
	}
	for _, f := range plainFields(a.Add) {
		last++
		fields, ids = append(fields, f), append(ids, last)
	}
	return fields, ids, nil
}

func plainFields(s protocol.Schema) []arrow.Field {
	if s.Schema == nil {
		return nil
	}
	return arrowcast.PlainSchema(s.Schema).Fields()
}

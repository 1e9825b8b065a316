package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// widenForVersions widens columns until they hold the values of all compatible schema versions among the changes, as far as the table
// allows. A type that suits one part may not suit an earlier one, so it starts over after a change.
func (r *run) widenForVersions(ctx context.Context, table *tablecatalog.Table, changes *convert.Changes) (*tablecatalog.Table, error) {
	refused := map[string]bool{}
	parts := slices.Concat(changes.Rows, changes.Deletes)
	for at := 0; at < len(parts); at++ {
		widenings, err := r.converter.Widenings(ctx, table.Newest().Schema, table.Options, parts[at])
		if err != nil {
			return nil, err
		}
		before := table.Newest().ID
		table, err = r.widen(ctx, table, widenings, refused)
		if err != nil {
			return nil, err
		}
		if table.Newest().ID != before {
			at = -1
		}
	}
	return table, nil
}

// widenForFailures widens the columns that have refused Debezium's values without a schema, and decodes the records again.
func (r *run) widenForFailures(ctx context.Context, table *tablecatalog.Table, records []convert.Record, changes *convert.Changes) (*tablecatalog.Table, *convert.Changes, error) {
	refused := map[string]bool{}
	for {
		widenings, err := r.converter.WideningsForFailures(ctx, table.Newest().Schema, table.Options, changes)
		if err != nil {
			return nil, nil, err
		}
		before := table.Newest().ID
		table, err = r.widen(ctx, table, widenings, refused)
		if err != nil || table.Newest().ID == before {
			return table, changes, err
		}
		changes, err = r.converter.Decode(ctx, records, table.Newest().Schema)
		if err != nil {
			return nil, nil, err
		}
	}
}

// widen returns the table after some changes. It leaves out the columns in refused, and adds those that the table refuses. If
// a column of a key has to change, it starts a rebuild, and fails until that has replaced the table.
func (r *run) widen(ctx context.Context, table *tablecatalog.Table, widenings []convert.Widening, refused map[string]bool) (*tablecatalog.Table, error) {
	var keys []arrow.Field
	isOptional := false
	for _, w := range widenings {
		if w.Rebuilds {
			keys = append(keys, w.Column)
			isOptional = w.Optional
		}
		if refused[w.Column.Name] || w.Rebuilds {
			continue
		}
		changed, err := r.widenColumn(ctx, table, w)
		if err != nil {
			return nil, fmt.Errorf("changing the columns of table %q: %w", r.def.Table, err)
		}
		before := table.Newest().ID
		if table, err = r.table(); err != nil {
			return nil, err
		}
		refused[w.Column.Name] = !changed || table.Newest().ID == before
	}
	if len(keys) == 0 || !r.mayAwaitRebuild() {
		return table, nil
	}
	err := r.requestRebuild(ctx, table, protocol.Reshape{Types: protocol.Schema{Schema: arrow.NewSchema(keys, nil)}})
	if isOptional && errors.Is(err, errNeedsRebuild) {
		return table, nil
	}
	return nil, err
}

// widenColumn reports whether the table has taken one of the two types.
func (r *run) widenColumn(ctx context.Context, table *tablecatalog.Table, w convert.Widening) (bool, error) {
	for _, f := range []arrow.Field{w.Column, w.Text} {
		growth := &convert.Growth{Widens: true}
		growth.Widen.Schema = arrow.NewSchema([]arrow.Field{f}, nil)
		err := r.target.alter(ctx, table, growth)
		if err == nil || (tableservice.KindOf(err) != tableservice.Invalid && !errors.Is(err, meta.SchemaLimit)) {
			return err == nil, err
		}
	}
	return false, nil
}

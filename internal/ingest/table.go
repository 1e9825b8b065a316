package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var errNoColumns = errors.New("it has no value from which a table could be created")

// bind creates the table for the first records unless it exists, and puts it into the definition. If they give no row, it
// returns what becomes of them.
func (r *run) bind(ctx context.Context, records []convert.Record) (*convert.Batch, error) {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	t, err := r.o.Catalog.Table(r.Table)
	if err == nil {
		if err := r.checkKeyed(t); err != nil {
			return nil, err
		}
		return nil, r.redefine(ctx, func(d *definition) { d.TableID, d.Buckets = t.ID, t.Buckets })
	}
	if err := r.detect(ctx, records); err != nil {
		return nil, err
	}
	changes, err := r.converter.Decode(ctx, records, r.converter.Declared())
	if err != nil {
		return nil, err
	}
	if b, err := r.truncate(ctx, records, changes); b != nil || err != nil { // older changes may still come
		return b, err
	}
	schema, options, err := r.converter.NewTable(ctx, records, changes)
	if err != nil {
		return nil, err
	}
	if schema == nil {
		return r.withoutTable(changes, errNoColumns), nil
	}
	if err := r.checkOptions(options, schema); err != nil {
		return nil, err
	}
	_, err = r.o.Tables.CreateTable(ctx, protocol.CreateTable{Named: protocol.Named{Name: r.Table}, Schema: protocol.Schema{Schema: schema}, Options: options})
	switch {
	case err == nil, errors.Is(err, tablecatalog.ErrExists):
		return r.bind(ctx, records)
	case tableservice.KindOf(err) != tableservice.Invalid:
		return nil, fmt.Errorf("creating table %q: %w", r.Table, err)
	case len(records) > 1:
		return nil, convert.ErrSplit
	}
	return r.withoutTable(changes, fmt.Errorf("no table can have its columns: %w", err)), nil
}

// checkOptions fails if the definition is to blame that no table can be made of the first records. Once they have passed together,
// what goes wrong with some of them is the fault of single records, which must not stop the ingestion.
func (r *run) checkOptions(options protocol.Options, schema *arrow.Schema) error {
	if r.optionsFit {
		return nil
	}
	fields := schema.Fields()
	if declared := r.converter.Declared(); declared == nil || !declared.HasField(protocol.ChangeColumn) {
		fields = slices.DeleteFunc(fields, func(f arrow.Field) bool { return f.Name == protocol.ChangeColumn && len(options.PrimaryKey) > 0 })
	}
	if _, err := tablecatalog.ResolveOptions(options, arrow.NewSchema(fields, nil)); err != nil {
		return fmt.Errorf("the first records do not go with the options of table %q: %w", r.Table, err)
	}
	r.optionsFit = true
	return nil
}

// withoutTable returns what becomes of records while there is no table: rows fail, and deletes have nothing to delete.
func (r *run) withoutTable(changes *convert.Changes, reason error) *convert.Batch {
	b := &convert.Batch{Failures: changes.Failures}
	if r.Format != protocol.FormatDebezium && len(r.Options.PrimaryKey) == 0 {
		b.Tombstones = int64(len(changes.Tombstones))
	}
	for _, part := range changes.Rows {
		b.Failures = append(b.Failures, part.Fail(reason)...)
	}
	return b
}

// detect makes Debezium the format, if none was given and the first records are its events.
func (r *run) detect(ctx context.Context, records []convert.Record) error {
	if r.Format != "" {
		return nil
	}
	is, err := r.converter.IsDebezium(ctx, records)
	if !is {
		return err
	}
	return r.redefine(ctx, func(d *definition) { d.Format = protocol.FormatDebezium })
}

// grow changes the table so that it takes decoded rows. Those that no change can make fit become failures.
func (r *run) grow(ctx context.Context, table *tablecatalog.Table, records []convert.Record, changes *convert.Changes) (*tablecatalog.Table, error) {
	var fitting []convert.Part
	for _, part := range changes.Rows {
		growth := r.converter.Grow(table.Newest().Schema, table.Options, part)
		if growth == nil {
			fitting = append(fitting, part)
			continue
		}
		switch err := r.alter(ctx, table, growth); {
		case err == nil:
			fitting = append(fitting, part)
		case tableservice.KindOf(err) != tableservice.Invalid && !errors.Is(err, meta.SchemaLimit):
			return nil, fmt.Errorf("changing the columns of table %q: %w", r.Table, err)
		case part.Inferred && len(records) > 1:
			return nil, convert.ErrSplit
		default:
			changes.Failures = append(changes.Failures, part.Fail(fmt.Errorf("the table cannot change for it: %w", err))...)
		}
		var err error
		if table, err = r.table(); err != nil {
			return nil, err
		}
	}
	changes.Rows = fitting
	return table, nil
}

// alter uses the action that needs fewer rights if it can.
func (r *run) alter(ctx context.Context, table *tablecatalog.Table, growth *convert.Growth) (err error) {
	name := protocol.Named{Name: r.Table}
	if table.Options.AddColumns && !growth.Widens {
		_, err = r.o.Tables.AddColumns(ctx, protocol.AddColumns{Named: name, Schema: protocol.Schema{Schema: growth.Input}})
		return err
	}
	_, err = r.o.Tables.AlterTable(ctx, protocol.AlterTable{Named: name, Alteration: growth.Alteration})
	if now, lookupErr := r.table(); err != nil && lookupErr == nil && now.Newest().ID != table.Newest().ID {
		return tableservice.Errorf(tableservice.Aborted, "the table was altered at the same time: %v", err)
	}
	return err
}

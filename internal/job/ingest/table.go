package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var errNoColumns = errors.New("it has no value from which a table could be created")

// bind creates the table for the first records unless it exists, and plans to put it into the definition. If they give no row, it
// plans what becomes of them.
func (r *run) bind(ctx context.Context, records []convert.Record) (plan, error) {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	t, err := r.o.Catalog.Table(r.def.Table)
	if err == nil {
		return plan{change: func(d *definition) { d.bindToExisting(t) }}, r.def.checkKeyed(t)
	}
	first, p, err := r.planTable(ctx, records)
	if first == nil {
		return p, err
	}
	if err := r.checkOptions(first.definition.Options, first.definition.Schema.Schema); err != nil {
		return plan{}, err
	}
	_, err = r.o.Tables.DDL.CreateTable(ctx, first.definition)
	switch {
	case err == nil, errors.Is(err, tablecatalog.ErrExists):
		return r.bind(ctx, records)
	case tableservice.KindOf(err) != tableservice.Invalid:
		return plan{}, fmt.Errorf("creating table %q: %w", r.def.Table, err)
	case len(records) > 1:
		return inHalves(records), nil
	}
	return r.withoutTable(first.changes, fmt.Errorf("no table can have its columns: %w", err)), nil
}

// firstTable is the table that some records call for, and what they say.
type firstTable struct {
	definition protocol.CreateTable
	changes    *convert.Changes
}

// planTable changes nothing. If the records call for no table yet, it returns what to do instead.
func (r *run) planTable(ctx context.Context, records []convert.Record) (*firstTable, plan, error) {
	if r.def.Format == "" && len(r.def.KeyColumns) == 0 {
		isDebezium, err := r.converter.IsDebezium(ctx, records)
		if err != nil {
			return nil, plan{}, err
		}
		if isDebezium {
			return nil, plan{change: func(d *definition) { d.Format = protocol.FormatDebezium }}, nil
		}
	}
	// A named key that only repeats the events' own is dropped, so that a later change of that is reported at once.
	redundant, err := r.converter.NamesRecordKey(ctx, records)
	if err != nil {
		return nil, plan{}, err
	}
	if redundant {
		return nil, plan{change: func(d *definition) { d.Options.PrimaryKey = nil }}, nil
	}
	changes, err := r.converter.Decode(ctx, records, r.converter.Declared())
	if err != nil {
		return nil, plan{}, err
	}
	// A truncation counts without a table too, because older changes may still come.
	if p, found := r.findTruncation(records, changes); found {
		return nil, p, nil
	}
	schema, options, err := r.converter.NewTable(ctx, records, changes)
	if err != nil {
		return nil, plan{}, err
	}
	if schema == nil {
		return nil, r.withoutTable(changes, errNoColumns), nil
	}
	// The columns of a later key must not get into the table, where they would hide that the key was renamed.
	keyChange, err := r.converter.FirstKeyChange(ctx, records, changes, options.PrimaryKey)
	if err != nil {
		return nil, plan{}, err
	}
	if keyChange != nil && len(records) > 1 {
		return nil, isolating(keyChange.Index), nil
	}
	if rename := r.findRename(nil, options.PrimaryKey, changes); rename != nil { // nor must a later name of another column
		return nil, isolating(rename.index), nil
	}
	if p := r.planFirstBackfill(options.PrimaryKey, changes); p.splitAt > 0 {
		return nil, p, nil
	}
	mixes, err := r.converter.MixesOrdered(ctx, records, schema)
	if err != nil {
		return nil, plan{}, err
	}
	if mixes {
		return nil, inHalves(records), nil
	}
	definition := protocol.CreateTable{Name: r.def.Table, Schema: protocol.Schema{Schema: schema}, Options: options}
	return &firstTable{definition: definition, changes: changes}, plan{}, nil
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
		return fmt.Errorf("the first records do not go with the options of table %q: %w", r.def.Table, err)
	}
	if err := convert.CheckCompared(r.def.IngestionSpec, schema, options); err != nil {
		return fmt.Errorf("%w; give it a type with 'tidemark ingest alter %s --schema', which may be string", err, r.def.Name)
	}
	r.optionsFit = true
	return nil
}

// withoutTable plans what becomes of records while there is no table: rows fail, and deletes have nothing to delete.
func (r *run) withoutTable(changes *convert.Changes, reason error) plan {
	b := &convert.Batch{Failures: changes.Failures, Filtered: changes.Filtered, Skipped: changes.Skipped()}
	if r.def.Format != protocol.FormatDebezium && len(r.def.Options.PrimaryKey) == 0 {
		b.Tombstones = int64(len(changes.Tombstones))
	}
	for _, part := range changes.Rows {
		b.Failures = append(b.Failures, part.Fail(reason)...)
	}
	return plan{batch: b}
}

// fit changes the table so that it takes decoded rows, and plans to store them. Those that no change can make fit become failures.
func (r *run) fit(ctx context.Context, table *tablecatalog.Table, records []convert.Record, changes *convert.Changes) (plan, error) {
	if err := cmp.Or(checkNoDefaults(table), r.def.checkUnmatched(table)); err != nil {
		return plan{}, tablejob.Lasting(err)
	}
	former := r.worker.formerNames(table)
	table, changes, err := r.widenForFailures(ctx, table, records, changes)
	if err != nil {
		return plan{}, err
	}
	table, err = r.widenForVersions(ctx, table, changes)
	if err != nil {
		return plan{}, err
	}
	options := table.Options
	var fitting []convert.Part
	pending := changes.Rows
	divided := 0 // the first so many of pending have only the new fields that each of their rows needs
	for len(pending) > 0 {
		part := r.converter.WithTexts(table.Newest().Schema, options, pending[0])
		pending = pending[1:]
		isDivided := divided > 0
		divided = max(divided-1, 0)
		growth := r.converter.Grow(table.Newest().Schema, options, part)
		if growth == nil {
			fitting = append(fitting, part)
			continue
		}
		if err := r.converter.CheckNewDefaults(changes); err != nil {
			return plan{}, tablejob.Lasting(err)
		}
		latest, err := r.table()
		if err != nil {
			return plan{}, err
		}
		if !r.worker.formerNames(latest).Equal(former) { // the growth might undo a rename or a drop
			return r.convert(ctx, group{records: records})
		}
		err = r.target.alter(ctx, table, growth)
		switch {
		case err == nil:
			fitting = append(fitting, part)
		case tableservice.KindOf(err) != tableservice.Invalid && !errors.Is(err, meta.SchemaLimit):
			return plan{}, fmt.Errorf("changing the columns of table %q: %w", r.def.Table, err)
		case r.converter.CanRestrain(changes, part):
			changes, err = r.converter.DecodeAgain(ctx, records, table.Newest().Schema, changes, err)
			if err != nil {
				return plan{}, err
			}
			return r.fit(ctx, table, records, changes)
		case part.Inferred && !isDivided: // the refused column may be that of one record
			parts, err := part.ByNewFields(table.Newest().Schema)
			if err != nil {
				return plan{}, err
			}
			pending = append(parts, pending...)
			divided = len(parts)
		default:
			changes.Failures = append(changes.Failures, part.Fail(fmt.Errorf("the table cannot change for it: %w", err))...)
		}
		table, err = r.table()
		if err != nil {
			return plan{}, err
		}
	}
	if !r.worker.formerNames(table).Equal(former) { // the rows have the names from before that
		return r.convert(ctx, group{records: records})
	}
	changes.Rows = fitting
	changes.Conform(table.Newest().Schema, table.Options.PrimaryKey)
	batch, err := r.converter.Assemble(ctx, records, changes, table.Newest().Schema, table.Options.PrimaryKey)
	return plan{table: table, batch: batch, changes: changes}, err
}

// target is the table that a run fits records to.
type target interface {
	table() (*tablecatalog.Table, error)
	alter(ctx context.Context, table *tablecatalog.Table, growth *convert.Growth) error
}

// storedTable is the table that a definition is bound to.
type storedTable struct {
	o   *Options
	def *definition
}

func (s storedTable) table() (*tablecatalog.Table, error) {
	t, err := s.o.Catalog.ByID(s.def.TableID)
	if tableservice.KindOf(err) == tableservice.NotFound {
		return nil, tablejob.Lasting(fmt.Errorf("table %q was dropped; %s", s.def.Table, s.def.restartHint()))
	}
	return t, err
}

// alter uses the action that needs fewer rights if it can.
func (s storedTable) alter(ctx context.Context, table *tablecatalog.Table, growth *convert.Growth) error {
	if table.Options.AddColumns && !growth.Widens {
		return s.o.Tables.DDL.AddColumnsAsPlanned(ctx, table, growth.Input)
	}
	if table.Options.AddColumns && growth.Inferred {
		if err := auth.Authorize(ctx, auth.Write, auth.Topic(s.def.Table)); err != nil {
			return err
		}
		ctx = auth.WithoutSession(ctx)
	}
	err := s.o.Tables.DDL.AlterAsPlanned(ctx, table, growth.Alteration)
	if err == nil {
		return nil
	}
	if now, lookupErr := s.table(); lookupErr == nil && now.Newest().ID != table.Newest().ID {
		return tableservice.Errorf(tableservice.Aborted, "the table was altered at the same time: %v", err)
	}
	return err
}

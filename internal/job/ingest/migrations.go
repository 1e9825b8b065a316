package ingest

import (
	"context"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/debezium"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// maxMigrations is how many of a source's latest migrations the progress keeps.
const maxMigrations = 20

// noteMigrations compares the columns of each Debezium event with those of the one before. A migration rewrites rows without an
// event for them, so the table can differ from its source afterwards, and a person must be able to see where.
func (p *progress) noteMigrations(records []convert.Record, b *convert.Batch) {
	if b.HasDocuments() { // each has its own fields
		return
	}
	for i := range b.Events {
		columns := b.Events[i].Columns
		if len(columns) == 0 || slices.Equal(columns, p.SourceColumns) {
			continue
		}
		m := debezium.CompareColumns(p.SourceColumns, columns)
		if p.SourceColumns != nil && len(m.Added)+len(m.Dropped)+len(m.Retyped) > 0 {
			m.Partition = records[i].Partition
			m.Offset = records[i].Offset
			p.Migrations = append(slices.Clip(lastOf(p.Migrations, maxMigrations-1)), m)
			isRename := len(m.Added) == len(m.Dropped) // as far as events can tell
			if !isRename && slices.ContainsFunc(m.Added, func(name string) bool { return mayLackBackfill(b, i, name) }) {
				p.addCaveats(convert.UnsureDefault)
			}
		}
		p.SourceColumns = columns
	}
}

// describeMigrations adds the commands for the columns that the source has lost and the table still has.
func (s *Service) describeMigrations(d *definition, p progress) []protocol.IngestionMigration {
	table, err := s.o.Catalog.ByID(d.TableID)
	if err != nil {
		return p.Migrations
	}
	schema := table.Newest().Schema
	migrations := slices.Clone(p.Migrations)
	for i := range migrations {
		m := &migrations[i]
		for at, name := range m.Dropped {
			isBack := slices.ContainsFunc(p.SourceColumns, func(c convert.SourceColumn) bool { return c.Name == name })
			if isBack || !schema.HasField(name) || slices.Contains(table.Options.PrimaryKey, name) {
				continue
			}
			if len(m.Added) == len(m.Dropped) {
				verb := "alter"
				if schema.HasField(m.Added[at]) { // it has the values of newer rows
					verb = "rebuild"
				}
				m.IfRenamed = append(m.IfRenamed, tableCommand(verb, table, "--rename", cmdline.JoinList(name+"="+m.Added[at])))
			}
			m.IfDropped = append(m.IfDropped, tableCommand("alter", table, "--drop", cmdline.JoinList(name)))
		}
	}
	return migrations
}

// describeMisfits adds the command that lets each field take the values that it has left in the rest.
func (s *Service) describeMisfits(d *definition, p progress) (misfits []protocol.IngestionMisfits) {
	table, err := s.o.Catalog.ByID(d.TableID)
	if err != nil {
		return nil
	}
	columns := table.Newest().Schema.Fields()
	var positions []int
	for _, m := range p.Misfits {
		if at := m.MakeText(columns); at >= 0 {
			positions = append(positions, at)
			misfits = append(misfits, protocol.IngestionMisfits{Path: m.Path, Values: m.Values})
		}
	}
	// The fields of one column share a command, so that none undoes another.
	for i, at := range positions {
		misfits[i].Command = tableCommand("rebuild", table, "--type", arrowtext.FormatName(columns[at].Name)+"="+arrowtext.FormatType(columns[at].Type))
	}
	return misfits
}

// tableCommand returns a command line for a POSIX shell.
func tableCommand(verb string, table *tablecatalog.Table, arguments ...string) string {
	return cmdline.Join(append([]string{"tidemark", "table", verb, table.Name}, arguments...)...)
}

// planKeyChange handles Debezium's events whose key has other fields than the table's, before those can become columns. If a rebuild
// can give the table that key, the ingestion waits, because only a person knows whether the stored rows keep their identity. The plan
// is zero if there is no such event.
func (r *run) planKeyChange(ctx context.Context, table *tablecatalog.Table, records []convert.Record, changes *convert.Changes) (plan, error) {
	change, err := r.converter.FirstKeyChange(ctx, records, changes, table.Options.PrimaryKey)
	switch {
	case err != nil || change == nil:
		return plan{}, err
	case change.Index > 0:
		return isolating(change.Index), nil
	case int(change.Count) < len(records):
		return plan{splitAt: int(change.Count)}, nil
	}
	advice := keyAdvice(table, slices.Concat(change.Kept, change.Fields), changes.Events[0].Columns)
	if advice == "" || !r.mayAwaitRebuild() {
		b := &convert.Batch{}
		for index := range change.Count {
			b.Failures = append(b.Failures, convert.Failure{Index: index, Err: convert.OtherKeyError(change.Fields, table.Options.PrimaryKey)})
		}
		return plan{batch: b}, nil
	}
	return r.awaitDecision(records, fmt.Errorf("the record's key has the fields %q, but the table's primary key is %q; %s", change.Fields, table.Options.PrimaryKey, advice))
}

// mayAwaitRebuild reports whether the run can wait for a rebuild of the table. A replay cannot, because the swap waits for it.
func (r *run) mayAwaitRebuild() bool { return r.mayWait != nil }

// keyAdvice returns how a table gets the key with some fields, or "" if its rows lack their values. source may be nil.
func keyAdvice(table *tablecatalog.Table, fields []string, source []convert.SourceColumn) string {
	schema, primaryKey := table.Newest().Schema, table.Options.PrimaryKey
	if isFormerKey(table, fields) {
		return ""
	}
	unknown := slices.DeleteFunc(slices.Clone(fields), schema.HasField)
	if len(unknown) == 0 {
		return "the ingestion goes on after `" + tableCommand("rebuild", table, "--primary-key", cmdline.JoinList(fields...)) + "`"
	}
	gone := slices.DeleteFunc(slices.Clone(primaryKey), func(name string) bool {
		return slices.Contains(fields, name) || slices.ContainsFunc(source, func(c convert.SourceColumn) bool { return c.Name == name })
	})
	if len(gone) != len(unknown) || len(fields) != len(primaryKey) {
		return ""
	}
	var arguments []string
	for i, name := range gone {
		arguments = append(arguments, "--rename", cmdline.JoinList(name+"="+unknown[i]))
	}
	return "if the source has renamed its key, the ingestion goes on after `" + tableCommand("rebuild", table, arguments...) + "`"
}

// isFormerKey reports whether a rebuild has renamed some fields to those of the primary key. A connector that restarts can send
// events from before that again.
func isFormerKey(table *tablecatalog.Table, fields []string) bool {
	return slices.ContainsFunc(table.Lifecycle.Predecessors, func(p protocol.Predecessor) bool {
		renames, _ := table.Lineage().RenamesSince(routing.Identity{ID: p.ID})
		return slices.Equal(renames.Names(fields), table.Options.PrimaryKey)
	})
}

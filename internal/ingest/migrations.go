package ingest

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/meta"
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
		m := compareColumns(p.SourceColumns, columns)
		if p.SourceColumns != nil && len(m.Added)+len(m.Dropped)+len(m.Retyped) > 0 {
			m.Partition = records[i].Partition
			m.Offset = records[i].Offset
			p.Migrations = append(slices.Clip(lastOf(p.Migrations, maxMigrations-1)), m)
		}
		p.SourceColumns = columns
	}
}

func compareColumns(before, after []convert.SourceColumn) (m protocol.IngestionMigration) {
	types := map[string]uint32{}
	for _, c := range before {
		types[c.Name] = c.Type
	}
	for _, c := range after {
		old, existed := types[c.Name]
		delete(types, c.Name)
		if !existed {
			m.Added = append(m.Added, c.Name)
		} else if old != c.Type && old != 0 && c.Type != 0 {
			m.Retyped = append(m.Retyped, c.Name)
		}
	}
	for _, c := range before {
		if _, isGone := types[c.Name]; isGone {
			m.Dropped = append(m.Dropped, c.Name)
		}
	}
	return m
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
				m.IfRenamed = append(m.IfRenamed, tableCommand(verb, table, "--rename", name+"="+m.Added[at]))
			}
			m.IfDropped = append(m.IfDropped, tableCommand("alter", table, "--drop", name))
		}
	}
	return migrations
}

// tableCommand returns a command line for a POSIX shell.
func tableCommand(verb string, table *tablecatalog.Table, arguments ...string) string {
	words := append([]string{"tidemark", "table", verb, table.Name}, arguments...)
	for i, word := range words {
		const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.,="
		if strings.Trim(word, plain) != "" {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

// planKeyChange stops before a Debezium event whose key has other fields than the table's, if a rebuild can give it those. Only a
// person knows whether the stored rows keep their identity. The plan is zero if there is no such event.
func (r *run) planKeyChange(ctx context.Context, table *tablecatalog.Table, records []convert.Record, changes *convert.Changes) (plan, error) {
	change, err := r.converter.FirstKeyChange(ctx, records, changes, table.Options.PrimaryKey)
	if err != nil || change == nil {
		return plan{}, err
	}
	record := &records[change.Index]
	advice := keyAdvice(table, slices.Concat(change.Kept, change.Fields), changes.Events[change.Index].Columns)
	if advice == "" || r.def.isReplaying() || r.o.Meta.View().Level() < meta.LevelRebuild {
		return plan{}, nil
	}
	if len(records) > 1 {
		return isolating(change.Index), nil
	}
	cause := fmt.Errorf("the record's key has the fields %q, but the table's primary key is %q; %s", change.Fields, table.Options.PrimaryKey, advice)
	if r.def.skips(record.Partition, record.Offset) || r.readers[record.Partition].rejected[record.Offset] {
		return failing(cause), nil
	}
	return plan{}, r.worker.blockedByRecord(record.Partition, record.Offset, fmt.Errorf("offset %d: %w", record.Offset, cause))
}

// keyAdvice returns how a table gets the key with some fields, or "" if its rows lack their values. source may be nil.
func keyAdvice(table *tablecatalog.Table, fields []string, source []convert.SourceColumn) string {
	schema, primaryKey := table.Newest().Schema, table.Options.PrimaryKey
	unknown := slices.DeleteFunc(slices.Clone(fields), schema.HasField)
	if len(unknown) == 0 {
		return "the ingestion goes on after `" + tableCommand("rebuild", table, "--primary-key", strings.Join(fields, ",")) + "`"
	}
	gone := slices.DeleteFunc(slices.Clone(primaryKey), func(name string) bool {
		return slices.Contains(fields, name) || slices.ContainsFunc(source, func(c convert.SourceColumn) bool { return c.Name == name })
	})
	if len(gone) != len(unknown) || len(fields) != len(primaryKey) {
		return ""
	}
	var arguments []string
	for i, name := range gone {
		arguments = append(arguments, "--rename", name+"="+unknown[i])
	}
	return "if the source has renamed its key, the ingestion goes on after `" + tableCommand("rebuild", table, arguments...) + "`"
}

package ingest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/format/table/softdelete"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/changelogmap"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// Purges finds and erases the copies that ingestions have of a table's rows.
type Purges struct {
	o            *Options
	definitions  *definitions
	errorsTables *errorsTables
	waits        *Waits
}

// EraseLastErrors removes the last error, which may quote a record, from the progress of the ingestions that fill a table or write
// their errors to it. It first lets those that fill it catch up, so that [Purges.Copies] knows how far they have read.
func (pg *Purges) EraseLastErrors(ctx context.Context, t *tablecatalog.Table) error {
	pg.waits.AwaitSavedProgress(ctx, t)
	x := pg.definitions.index()
	for _, d := range slices.Concat(x.byTableID[t.ID], x.byErrors[withoutErrorsNumber(t.Name)]) {
		if err := pg.eraseLastError(ctx, d); err != nil {
			return fmt.Errorf("ingestion %q: %w", d.Name, err)
		}
	}
	return nil
}

func (pg *Purges) eraseLastError(ctx context.Context, d *definition) error {
	return jobrecord.RetryConflicts(func() error {
		var p progress
		version, err := jobrecord.Read(pg.o.Meta.View(), d.progressKey(), &p)
		if err != nil || p.LastError == "" {
			return err
		}
		p.LastError = ""
		_, err = jobrecord.Swap(ctx, pg.o.Meta, d.progressKey(), version, p, errChanged)
		return err
	})
}

// Copies is a [tableservice.CopyFinder]. It names only what the caller may describe.
func (pg *Purges) Copies(ctx context.Context, t *tablecatalog.Table) (copies []tableservice.Copy, err error) {
	add := func(about string, c tableservice.Copy) {
		if !auth.Allowed(ctx, auth.Describe, auth.Topic(about)) {
			c = tableservice.Copy{What: "a topic or table that you may not describe has copies of the rows"}
		}
		if !slices.Contains(copies, c) {
			copies = append(copies, c)
		}
	}
	if t.Keyed() && t.Newest().Schema.HasField(softdelete.Column) {
		add(t.Name, tableservice.Copy{What: "soft deletes keep the rows that the source has deleted", Command: tableservice.EraseRowsCommand(t, softdelete.Column+" is not null")})
	}
	x := pg.definitions.index()
	errorsTables := map[string]bool{t.Name + "_errors": true} // which outlives its ingestion
	for _, d := range x.byTableID[t.ID] {
		errorsTables[pg.errorsTables.nameOf(d)] = true
		if topic, exists := x.view.TopicByID(d.TopicID); exists {
			c, err := pg.copyInTopic(x.view, d, topic)
			if err != nil {
				return nil, err
			}
			add(topic.Name, c)
		}
		if d.Paused && d.Obstacle != nil {
			add(d.Topic, tableservice.Copy{
				What:    fmt.Sprintf("ingestion %s is paused at a record, which its reason may quote", d.Name),
				Command: cmdline.Join("tidemark", "ingest", "resume", d.Name, "--skip") + " && " + cmdline.Join("tidemark", "table", "purge", t.Name, "--execute"),
			})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(errorsTables)) {
		if errs, err := pg.o.Catalog.Table(name); err == nil && checkErrorsTable(errs) == nil {
			add(name, tableservice.Copy{
				What:    fmt.Sprintf("table %s has the records that did not fit, so replace TEXT with a value of those to erase", name),
				Command: tableservice.EraseRowsCommand(errs, "value like '%TEXT%'"),
			})
		}
	}
	if changelog, exists := changelogmap.Find(x.view, t.Name, t.ID); exists {
		for _, d := range x.byTopic[changelog.Topic()] {
			add(d.Table, tableservice.Copy{
				What:    fmt.Sprintf("ingestion %s has copied the changelog to table %s, so delete the rows there too", d.Name, d.Table),
				Command: cmdline.Join("tidemark", "table", "purge", d.Table, "--execute"),
			})
		}
	}
	return copies, nil
}

// copyInTopic gives a command that spares the records which the ingestion has not stored.
func (pg *Purges) copyInTopic(view *meta.State, d *definition, topic *meta.Topic) (tableservice.Copy, error) {
	what := fmt.Sprintf("topic %s may have the records that the rows were made of", topic.Name)
	if storage, _ := topic.Config("tidemark.storage"); storage == "changelog" {
		return tableservice.Copy{What: what + ", so delete the rows of that table too", Command: cmdline.Join("tidemark", "table", "purge", topic.Name, "--execute")}, nil
	}
	config, err := pg.o.TopicConfig(topic.Name, objectstate.Settings(topic))
	if err != nil {
		return tableservice.Copy{}, err
	}
	if !config.CleanupPolicy.Deletes() {
		return tableservice.Copy{
			What:    what + ", until compaction finds a later record with the same key, such as a tombstone",
			Command: cmdline.Join("tidemark", "topic", "alter", topic.Name, "--config", "max.compaction.lag.ms=3600000"),
		}, nil
	}
	p, err := loadProgress(view, d)
	offsets := make([]string, topic.Partitions())
	for partition := range topic.Partitions() {
		offsets[partition] = fmt.Sprintf("%d=%d", partition, p.position(partition).Next)
	}
	return tableservice.Copy{
		What:    what + ", and its other readers may still need them",
		Command: cmdline.Join("tidemark", "topic", "delete-records", topic.Name, "--before", strings.Join(offsets, ","), "--execute"),
	}, err
}

package tableservice

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// place is somewhere, other than memory, that can hold the values of a table's rows.
type place struct {
	// waitingFor is what a purge shows as its progress, and in its error.
	waitingFor string
	// erase removes the deleted values. What it cannot remove yet goes into the result's Left, and what is not the table's into its Notes.
	erase func(*purge, context.Context) error
}

// places lists them all, in the order in which a purge visits them. Whatever stores a user's values somewhere new adds itself here.
// The seeded test of erasure finds a place that is missing.
func places() []place {
	return []place{
		{"the table's views to catch up and be purged", (*purge).purgeViews}, // while they can still read the changelog and the old tables
		{"the drop of the old tables that rebuilds have kept, and of the rows that statements have staged", (*purge).dropOldTables},
		{"the buckets' leaders", (*purge).findChangelogEnds},
		{"the lake to finish its round and rewrite its files", (*purge).purgeLake}, // which must have what the logs then lose
		{"the buckets to rewrite their objects", (*purge).purgeBuckets},            // logs, changelogs and snapshots
		{"the search of _rest for dropped columns", (*purge).searchRest},
		{"the removal of empty partitions and dropped lakes", (*purge).purgeUnused},
		{"the ingestions to catch up and forget their last errors", (*purge).eraseIngestionErrors},
		{"the nodes", (*purge).eraseOnAllNodes}, // WALs, replaced objects, local files, statistics, SQL workers, their results and the recovery catalog
		{"the deletion of interrupted uploads", (*purge).eraseUploads},
		{"the deletion of what rebuilds have kept", (*purge).eraseRebuildObjects}, // conditions and findings
		{"the listing of the object store", (*purge).checkListing},
		{"the metadata to erase its history", (*purge).eraseInMetadata},
		{"the list of copies that jobs have", (*purge).nameCopies}, // topics, errors tables, sources and the states of jobs
	}
}

// Copy is a place outside a table that may have its deleted rows, and that a purge may not change.
type Copy struct {
	// What says what is kept where, and Command removes it. If the user must replace a word of the command, What says so.
	What, Command string
}

// CopyFinder returns the copies of a table's rows that one kind of job knows of. ctx has the user's session.
type CopyFinder func(context.Context, *tablecatalog.Table) ([]Copy, error)

// EraseRowsCommand returns the command that deletes the rows of a primary-key table that match a filter, and purges it.
func EraseRowsCommand(t *tablecatalog.Table, where string) string {
	return cmdline.Join("tidemark", "read", t.Name, "--columns", cmdline.JoinList(t.Options.PrimaryKey...), "--format", "jsonl", "--where", where) +
		" | " + cmdline.Join("tidemark", "delete", t.Name, "--keys", "-", "--format", "jsonl") +
		" && " + cmdline.Join("tidemark", "table", "purge", t.Name, "--execute")
}

// dropOldTables leaves the tables that are created meanwhile, since nobody had deleted their rows when the purge began.
func (p *purge) dropOldTables(ctx context.Context) error {
	for _, owned := range p.purges.catalog.Owned(p.table) {
		for {
			t, err := p.purges.catalog.ByID(owned.ID)
			if err == nil {
				err = p.dropOwned(ctx, t)
			}
			if err == nil || errors.Is(err, tablecatalog.ErrNotFound) {
				break
			}
			if !errors.Is(err, meta.ConfigConflict) && !errors.Is(err, meta.TableNotExist) { // such as by a load that has just ended
				return err
			}
		}
	}
	return nil
}

// dropOwned keeps the staged table of a committed load. It waits for one that is appending, and then gives a conflict, since the table
// may stay for the next statement. One that has stopped has the only copy of some rows, and keeps a retry from doubling the others.
func (p *purge) dropOwned(ctx context.Context, t *tablecatalog.Table) error {
	l, isLoad := tablecatalog.FindLoad(p.purges.meta.View(), t.Name)
	isNeeded := slices.ContainsFunc(p.purges.hooks.Views.All(), func(views Views) bool { return views.NeedsReplaced(t.ID) })
	switch {
	case isNeeded:
		p.leave(fmt.Sprintf("the old table %q stays for a view that has yet to read it; let that view catch up or delete it, and purge again", t.Name))
		return nil
	case !isLoad:
		return p.purges.catalog.Drop(ctx, t)
	case !l.IsCommitted():
		return p.purges.catalog.DropLoad(ctx, l)
	case l.IsStopped:
		p.leave(fmt.Sprintf("table %q has the rows of an INSERT or COPY that has stopped; do what 'tidemark jobs' says, and purge again", t.Name))
		return nil
	}
	return cmp.Or(p.purges.access.awaitLoads(ctx, []tablecatalog.Load{l}), error(meta.ConfigConflict))
}

func (p *purge) purgeViews(ctx context.Context) error {
	for _, views := range p.purges.hooks.Views.All() {
		result, err := views.Purge(ctx, p.table)
		p.add("", result)
		p.result.Notes = append(p.result.Notes, result.Notes...)
		if err != nil {
			return err
		}
	}
	return nil
}

// findChangelogEnds fixes what the later steps erase.
func (p *purge) findChangelogEnds(ctx context.Context) error {
	p.began = p.purges.meta.View()
	for partition := range p.table.Partitions() {
		for n := range partition.Buckets() {
			id := meta.BucketID{Table: p.table.ID, Partition: partition.ID, Bucket: n}
			p.buckets = append(p.buckets, flightrpc.PurgePart{OnLake: p.named, Part: purgeBucket, Bucket: WireBucket(id)})
		}
	}
	if !p.table.Keyed() {
		return nil
	}
	return p.eachBucket(ctx, p.findChangelogEnd)
}

func (p *purge) purgeLake(ctx context.Context) error {
	if p.purges.lake == nil || !p.purges.lake.Has(p.table) {
		return nil
	}
	result, err := p.purges.PurgePart(ctx, flightrpc.PurgePart{OnLake: p.named, Part: purgeLake})
	p.add("", result)
	return err
}

func (p *purge) purgeBuckets(ctx context.Context) error { return p.eachBucket(ctx, p.purgeBucket) }

// searchRest only reports, since a purge changes no current row.
func (p *purge) searchRest(ctx context.Context) error {
	changes := RestChangesOf(p.table, protocol.Reshape{})
	dropped := changes.dropped()
	found, err := p.purges.ddl.restHasDropped(ctx, p.table, changes)
	if found {
		p.leave(fmt.Sprintf("the column _rest has values of dropped columns (%.200s); to remove them, run: %s && %s", strings.Join(dropped, ", "),
			cmdline.Join("tidemark", "table", "rebuild", p.table.Name), cmdline.Join("tidemark", "table", "purge", p.table.Name, "--execute")))
	}
	return err
}

func (p *purge) purgeUnused(ctx context.Context) error {
	return p.purges.unlessStoreFails(ctx, p.table.ID, p.removeUnused)
}

func (p *purge) eraseIngestionErrors(ctx context.Context) error {
	for _, erase := range p.purges.hooks.EraseErrors.All() {
		if err := erase(ctx, p.table); err != nil {
			return err
		}
	}
	return nil
}

func (p *purge) eraseUploads(ctx context.Context) error {
	return p.purges.unlessStoreFails(ctx, p.table.ID, func(ctx context.Context) error {
		return p.purges.tablets.EraseUncommitted(ctx, p.began)
	})
}

func (p *purge) eraseRebuildObjects(ctx context.Context) error {
	for _, erase := range p.purges.hooks.EraseObjects.All() {
		if err := erase(ctx, p.table.ID); err != nil {
			return err
		}
	}
	return nil
}

func (p *purge) nameCopies(context.Context) error {
	hasJobs := false
	for _, find := range p.purges.hooks.Copies.All() {
		copies, err := find(p.caller, p.table)
		if err != nil {
			return err
		}
		for _, c := range copies {
			hasJobs = true
			note := c.What
			if c.Command != "" {
				note += "; run: " + c.Command
			}
			p.result.Notes = append(p.result.Notes, note)
		}
	}
	if hasJobs {
		p.noteEtcd("any former errors of the table's ingestions and captures, which may quote records,")
	}
	return nil
}
